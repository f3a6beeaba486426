//! A run's faults, as an explicit list that is drawn from the seed in advance. It can be printed,
//! parsed, replayed and shrunk.
//!
//! - [`faults`]: the kinds of faults.
//! - [`draw`]: draws a list from a seed.
//! - `moments`: faults for rare moments, which special workers bring about.
//! - `mishaps`: damaged and rolled-back disks, second clusters, and misapplied entries.
//! - [`profiles`]: the focus of a set of seeds.
//! - [`text`]: the list's file format.
//! - [`shrink`]: finds the smallest list that still fails.
//! - [`inject`]: injects the faults at their times into any [`target`]. [`damage`] tracks
//!   overlapping faults, and [`links`] computes the links to cut.
//! - `injection`: the context that running faults share.
//! - `simulated`: the target in the simulated world, with an `operator` that changes members.
//!
//! Each fault includes its duration and ends by itself, so removing any line leaves a valid list.

pub mod damage;
pub mod draw;
pub mod faults;
pub mod fields;
pub mod inject;
mod injection;
pub mod links;
mod mishaps;
mod moments;
#[cfg(madsim)]
pub mod operator;
pub mod profiles;
pub mod shrink;
#[cfg(madsim)]
pub mod simulated;
pub mod target;
pub mod text;

#[cfg(test)]
mod tests;

pub use faults::{Family, Fault};
pub use fields::{Kept, Ms, Of, Whom};
pub use inject::Injector;
pub use injection::Injection;
pub use links::Link;
pub use profiles::{Pattern, Profile};
pub use ringfence_probes::hooks::Happening;
pub use target::{Record, Target};

/// A fault's trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// This many milliseconds after the world began.
    At(u64),
    /// After an event.
    On {
        /// The triggering event.
        happening: Happening,
        /// The number of the event's occurrence in the whole world, from 1.
        nth: u64,
        /// The delay after the event.
        delay_ms: u64,
    },
}

/// A fault and its trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// The fault's number in the schedule as drawn. Removing other faults doesn't change the
    /// number, so the fault behaves the same.
    pub id: u32,
    pub when: When,
    pub fault: Fault,
}

/// The world's configuration and its faults. A run depends only on this and the source code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The seed of all random choices during the run.
    pub seed: u64,
    /// The profile for which the list was drawn.
    pub profile: Profile,
    /// The number of founders.
    pub servers: u8,
    /// The feature level that the founders support at first.
    pub level: u32,
    /// The number of client machines, from 2 to 16.
    pub clients: u8,
    /// Simulated seconds until no more faults begin, and everything is repaired.
    pub seconds: u32,
    /// The interval of a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout. The longest is twice that.
    pub election_ms: u64,
    /// The number of entries between two snapshots.
    pub snapshot_entries: u64,
    /// The number of entries before a snapshot that stay in the log.
    pub keep_entries: u64,
    /// The duration of a sync on a healthy disk.
    pub sync_us: u64,
    /// The faults, in order of their numbers.
    pub faults: Vec<Timed>,
}
