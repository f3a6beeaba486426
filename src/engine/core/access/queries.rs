//! Queries about users, roles and their rights.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::Quotas;
use super::rules::{Rights, Role, Rules, User};
use crate::command::Span;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::state::State;

/// Checks that a principal has all these rights on all these keys. Answer: [`AllowedAnswer`].
#[derive(Clone, Debug)]
pub struct Allowed {
    /// The principal to check.
    pub principal: String,
    /// The keys, or the name of a lock.
    pub span: Span,
    /// The required rights.
    pub rights: Rights,
}

/// Answers [`Allowed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AllowedAnswer {
    /// Whether access is allowed: the principal has the rights, or rules aren't enforced.
    pub allowed: bool,
    /// The revision of the rules on which this answer is based. Put it in
    /// [`Caller::rules`](super::Caller::rules).
    pub rules: u64,
}

/// Reads one user. Refused with [`Refusal::UserUnknown`] if the user doesn't exist.
#[derive(Clone, Debug)]
pub struct UserNamed(pub String);

/// Reads the hashes of a user's passwords: the present one, and then the old one if there is one.
/// Refused with [`Refusal::UserUnknown`] if the user doesn't exist.
#[derive(Clone, Copy, Debug)]
pub struct PasswordsOf<'a>(pub &'a str);

/// Reads whether any user exists.
#[derive(Clone, Copy, Debug)]
pub struct HasUsers;

/// Reads whether any user's name begins so.
#[derive(Clone, Copy, Debug)]
pub struct HasUsersLike<'a>(pub &'a str);

/// Reads all users and roles, sorted by name. Answer: [`AccessAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct Access;

/// Answers [`Access`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessAnswer {
    /// The revision of the rules: the number of changes to users, roles or rules.
    pub revision: u64,
    /// Whether the rules are enforced.
    pub enforced: bool,
    /// All users.
    pub users: Vec<Arc<User>>,
    /// All roles.
    pub roles: Vec<Arc<Role>>,
    /// The quotas of the roles that have any.
    pub quotas: BTreeMap<String, Quotas>,
    /// The sorted names of the users that have an old password.
    pub with_old_password: Vec<String>,
}

impl Query for Allowed {
    type Answer = AllowedAnswer;

    fn answer(&self, state: &State) -> Result<AllowedAnswer, Refusal> {
        let grants = state.rules.grants(&self.principal);
        let allowed = !state.rules.enforced || grants.allow(&self.span, self.rights);
        Ok(AllowedAnswer { allowed, rules: grants.rules })
    }
}

impl Query for UserNamed {
    type Answer = Arc<User>;

    fn answer(&self, state: &State) -> Result<Arc<User>, Refusal> {
        state.rules.users.get(&self.0).cloned().ok_or_else(|| Refusal::UserUnknown(self.0.clone()))
    }
}

impl Query for PasswordsOf<'_> {
    type Answer = Vec<Bytes>;

    fn answer(&self, state: &State) -> Result<Vec<Bytes>, Refusal> {
        let user = state.rules.users.get(self.0).ok_or_else(|| Refusal::UserUnknown(self.0.to_owned()))?;
        Ok([&user.password].into_iter().chain(state.rules.old_passwords.get(self.0)).cloned().collect())
    }
}

impl Query for HasUsers {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        Ok(!state.rules.users.is_empty())
    }
}

impl Query for HasUsersLike<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        Ok(state.rules.users.get_next(self.0).is_some_and(|(name, _)| name.starts_with(self.0)))
    }
}

impl Query for Access {
    type Answer = AccessAnswer;

    fn answer(&self, state: &State) -> Result<AccessAnswer, Refusal> {
        let Rules { revision, enforced, users, roles, old_passwords, .. } = &state.rules;
        let with_old_password = old_passwords.keys().cloned().collect();
        let (users, roles) = (users.values().cloned().collect(), roles.values().cloned().collect());
        let quotas = state.rules.quotas.iter().map(|(role, quotas)| (role.clone(), *quotas)).collect();
        Ok(AccessAnswer { revision: *revision, enforced: *enforced, users, roles, quotas, with_old_password })
    }
}
