//! Checkers for sets of locks, priorities and maximum hold times.

pub(super) mod max_hold;
pub(super) mod priorities;
pub(super) mod sets;
