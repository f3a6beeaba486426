//! Sends openraft's messages to a member: votes, heartbeats, entries and snapshots.

pub mod client;
mod heartbeats;
pub mod notices;
pub mod search;
pub mod spare;
