//! Runs the real server and the real client in a deterministic simulation.
//!
//! A **world** is one simulated cluster with its clients, network, disks and clocks. It runs on one
//! thread, from the programs' own sources compiled with `--cfg madsim`. A seed determines
//! everything that can vary, so the same seed gives the same trace in any process.
//!
//! A seed passes through these modules:
//!
//! 1. [`schedule`] draws the faults.
//! 2. `run` starts a `world`, injects the faults, and repairs them at the end.
//! 3. [`workload`] runs the clients, and records each call in the [`history`].
//! 4. [`checkers`] compare the history with the guarantees, one in each file.
//! 5. [`report`] explains the result.
//!
//! The other modules support them:
//!
//! - [`bank`]: planted mistakes that the checkers must find.
//! - [`techniques`]: the parts of the simulation that some of those mistakes need.
//! - `scenarios`: tests with a fixed sequence of faults.
//! - `trace`: all log lines with their simulated times, and their hash.
//! - [`determinism`]: compares the traces of one seed in two processes.
//! - [`several`]: runs seeds in parallel.
//! - [`testbed`]: the workload's interface to a simulated world or to real processes.
//! - [`watched_log`]: reconstructs the log of real processes from watches.
//!
//! Some terms recur throughout the crate:
//!
//! - A **worker** is a task on a client's machine that makes one kind of call.
//! - A **numbered** write carries a session and a sequence number, so that retries are recognized.
//! - A **belief** is a moment at which a client checked that it still owned a lock.
//! - A **happening** is an internal event of a server or a client, which can trigger a fault.
//! - A **mark** counts a rare situation that a large set of seeds must reach.
//!
//! Without `--cfg madsim`, the crate has no world. It keeps the histories, checkers, schedules,
//! reports and workload, which `tests/torture` and the end-to-end tests use with real processes.

pub mod bank;
pub mod checkers;
pub mod determinism;
pub mod history;
pub mod report;
pub mod schedule;
pub mod several;
pub mod techniques;
pub mod testbed;
pub mod watched_log;
pub mod workload;

#[cfg(madsim)]
pub mod scenarios;
#[cfg(madsim)]
pub mod trace;
#[cfg(madsim)]
pub mod world;

#[cfg(madsim)]
pub mod run;

/// With this allocator, the simulation uses a sixth less CPU time than with the system's.
#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: ringfence_allocator::Allocator = ringfence_allocator::Allocator;
