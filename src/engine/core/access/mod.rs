//! Access control: users, roles and their rules. These are stored separately from the keys, so
//! deleting or reading all keys doesn't touch them.
//!
//! The state stores the rules, and reports what a principal [may do](Grants). The member that
//! receives a request authorizes it before proposing it. The request carries the revision of the
//! rules that allowed it ([`Caller`]). If the rules have changed since that revision, the state
//! refuses the request. So a request is never applied after a change that forbids it.
//!
//! The state itself makes only one authorization decision: which sessions a caller may act for. It
//! makes that decision because it knows all sessions.
//!
//! Rules are stored and can be listed even while they aren't enforced.

mod change;
mod grants;
mod rules;
mod sessions;

use std::sync::Arc;

use crate::command::Span;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::state::State;

pub use grants::{Grants, GrantsOf, InForce, InForceAnswer};
pub(crate) use rules::Rules;
pub use rules::{AccessChange, Caller, Rights, Role, Rule, User};
pub use sessions::{ActsFor, SessionOwner, SessionOwnerAnswer};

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
    /// The revision of the rules on which this answer is based. Put it in [`Caller::rules`].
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
