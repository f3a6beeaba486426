//! The cluster's members, their statuses, and this member's readiness.

pub mod alarms;
mod clocks;
#[cfg(test)]
mod level_tests;
pub mod levels;
pub mod members;
pub mod readiness;
pub mod status;
