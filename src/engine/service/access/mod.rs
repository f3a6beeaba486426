//! Identifies a caller, checks its rights and quotas, and records its actions.

pub mod audit;
pub mod authorization;
#[cfg(not(madsim))]
pub mod identity;
pub mod issuer;
pub mod quotas;
pub(crate) mod usage;
