//! Runs real servers in private networks and on private disks, and injects faults.
//!
//! It covers what the simulation can't: threads, sockets, HTTP/2, sled, signals and full file
//! systems. The workload, fault schedules, checkers and reports are the
//! [simulation's](ringfence_simulation). This crate injects the faults into processes, and
//! reconstructs the log from outside, since a real replica doesn't report each entry.
//!
//! Read in this order:
//!
//! - [`plan`]: a seed's schedule, reduced to the faults that are possible here.
//! - [`round`]: a cluster from its first start to the verdict.
//! - [`servers`], [`machines`]: processes, and the machines on which clients work.
//! - [`net`], [`firewall`], [`disks`], [`control`]: networks, cuts and losses, small file systems,
//!   slow and failing syncs, wall clocks.
//! - [`faults`], [`target`]: which faults are possible, and how they are injected.
//! - [`watcher`], [`scroll`]: observe the servers from outside, so that the simulation's code can
//!   reconstruct the log.
//! - [`field`]: presents all of that to the workload.
//! - [`keep`], [`clean`]: save the evidence, and remove the rest.
//!
//! Nothing here is deterministic. A seed always has the same faults and work, but their timing
//! differs.
#![cfg(not(madsim))]

pub mod clean;
pub mod control;
pub mod disks;
pub mod faults;
pub mod field;
pub mod firewall;
pub mod keep;
pub mod machines;
pub mod net;
pub mod plan;
pub mod round;
pub mod scroll;
pub mod servers;
pub mod target;
pub mod watcher;
