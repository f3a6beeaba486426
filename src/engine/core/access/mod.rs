//! Access control: users, roles and their rules. These are stored separately from the keys, so
//! deleting or reading all keys doesn't touch them.
//!
//! The state stores the rules, and reports what a principal [may do](Grants). The member that
//! receives a request authorizes it before proposing it. The request carries the revision of the
//! rules that allowed it ([`Caller`]). If the caller has lost a right since then, the state refuses
//! the request. So a request is never applied after a change that forbids it.
//!
//! The state itself makes only one authorization decision: which sessions a caller may act for. It
//! makes that decision because it knows all sessions.
//!
//! Rules are stored and can be listed even while they aren't enforced.

mod change;
mod grants;
mod queries;
mod quotas;
mod revocations;
mod rules;
mod sessions;
#[cfg(test)]
mod tests;

pub use grants::{Grants, GrantsOf, InForce, InForceAnswer};
pub use queries::{Access, AccessAnswer, Allowed, AllowedAnswer, HasUsers, HasUsersLike, PasswordsOf, UserNamed};
pub use quotas::Quotas;
pub(crate) use rules::Rules;
pub use rules::{AccessChange, Caller, Revoked, Rights, Role, Rule, User};
pub use sessions::{ActsFor, MayClose, MayUse, SessionOwner, SessionOwnerAnswer, SessionsOf};
