//! Tests of raft with everything under it: real sockets on the loopback, real sled in temporary
//! directories.

mod cluster;
mod comparing;
mod conformance;
mod damage;
mod free_space;
mod golden;
mod golden_levels;
mod harness;
mod instances;
mod keeping;
mod level_3_samples;
mod level_4_samples;
mod overtaken;
mod purging;
mod reaching;
mod removing;
mod stall;
mod starting;
mod transferring;
