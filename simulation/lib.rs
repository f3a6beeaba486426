//! Runs the real server and the real client in a deterministic simulation.
//!
//! A **world** is one simulated cluster with its clients, network, disks and clocks. A world runs
//! on one thread, and uses the production code compiled with `--cfg madsim`. A seed determines
//! everything that can vary, so the same seed gives the same trace in any process.
//!
//! Running one seed involves these modules, in order:
//!
//! 1. [`schedule`] generates random faults from the seed.
//! 2. `run` starts a `world`, injects the faults, and repairs their damage at the end.
//! 3. [`workload`] runs the clients, and records each call in the [`history`].
//! 4. [`checkers`] verify the history. Each file there checks one guarantee.
//! 5. [`report`] explains the result.
//!
//! Supporting modules:
//!
//! - [`bank`]: deliberately planted bugs ("mistakes") that the checkers must find.
//! - [`techniques`]: the parts of the simulation that exist to find specific planted bugs.
//! - `scenarios`: tests with a fixed sequence of faults.
//! - `trace`: collects and hashes a world's log lines.
//! - [`determinism`]: runs one seed in two processes, and compares the traces.
//! - [`several`]: runs seeds in parallel.
//! - [`testbed`]: the workload's interface to a simulated world or to real processes.
//! - [`watched_log`]: reconstructs the log of a real cluster from watch events.
//!
//! Terms used throughout the crate:
//!
//! - A **worker** is a task that runs on a client machine and makes one kind of call.
//! - A **numbered** write carries a session and a sequence number, so that retries are recognized.
//! - A **belief** records that a client checked its lock and found that it was still the owner.
//! - A **happening** is an event inside a server or a client. A happening can trigger a fault.
//! - A **mark** is a counter for a rare situation. A large set of seeds must hit every mark.
//!
//! Without `--cfg madsim`, the crate can't simulate a world. It still provides the histories,
//! checkers, schedules, reports and workload, which `tests/torture` and the end-to-end tests use
//! with real processes.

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
mod availability;
#[cfg(madsim)]
pub mod regressions;
#[cfg(madsim)]
mod restoring;
#[cfg(madsim)]
pub mod scenarios;
#[cfg(madsim)]
mod slow_snapshot;
#[cfg(madsim)]
pub mod trace;
#[cfg(madsim)]
pub mod world;

#[cfg(madsim)]
pub mod run;

/// With this allocator, the simulation uses a sixth less CPU time than with the system allocator.
/// On macOS it would draw its random numbers from a function that madsim replaces.
#[cfg(all(madsim, target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: ringfence_allocator::Allocator = ringfence_allocator::Allocator;
