//! Answers questions about the past of keys. It joins this member's history with
//! [the lasting records](super::versions) of all members.
//!
//! - `changes` lists who wrote or deleted keys.
//! - `diff` compares keys with their state at an earlier moment.
//! - `purge` erases earlier values.
//! - `gather` asks the members, and works out what none of them knows.

mod changes;
mod diff;
mod gather;
mod purge;
#[cfg(test)]
mod tests;

pub use self::{changes::list, diff::diff, purge::purge};
pub use super::versions::{batch::decode_author, record::KEY_RECORD_BYTES};
