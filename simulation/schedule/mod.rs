//! The schedule: an explicit list of a run's faults, generated from the seed before the run starts.
//! A schedule can be printed, parsed, replayed and shrunk.
//!
//! - [`faults`]: the kinds of faults.
//! - [`draw`]: generates a schedule from a seed, with the random generator in `chance`.
//! - `small`: draws the small seeds, which have a few kinds of dense faults.
//! - `intensity`: draws the parameters of a single fault.
//! - [`limits`]: draws small sizes for buffers, messages, batches, pages and history.
//! - `moments`: faults that are timed to hit rare situations, which special workers provoke.
//! - `aimed`: faults that strike when a server hits a mark.
//! - `doubts`: faults that hide the fate of forwarded writes.
//! - `full_states`: a state at its limit, beside the other faults.
//! - `hiccups`: seeds whose faults are all within the guarantee for hiccups.
//! - `lapses`: faults that strike a client just after an answer.
//! - `mishaps`: damaged and rolled-back disks, second clusters, and misapplied entries.
//! - [`profiles`]: presets that choose which faults and workloads a seed emphasizes.
//! - [`text`]: the file format of a schedule.
//! - `sentences`: describes faults for the reports.
//! - [`ending`]: the lasting faults that follow the timed ones.
//! - [`shrink`]: finds the smallest schedule that still fails.
//! - [`inject`]: injects each fault into a [`target`] at the scheduled time.
//! - `lasting`: repairs one majority, and makes the other faults permanent.
//! - [`damage`]: tracks overlapping faults.
//! - [`links`]: computes which links a fault cuts.
//! - `injection`: the context that running faults share.
//! - `simulated`: the target for a simulated world.
//! - `operator`: makes membership changes in a simulated world.
//!
//! Each fault includes its duration and ends by itself, so a schedule stays valid if any fault is
//! removed.

mod aimed;
mod chance;
pub mod damage;
#[cfg(madsim)]
mod damaged_disks;
mod doubts;
pub mod draw;
pub mod ending;
pub mod faults;
pub mod fields;
mod full_states;
mod hiccups;
pub mod inject;
mod injection;
mod intensity;
mod lapses;
#[cfg(madsim)]
pub mod lasting;
pub mod limits;
pub mod links;
mod mishaps;
mod moments;
#[cfg(madsim)]
pub mod operator;
pub mod profiles;
mod sentences;
pub mod shrink;
#[cfg(madsim)]
pub mod simulated;
mod slow_disks;
mod small;
pub mod target;
pub mod text;

#[cfg(test)]
mod tests;

pub use ending::{Ending, Lasting};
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
    /// `delay_ms` after the `nth` occurrence of an event, counting from 1 across the whole world.
    On { happening: Happening, nth: u64, delay_ms: u64 },
}

/// A fault and its trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// The fault's number in the original schedule. Removing other faults doesn't change the
    /// number, so the fault behaves the same.
    pub id: u32,
    pub when: When,
    pub fault: Fault,
}

/// The world's configuration and its faults. A run depends only on its schedule and the source
/// code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The seed of all random choices during the run.
    pub seed: u64,
    /// The profile for which the list was drawn.
    pub profile: Profile,
    /// The number of servers with which the cluster starts.
    pub servers: u8,
    /// The feature level that the initial servers support before any upgrade.
    pub level: u32,
    /// The number of client machines, from 2 to 16.
    pub clients: u8,
    /// For how many simulated seconds faults are injected. After that, everything is repaired.
    pub seconds: u32,
    /// True if the world runs only a few kinds of work, and mostly ends without lasting faults.
    pub is_small: bool,
    /// The interval of a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout. The longest timeout is twice as long.
    pub election_ms: u64,
    /// The number of entries between two snapshots.
    pub snapshot_entries: u64,
    /// The bytes of entries between two snapshots.
    pub snapshot_bytes: u64,
    /// How many entries stay in the log although a snapshot covers them.
    pub keep_entries: u64,
    /// The duration of a sync on a healthy disk.
    pub sync_us: u64,
    /// The longest round trip that distance adds between two servers.
    pub round_trip_ms: u64,
    /// The bandwidth of each link between servers; 0 if it is unlimited.
    pub kbit_per_s: u64,
    /// The size limits that are lower than in production.
    pub limits: limits::Limits,
    /// The server with a higher `leader_priority`; 0 if there is none.
    pub preferred: u64,
    /// The faults, in order of their numbers.
    pub faults: Vec<Timed>,
    /// The lasting faults. If `None`, the run draws them from the seed.
    pub ending: Option<Ending>,
}
