//! Turns a seed into the simulation's schedule, reduced to the faults that work on real processes.

use ringfence_simulation::schedule::{Profile, Schedule};

use crate::faults::{Means, can};

/// The fault profiles. Consecutive seeds cycle through them.
const PROFILES: [Profile; 5] = [Profile::Storm, Profile::Network, Profile::Default, Profile::Disk, Profile::Five];
/// The lowest `snapshot_entries` that the servers accept.
const SNAPSHOT_ENTRIES_MIN: u64 = 100;
/// Raft's timeouts are multiplied by this factor, because a real leader on a shared machine can be
/// silent for longer than a simulated leader.
const SLOWER: u64 = 2;

/// Generates a seed's schedule, and keeps only the faults that are possible with the facilities in
/// `means`.
#[must_use]
pub fn schedule(seed: u64, seconds: u32, servers: Option<u8>, means: Means) -> Schedule {
    let place = usize::try_from(seed % PROFILES.len() as u64).unwrap_or_default();
    let profile = PROFILES.get(place).copied().unwrap_or_default();
    let mut schedule = Schedule::draw(seed, profile, seconds);
    schedule.servers = servers.unwrap_or(schedule.servers);
    schedule.heartbeat_ms *= SLOWER;
    schedule.election_ms *= SLOWER;
    schedule.snapshot_entries = schedule.snapshot_entries.max(SNAPSHOT_ENTRIES_MIN);
    schedule.faults.retain(|timed| can(timed, means));
    schedule
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const ALL: Means = Means { root: true, library: true };

    fn kinds(means: Means) -> BTreeSet<&'static str> {
        let faults = (1..=60).flat_map(|seed| schedule(seed, 60, None, means).faults);
        faults.map(|timed| timed.fault.kind()).collect()
    }

    #[test]
    fn every_possible_fault_occurs_in_some_seed() {
        let drawn = kinds(ALL);
        for kind in [
            "alone",
            "deaf",
            "mute",
            "split",
            "bridge",
            "flap",
            "slow",
            "swizzle",
            "stranded",
            "lost",
            "kill",
            "stop",
            "pause",
            "frozen",
            "storm",
            "blackout",
            "rolling",
            "full-disk",
            "transfer",
            "slow-sync",
            "failing-sync",
            "clock",
        ] {
            assert!(drawn.contains(kind), "{kind} is never drawn");
        }
    }

    #[test]
    fn without_root_nothing_is_cut_or_filled() {
        let drawn = kinds(Means { root: false, library: false });
        assert!(drawn.contains("kill") && !drawn.contains("alone") && !drawn.contains("full-disk"), "{drawn:?}");
    }

    #[test]
    fn the_number_of_servers_can_be_fixed() {
        assert!((1..=20).all(|seed| schedule(seed, 60, Some(5), ALL).servers == 5));
        let drawn: BTreeSet<u8> = (1..=20).map(|seed| schedule(seed, 60, None, ALL).servers).collect();
        assert_eq!(drawn, [3, 5].into());
    }
}
