//! Draws small seeds. Each has a few kinds of faults, and strikes densely for a few seconds. This
//! is known as swarm testing: many small runs that differ much reach more states than a few long
//! ones that have a little of everything.

use super::{
    Family, Fault, Ms, Of, Profile, Schedule, When, Whom, chance::Chance, draw::SECONDS, intensity::Intensity,
};

/// One seed in this many is long. It shares no factor with the cycle of the profiles, so that each
/// profile gets long seeds.
const LONG_EVERY: u64 = 83;
/// A pattern needs this long to show its work.
const FLEET_SECONDS: u32 = 30;
/// The cluster starts in this time.
const QUIET_MS: u64 = 1_000;
/// Only seeds with lagging followers take a snapshot after so few entries.
const LAGGARDS_ENTRIES_MAX: u64 = 12;
/// A member waits at most 5 s for a leader, or for its own state.
const BEYOND_TIMEOUTS: Ms = Ms(6_000);
/// The families to draw from. Changes of leader expose the most mistakes.
const FAMILIES: [(Family, usize); 6] = [
    (Family::Process, 4),
    (Family::Network, 4),
    (Family::Messages, 2),
    (Family::Connections, 1),
    (Family::Disk, 1),
    (Family::Members, 1),
];

impl Schedule {
    /// Returns a seed's schedule. The seed chooses the profile and the size, unless they are given.
    /// With `seconds`, the seed is a long one.
    #[must_use]
    pub fn of_seed(seed: u64, profile: Option<Profile>, seconds: Option<u32>) -> Self {
        let schedule = match (profile.unwrap_or(Profile::of_seed(seed)), seconds) {
            (Profile::Hiccups, _) => return Self::draw_hiccups(seed, seconds),
            (profile, Some(seconds)) => Self::draw(seed, profile, seconds),
            (profile, None) if seed.is_multiple_of(LONG_EVERY) => Self::draw(seed, profile, SECONDS),
            (profile @ Profile::Fleet(_), None) => Self::draw(seed, profile, FLEET_SECONDS),
            (profile, None) => Self::draw_small(seed, profile),
        };
        let has_busy_leader = schedule.faults.iter().any(|timed| matches!(timed.fault, Fault::Busy { .. }));
        Self { limits: super::limits::draw(seed, has_busy_leader), ..schedule }
    }

    /// Returns true if the faults are followed by lasting ones, and by the slow checks of progress.
    #[must_use]
    pub fn has_long_ending(&self) -> bool {
        self.profile != Profile::Hiccups && (!self.is_small || Chance::new(self.seed, "ending").percent(25))
    }

    /// Returns true if followers are meant to catch up by snapshot again and again.
    #[must_use]
    pub fn has_laggards(&self) -> bool {
        self.is_small && self.snapshot_entries <= LAGGARDS_ENTRIES_MAX
    }

    /// Returns the time before which no fault strikes, in milliseconds.
    #[must_use]
    pub fn calm_ms(&self) -> u64 {
        let faults = self.faults.iter().filter(|timed| timed.fault.family() != Family::Clocks);
        faults.map(|timed| if let When::At(ms) = timed.when { ms } else { 0 }).min().unwrap_or(self.millis())
    }

    fn draw_small(seed: u64, profile: Profile) -> Self {
        let mut chance = Chance::new(seed, "small");
        let heartbeat_ms = chance.between(70, 130);
        let mut schedule = Self {
            is_small: true,
            servers: profile.servers().unwrap_or(if chance.percent(90) { 3 } else { 5 }),
            clients: chance.within(2..=3),
            seconds: if matches!(profile, Profile::Moments | Profile::Mishaps | Profile::Lies | Profile::Damage) {
                10
            } else {
                8
            },
            heartbeat_ms,
            election_ms: heartbeat_ms * 3 + chance.log_uniform(1, 50),
            snapshot_entries: chance.log_uniform(15, 300),
            keep_entries: chance.log_uniform(1, 40) - 1,
            sync_us: chance.log_uniform(100, 20_000),
            ..Self::quiet(seed, profile)
        };
        // Distant members get little done in a few seconds.
        if chance.percent(40) {
            schedule.geography();
        }
        let mut faults = Vec::new();
        // Tight bounds need calm, and the other protocols run only in their profiles.
        let is_protocol = matches!(profile, Profile::ZooKeeper | Profile::Redis);
        // Taking turns gives even a profile's few seeds in a short run each of these cases.
        match (Profile::turn(seed) * 3 + seed / 40) % 10 {
            _ if profile == Profile::Calm => {}
            0..2 if is_protocol => {}
            // Among other dense faults, few forwarded writes reach a leader.
            0..5 if profile == Profile::Fates => {}
            5 if profile == Profile::Fates => schedule.laggards(&mut chance, &mut faults),
            0..6 if is_protocol => schedule.laggards(&mut chance, &mut faults),
            0..3 if profile == Profile::Moments => schedule.laggards(&mut chance, &mut faults),
            0..6 if profile == Profile::Members => schedule.laggards(&mut chance, &mut faults),
            0..4 if !is_protocol
                && !matches!(
                    profile,
                    Profile::Moments | Profile::Disk | Profile::Mishaps | Profile::Lies | Profile::Damage
                ) =>
            {
                schedule.laggards(&mut chance, &mut faults)
            }
            _ => schedule.small_faults(&mut chance, &mut faults),
        }
        schedule.doubts(&mut faults);
        schedule.slow_disks(&mut faults);
        schedule.with(faults)
    }

    /// Lets followers catch up by snapshot again and again, while their callers stay connected.
    /// Half of these seeds have other faults too, so that snapshots carry changes of leaders and
    /// voters.
    fn laggards(&mut self, chance: &mut Chance, faults: &mut Vec<(When, Fault)>) {
        (self.snapshot_entries, self.keep_entries) = (chance.between(6, LAGGARDS_ENTRIES_MAX), 0);
        for at in (QUIET_MS..self.millis() - QUIET_MS).step_by(1_500) {
            let (whom, ms) = (Whom::Follower(chance.within(1..=2)), Ms(chance.between(400, 1_200)));
            faults.push((
                When::At(at),
                if chance.percent(70) { Fault::Behind { whom, ms: Ms(ms.0 / 2) } } else { Fault::Apart { whom, ms } },
            ));
        }
        if self.profile == Profile::Members || chance.percent(50) {
            let kept = (self.snapshot_entries, self.keep_entries);
            self.small_faults(chance, faults);
            (self.snapshot_entries, self.keep_entries) = kept;
        }
    }

    fn small_faults(&mut self, chance: &mut Chance, faults: &mut Vec<(When, Fault)>) {
        let pool = Vec::from_iter(FAMILIES.iter().flat_map(|(family, weight)| [*family].repeat(*weight)));
        let stressed = Vec::from_iter(pool.iter().copied().filter(|family| self.profile.stresses(*family)));
        let second = chance.pick(&pool).filter(|_| chance.percent(50));
        for family in chance.pick(if stressed.is_empty() { &pool } else { &stressed }).into_iter().chain(second) {
            if family != Family::Disk || !self.profile.has_real_disks() {
                // The cluster must still get some work done.
                self.dense(family, chance.between(0, u64::MAX), if second.is_some() { 3_000 } else { 2_000 }, faults);
            }
        }
        self.clocks(Chance::new(self.seed, "clocks"), faults);
        if chance.percent(30) {
            self.tied(faults);
        }
        if chance.percent(30) {
            self.broken_answers(faults);
        }
        self.everyday_faults(faults);
        self.lapses(faults);
        self.aim_at_marks(faults);
        self.full_state(faults);
        self.choppy_connections(faults);
        self.choppy_links(faults);
        if self.profile == Profile::Members || (self.profile == Profile::Default && chance.percent(10)) {
            // A change of voters takes seconds, so it must begin early for faults to meet it.
            faults.push((When::At(QUIET_MS), Fault::Grow { learns_ms: Ms(50) }));
        }
        self.halved_changes(faults);
        self.moments(faults);
        match self.profile {
            Profile::Mishaps => self.mishaps(faults),
            Profile::Lies => self.lie(faults),
            Profile::Damage => self.damage(faults),
            Profile::Default | Profile::Storm if chance.percent(30) => self.upgrade(faults),
            _ => {}
        }
        self.damage_beside_election(faults);
    }

    /// Adds what every cluster meets: a deploy, a paused or crashed leader, and a follower that
    /// applies late. They cost little of a seed's time, and most mistakes need one of them.
    fn everyday_faults(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "everyday");
        let whom = Whom::Server(chance.between(1, self.servers.into()));
        let down_ms = Ms(chance.log_uniform(20, 400));
        let all = [
            Fault::Stop { whom, down_ms },
            Fault::Stop { whom: Whom::Follower(2), down_ms },
            Fault::Pause { whom: Whom::Leader, ms: Ms(3 * self.election_ms) },
            Fault::Kill { whom: Whom::Leader, kept: chance.kept(), down_ms },
            Fault::SlowApply { whom: Whom::Follower(1), by_ms: Ms(chance.log_uniform(20, 200)), ms: Ms(3_000) },
        ];
        for fault in all {
            let at = chance.between(2 * QUIET_MS, self.millis() - QUIET_MS);
            faults.extend(chance.percent(40).then_some((When::At(at), fault)));
        }
        // The code behind a member's own timeouts runs only if a fault outlasts them.
        let hangs = Fault::SlowApply { whom: Whom::Follower(2), by_ms: BEYOND_TIMEOUTS, ms: Ms(200) };
        faults.extend(chance.percent(20).then_some((When::At(QUIET_MS * 3 / 2), hangs)));
    }

    /// In some seeds, keeps breaking the clients' connections, so that streams resume often.
    fn choppy_connections(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "choppy");
        let end = if chance.percent(25) { self.millis() - QUIET_MS } else { 0 };
        for at in (QUIET_MS..end).step_by(300) {
            let (whom, ms) = (Whom::Server(chance.between(1, self.servers.into())), Ms(chance.between(20, 200)));
            faults.push((When::At(at), Fault::Broken { whom, permille: 1000, ms }));
        }
    }

    /// In some seeds, keeps resetting the links between members, with answers in flight.
    fn choppy_links(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "choppy links");
        let end = if chance.percent(25) { self.millis() - QUIET_MS } else { 0 };
        for at in (QUIET_MS..end).step_by(400) {
            faults.push((When::At(at), Fault::Lost { of: Of::Raft, permille: 800, ms: Ms(chance.between(5, 40)) }));
        }
    }

    /// Draws faults of two or three kinds of a family, with gaps of up to `gap_ms_max`.
    fn dense(&self, family: Family, seed: u64, gap_ms_max: u64, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(seed, family.name());
        let all = Fault::KINDS.iter().filter(|(_, of)| *of == family).map(|(kind, _)| *kind);
        let mut kinds = chance.shuffled(all.collect());
        kinds.truncate(chance.within(2..=3));
        kinds.extend(self.profile.favours(family));
        let (hold_ms, permille) = (chance.between(500, 1_100), chance.log_uniform(30, 400));
        let (servers, clients) = (self.servers, self.clients);
        let mut intensity = Intensity { chance, servers, clients, hold_ms, permille, kinds };
        let mut at = QUIET_MS;
        loop {
            at += intensity.chance.between(100, gap_ms_max);
            // The workers need a moment to see what the last fault has done.
            if at + QUIET_MS >= self.millis() {
                return;
            }
            faults.extend(intensity.fault().map(|fault| (When::At(at), fault)));
        }
    }
}
