//! Users, roles and their rules, as commands carry them and the state stores them.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::Quotas;
use crate::keyspace::selection::Span;
use crate::keyspace::span::Interval;

/// The sender of a request, and the rules that authorized it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// A certificate's name, a token's subject, or a user; empty if anonymous.
    pub principal: String,
    /// Revision of the rules that authorized the request.
    pub rules: u64,
    /// The caller has a member's machine token, so no rule applies to it. From level 6 on.
    pub is_machine: bool,
}

impl Caller {
    /// Creates a caller without the machine token.
    pub fn new(principal: impl Into<String>, rules: u64) -> Self {
        Self { principal: principal.into(), rules, is_machine: false }
    }
}

/// Permissions on keys, and on locks and elections with the same names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The right to read and watch keys.
    pub read: bool,
    /// The right to write and delete keys.
    pub write: bool,
    /// The right to claim and release locks.
    pub lock: bool,
    /// The right to manage members and rules, and to force releases. It takes effect only in a rule
    /// that covers all keys.
    pub admin: bool,
}

/// Grants rights on a set of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The keys, and the lock and election names, that the rule covers.
    pub span: Span,
    /// The rights granted.
    pub rights: Rights,
}

/// A named set of rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The role's name.
    pub name: String,
    /// The role allows an action if any of these rules does.
    pub rules: Vec<Rule>,
}

/// A principal with roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's name, which is matched against [`Caller::principal`]. The empty name stands for
    /// anonymous callers.
    pub name: String,
    /// Hash of the password; empty if the user authenticates in another way.
    pub password: Bytes,
    /// The names of the user's roles.
    pub roles: Vec<String>,
}

/// A change of users, roles or rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessChange {
    /// Add a user, or replace the one with this name. Another password ends the old one too.
    PutUser(User),
    /// Give a user a new password, and keep the present one as its old password.
    AddPassword {
        /// The user's name.
        user: String,
        /// The new password's hash.
        password: Bytes,
    },
    /// Remove a user's old password, if it has one.
    RetirePassword(String),
    /// Remove a user.
    DeleteUser(String),
    /// Add a role, or replace the one with this name.
    PutRole(Role),
    /// Replace a role's quotas. They stay when the role's rules are replaced.
    SetQuotas {
        /// The role's name.
        role: String,
        /// All of its quotas.
        quotas: Quotas,
    },
    /// Remove a role, and take it away from every user that has it.
    DeleteRole(String),
    /// Turn enforcement of the rules on or off.
    Enforce(bool),
}

/// The callers that a revocation concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Revoked {
    /// All callers. Enforcement began or ended, or this record did.
    Everybody,
    /// All callers that are no users. They share one revision, so that deleted users leave nothing
    /// behind.
    Strangers,
    /// One user.
    User(String),
}

/// The access control part of the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rules {
    /// The revision of the rules: the number of changes so far.
    pub revision: u64,
    pub enforced: bool,
    pub users: OrdMap<String, Arc<User>>,
    pub roles: OrdMap<String, Arc<Role>>,
    /// The quotas of the roles that have any.
    pub quotas: OrdMap<String, Quotas>,
    /// The hashes of the passwords that still count beside their users' present ones.
    pub old_passwords: OrdMap<String, Bytes>,
    /// The revision of the rules at each caller's last loss.
    pub revocations: OrdMap<Revoked, u64>,
}

impl Rules {
    /// Whether any user may change the rules.
    pub fn has_admin(&self) -> bool {
        let is_admin = |role: &Role| role.rules.iter().any(allows_everything);
        let admins: Vec<&String> = self.roles.iter().filter(|(_, role)| is_admin(role)).map(|(name, _)| name).collect();
        !admins.is_empty() && self.users.values().any(|user| user.roles.iter().any(|role| admins.contains(&role)))
    }

    pub fn is_admin(&self, principal: &str) -> bool {
        self.rules_of(principal).any(allows_everything)
    }

    pub(super) fn rules_of(&self, principal: &str) -> impl Iterator<Item = &Rule> {
        let roles = self.users.get(principal).into_iter().flat_map(|user| &user.roles);
        roles.filter_map(|role| self.roles.get(role)).flat_map(|role| &role.rules)
    }
}

fn allows_everything(rule: &Rule) -> bool {
    let span = Interval::from(&rule.span);
    rule.rights.admin && span.start.is_empty() && span.end.is_none()
}
