//! Queries about users, roles and their rights.

use std::sync::Arc;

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

impl Query for Access {
    type Answer = AccessAnswer;

    fn answer(&self, state: &State) -> Result<AccessAnswer, Refusal> {
        let Rules { revision, enforced, users, roles } = &state.rules;
        let (users, roles) = (users.values().cloned().collect(), roles.values().cloned().collect());
        Ok(AccessAnswer { revision: *revision, enforced: *enforced, users, roles })
    }
}
