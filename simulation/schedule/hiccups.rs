//! Draws seeds that have only hiccups, each as long as `docs/guarantees.md` allows at most, and
//! seeds that have only failovers.

use super::{Fault, Ms, Profile, Schedule, When, Whom, chance::Chance};

const SECONDS: u32 = 16;
const PAUSE_MS_MAX: u64 = 1_000;
const LOSS_MS_MAX: u64 = 500;
/// The cluster starts, or recovers from the last hiccup, in this time.
const GAP_MS: u64 = 3_000;
const FAILOVER_EVERY_MS: usize = 4_500;
/// The server that is made the leader before each failover.
const FAILING_LEADER: u64 = 1;

impl Schedule {
    /// In a seed of failovers, the server that fails.
    #[must_use]
    pub fn failing_leader(&self) -> Option<u64> {
        let has_failovers = self.faults.iter().any(|timed| matches!(timed.fault, Fault::Transfer { .. }));
        (self.profile == Profile::Hiccups && has_failovers).then_some(FAILING_LEADER)
    }

    pub(super) fn draw_hiccups(seed: u64, seconds: Option<u32>) -> Self {
        let mut chance = Chance::new(seed, "hiccups");
        let schedule = Self::for_steady_callers(seed, seconds, &mut chance);
        if Chance::new(seed, "failovers").percent(50) {
            return schedule.with_failovers(&mut chance);
        }
        let mut faults = Vec::new();
        for turn in 1..schedule.millis() / GAP_MS {
            let at = When::At(turn * GAP_MS + chance.between(0, 500));
            let victims = match chance.between(1, 4) {
                1 => Vec::from_iter((1..=schedule.servers.into()).map(Whom::Server)),
                2 => vec![Whom::Follower(1)],
                _ => vec![Whom::Leader],
            };
            let is_pause = chance.percent(50);
            let longest = if is_pause { PAUSE_MS_MAX } else { LOSS_MS_MAX };
            let ms = Ms(chance.between(longest / 3, longest * 3 / 2).min(longest));
            let fault = |whom| if is_pause { Fault::Pause { whom, ms } } else { Fault::Apart { whom, ms } };
            faults.extend(victims.into_iter().map(|whom| (at, fault(whom))));
        }
        schedule.with(faults)
    }

    fn with_failovers(self, chance: &mut Chance) -> Self {
        let (whom, mut faults) = (Whom::Server(FAILING_LEADER), Vec::new());
        for begins in (GAP_MS..self.millis() - GAP_MS).step_by(FAILOVER_EVERY_MS) {
            let ms = Ms(chance.between(1_000, 2_000));
            let fault = match chance.between(1, 3) {
                1 => Fault::Kill { whom, kept: chance.kept(), down_ms: ms },
                2 => Fault::Pause { whom, ms },
                _ => Fault::Apart { whom, ms },
            };
            faults.push((When::At(begins), Fault::Transfer { to: whom }));
            faults.push((When::At(begins + chance.between(0, 1_000)), fault));
        }
        self.with(faults)
    }

    fn for_steady_callers(seed: u64, seconds: Option<u32>, chance: &mut Chance) -> Self {
        Self {
            is_small: true,
            servers: if chance.percent(75) { 3 } else { 5 },
            clients: 2,
            seconds: seconds.unwrap_or(SECONDS),
            // The longest election timeout is the default's, and determines a member's others.
            election_ms: 250,
            heartbeat_ms: 80,
            sync_us: chance.log_uniform(100, 10_000),
            // A snapshot closes a member's ZooKeeper connections. By default, no hiccup needs one.
            keep_entries: 10_000,
            ..Self::quiet(seed, Profile::Hiccups)
        }
    }
}
