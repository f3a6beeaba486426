//! Decides which waiting writes go into the next batch, and which are refused.

pub(super) mod cost;
#[cfg(test)]
mod cost_tests;
pub(crate) mod fairness;
#[cfg(test)]
mod fairness_tests;
pub(crate) mod lanes;
#[cfg(test)]
mod lanes_tests;
pub(super) mod pending_keys;
pub(crate) mod queue;
pub(crate) mod quota;
pub(super) mod riding;
#[cfg(test)]
mod riding_tests;
