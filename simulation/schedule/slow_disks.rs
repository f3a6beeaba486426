//! Draws slow disks that single faults don't add up to: those of a majority, or one under load.

use super::{Fault, Ms, Profile, Schedule, When, Whom, chance::Chance};

/// The faults need a leader that has measured its links.
const START_MS: u64 = 3_500;

impl Schedule {
    /// Adds one of the two cases to some seeds.
    pub(super) fn slow_disks(&mut self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "slow disks");
        let percent = match self.profile {
            Profile::Disk => 70,
            Profile::Default | Profile::Five => 30,
            Profile::ZooKeeper | Profile::Redis => 10,
            _ => 0,
        };
        if !chance.percent(percent) || self.millis() < 2 * START_MS || self.has_laggards() {
            return;
        }
        let at = When::At(chance.between(START_MS, self.millis() - START_MS));
        let ms = Ms(chance.between(2_500, START_MS));
        if chance.percent(50) {
            let disks = (1..self.servers).map(Whom::Follower).chain(chance.percent(50).then_some(Whom::Leader));
            faults.extend(disks.map(|whom| (at, Fault::SlowSync { whom, by_ms: ms, ms })));
        } else {
            // Among dense faults, a follower is seldom healthy for long enough to fall behind.
            if self.is_small && chance.percent(75) {
                faults.clear();
            }
            // A snapshot would let the follower skip its backlog.
            self.snapshot_entries = 2_000;
            let by_ms = Ms(chance.between(self.election_ms / 2, self.election_ms * 3 / 4));
            faults.push((at, Fault::SlowSync { whom: Whom::Follower(1), by_ms, ms }));
            faults.push((at, Fault::Busy { whom: Whom::Leader, ms }));
        }
    }
}
