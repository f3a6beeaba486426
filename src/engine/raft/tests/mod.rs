//! Tests Raft together with everything below it: real loopback sockets, and real sled in temporary
//! directories.

mod catching_up;
mod cluster;
mod conformance;
mod connection_attempts;
mod damage;
mod divergence;
pub(crate) mod fake_peer;
pub(crate) mod fixtures;
mod free_space;
mod golden;
mod golden_levels;
pub(crate) mod harness;
mod instances;
mod late_snapshot;
mod leader_transfer;
mod level_3_samples;
mod level_4_samples;
mod log_model;
mod log_retention;
mod member_removal;
mod mending;
mod old_voter;
mod purge_races;
mod stall;
mod startup;
