//! Decides which of the simulation's faults can be injected into real processes.

use ringfence_simulation::{
    history::Machine,
    schedule::{Fault, Happening, Timed, When},
};

/// Faults that need only processes.
const PROCESSES: &[&str] = &["kill", "stop", "pause", "frozen", "storm", "blackout", "rolling", "transfer"];
/// Faults that need the preloaded library.
const CONTROLLED: &[&str] = &["slow-sync", "failing-sync", "clock"];
/// Faults that need private networks and disks, and therefore root.
const ROOT: &[&str] =
    &["alone", "deaf", "mute", "split", "bridge", "flap", "slow", "swizzle", "stranded", "lost", "full-disk"];

/// The facilities for injecting faults that are available to this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Means {
    /// Private networks and disks.
    pub root: bool,
    /// The preloaded library that controls syncs and the clock.
    pub library: bool,
}

/// Whether this fault can be injected at its scheduled time, with the facilities in `means`.
#[must_use]
pub fn can(timed: &Timed, means: Means) -> bool {
    let kind = timed.fault.kind();
    let of_client = matches!(timed.fault, Fault::Clock { node: Machine::Client(_), .. });
    // Some faults are triggered by an event inside a server. Of those events, only an election is
    // visible from outside quickly enough.
    let in_time = !matches!(timed.when, When::On { happening, .. } if happening != Happening::Led);
    let possible = PROCESSES.contains(&kind)
        || (means.root && ROOT.contains(&kind))
        || (means.library && CONTROLLED.contains(&kind) && !of_client);
    in_time && possible
}
