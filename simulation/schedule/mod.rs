//! The faults of a run: an explicit list, made up front from the seed. It can be printed, read
//! back, replayed and shrunk.
//!
//! - [`faults`]: what can go wrong, and when.
//! - [`draw`]: a list from a seed: families switched on and off, intensities and gaps log-uniform.
//! - `moments`: faults for rare moments, which special workers bring about.
//! - `mishaps`: damaged and rolled-back disks, second clusters, and misapplied entries.
//! - [`profiles`]: the focus of a set of seeds.
//! - [`text`]: the list as a file that a person reads and edits.
//! - [`shrink`]: the smallest list that still fails.
//! - [`inject`]: injects the faults at their times into any [`target`]. [`damage`] tracks
//!   overlapping faults, and [`links`] says which links are cut.
//! - `simulated` (simulated world only): that target, with `operator` for members.
//!
//! A fault that lasts ends by itself, after a time that is part of it; so each line stands alone,
//! and taking one away leaves a list that makes sense.

pub mod damage;
pub mod draw;
pub mod faults;
pub mod fields;
pub mod inject;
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
pub use inject::{Injection, Injector};
pub use links::Link;
pub use profiles::{Pattern, Profile};
pub use ringfence_probes::hooks::Happening;
pub use target::{Record, Target};

/// When a fault is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// So many milliseconds after the world began.
    At(u64),
    /// After something happened.
    On {
        /// The triggering event.
        happening: Happening,
        /// Which time it happened, anywhere in the world; the first is 1.
        nth: u64,
        /// So many milliseconds later.
        delay_ms: u64,
    },
}

/// A fault and its moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// Its number in the list as drawn. Removing other faults doesn't change the number, so the
    /// fault behaves the same.
    pub id: u32,
    /// When.
    pub when: When,
    /// The fault.
    pub fault: Fault,
}

/// The world's configuration and its faults. A run depends only on this and the source code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// Everything that is drawn while the world runs comes from it.
    pub seed: u64,
    /// The profile for which the list was drawn.
    pub profile: Profile,
    /// How many servers found the cluster.
    pub servers: u8,
    /// The feature level that they understand at first.
    pub level: u32,
    /// How many clients, 2 to 16.
    pub clients: u8,
    /// Simulated seconds until no more faults begin, and everything is mended.
    pub seconds: u32,
    /// How often a leader is heard, in milliseconds.
    pub heartbeat_ms: u64,
    /// Shortest silence of a leader after which a follower stands for election, in milliseconds;
    /// the longest is twice that.
    pub election_ms: u64,
    /// A snapshot is built after so many entries.
    pub snapshot_entries: u64,
    /// So many entries before a snapshot stay in the log.
    pub keep_entries: u64,
    /// How long a sync takes on a healthy disk, in microseconds.
    pub sync_us: u64,
    /// The faults, in order of their numbers.
    pub faults: Vec<Timed>,
}
