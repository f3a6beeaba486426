//! Draws seeds that have only hiccups, each as long as `docs/guarantees.md` allows at most.

use super::{Fault, Ms, Profile, Schedule, When, Whom, chance::Chance};

const SECONDS: u32 = 16;
const PAUSE_MS_MAX: u64 = 1_000;
const LOSS_MS_MAX: u64 = 500;
/// The cluster starts, or recovers from the last hiccup, in this time.
const GAP_MS: u64 = 3_000;

impl Schedule {
    pub(super) fn draw_hiccups(seed: u64, seconds: Option<u32>) -> Self {
        let mut chance = Chance::new(seed, "hiccups");
        let schedule = Self {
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
        };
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
}
