//! Runs real servers in private networks and on private disks, and injects faults.
//!
//! This test covers what the simulation can't: threads, sockets, HTTP/2, sled, signals and full
//! file systems. The workload, fault schedules, checkers and reports come from the
//! [simulation](ringfence_simulation). This crate injects the faults into processes. It also
//! reconstructs the log from what clients can observe, since a real replica doesn't report each
//! entry that it applies.
//!
//! Read in this order:
//!
//! - [`plan`] turns a seed into a schedule, and keeps only the faults that are possible here.
//! - [`round`] runs one cluster, from its first start to the checkers' verdict.
//! - [`servers`] manages the server processes, and [`machines`] the threads on which clients run.
//! - [`net`] creates the networks, and [`firewall`] cuts links and drops packets.
//! - [`conditions`] last for a whole run, and [`steady`] tests them without faults.
//! - [`slow_follower`] kills a member beside one whose disk is slow.
//! - [`naps`] looks for races between a server's threads.
//! - [`disks`] creates small file systems, and [`control`] delays or fails syncs and shifts clocks.
//! - [`faults`] decides which faults are possible, and [`target`] injects them.
//! - [`watcher`] polls the servers, and [`scroll`] watches their keys to reconstruct the log.
//! - [`field`] bundles the servers, clients and watcher for the workload.
//! - [`keep`] saves a round's evidence, and [`clean`] removes everything else.
//!
//! Runs aren't deterministic. A seed always yields the same faults and work, but their timing
//! varies.
#![cfg(not(madsim))]

pub mod clean;
pub mod conditions;
pub mod control;
pub mod disks;
pub mod faults;
pub mod field;
pub mod firewall;
pub mod keep;
pub mod machines;
pub mod naps;
pub mod net;
pub mod plan;
pub mod round;
pub mod scroll;
pub mod servers;
pub mod slow_follower;
pub mod steady;
pub mod target;
pub mod watcher;
