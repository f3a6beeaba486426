//! Generates ("draws") a random schedule of faults from a seed.
//!
//! Each family of faults has its own random generator, so adding a kind of fault to one family
//! doesn't change the faults drawn for other families. The seed determines which families are
//! enabled, how often their faults occur and how long they last. Frequencies and durations are
//! drawn log-uniformly, so some seeds get one rare fault in an otherwise calm run, and others get a
//! hundred overlapping faults. These two kinds of run find different bugs.

use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_probes::hooks::Happening;

use super::{Family, Fault, Ms, Profile, Schedule, Timed, When, Whom, chance::Chance, intensity::Intensity};
use crate::history::Machine;

/// The length of a long seed, in seconds.
pub const SECONDS: u32 = 60;
/// No fault strikes before this time, so that the cluster can start.
const QUIET_MS: u64 = 1500;
/// The greatest clock drift that the guarantees allow, in parts per million. The client tolerates a
/// difference of 1 % between two clocks, so each clock must drift by less than 0.5 %.
pub const ALLOWED_PPM: i64 = 4_900;
/// The greatest clock drift in runs that may exceed the allowed drift, in parts per million.
const WILD_PPM: i64 = 300_000;

/// The internal events that can serve as the trigger for any kind of fault.
pub(super) const HAPPENINGS: &[Happening] = &[
    Happening::VoteWritten,
    Happening::EntriesWritten,
    Happening::EntriesSynced,
    Happening::Granted,
    Happening::SnapshotHalfReceived,
    Happening::SnapshotReceived,
    Happening::MembersProposed,
    Happening::VotersHalfChanged,
    Happening::Led,
    Happening::WriteForwarded,
];

impl Schedule {
    /// Returns a schedule for three servers and five clients, without faults.
    #[must_use]
    pub fn quiet(seed: u64, profile: Profile) -> Self {
        Self {
            seed,
            profile,
            servers: 3,
            level: LEVEL_NEWEST,
            clients: 5,
            seconds: SECONDS,
            is_small: false,
            heartbeat_ms: 100,
            election_ms: 300,
            snapshot_entries: 500,
            snapshot_bytes: 64 << 20,
            keep_entries: 100,
            sync_us: 500,
            round_trip_ms: 0,
            kbit_per_s: 0,
            limits: Default::default(),
            preferred: 0,
            faults: Vec::new(),
            ending: None,
        }
    }

    /// Draws a long seed's schedule, which has a little of everything. The result is deterministic.
    #[must_use]
    pub fn draw(seed: u64, profile: Profile, seconds: u32) -> Self {
        let mut chance = Chance::new(seed, "world");
        let heartbeat_ms = chance.log_uniform(50, 150);
        let mut schedule = Self {
            servers: if chance.percent(70) { 3 } else { 5 },
            clients: u8::try_from(chance.log_uniform(2, 16)).unwrap_or(2),
            seconds,
            heartbeat_ms,
            election_ms: heartbeat_ms * 3 + chance.log_uniform(1, 200),
            snapshot_entries: chance.log_uniform(50, 2000),
            keep_entries: chance.log_uniform(1, 500) - 1,
            sync_us: chance.log_uniform(100, 5000),
            ..Self::quiet(seed, profile)
        };
        schedule.servers = profile.servers().unwrap_or(schedule.servers);
        schedule.geography();
        if profile == Profile::Calm {
            return schedule;
        }
        let mut faults = Vec::new();
        let is_fleet = matches!(profile, Profile::Fleet(_));
        if is_fleet {
            schedule.fleet(&mut faults);
        }
        if matches!(profile, Profile::ZooKeeper | Profile::Redis | Profile::Sets) {
            schedule.dying_leaders(&mut faults);
        }
        for family in Family::AT_RANDOM {
            schedule.family(family, &mut faults);
        }
        if chance.percent(60) {
            schedule.tied(&mut faults);
        }
        schedule.halved_changes(&mut faults);
        schedule.broken_answers(&mut faults);
        schedule.lapses(&mut faults);
        schedule.aim_at_marks(&mut faults);
        schedule.doubts(&mut faults);
        schedule.full_state(&mut faults);
        schedule.moments(&mut faults);
        schedule.mishaps(&mut faults);
        schedule.lie(&mut faults);
        schedule.damage(&mut faults);
        schedule.damage_beside_election(&mut faults);
        schedule.slow_disks(&mut faults);
        // These profiles never start at an older feature level, because they test features that
        // need the newest level: the patterns, instance ids, and the comparison of state hashes.
        if !is_fleet && !matches!(profile, Profile::Mishaps | Profile::Lies | Profile::Damage) {
            schedule.upgrade(&mut faults);
        }
        schedule.with(faults)
    }

    pub(super) fn with(self, mut faults: Vec<(When, Fault)>) -> Self {
        // Number the faults in order of time. Faults that are triggered by an event come last.
        faults.sort_by_key(|(when, _)| match when {
            When::At(ms) => (*ms, 0),
            When::On { nth, .. } => (u64::MAX, *nth),
        });
        let timed = |(id, (when, fault))| Timed { id, when, fault };
        Self { faults: (1..).zip(faults).map(timed).collect(), ..self }
    }

    /// Scales the number of times that an event occurs in a long seed to this one.
    pub(super) fn occurrences(&self, in_long_seed: u64) -> u64 {
        if self.is_small { in_long_seed.div_ceil(in_long_seed.ilog2().max(1).into()) } else { in_long_seed }
    }

    /// Draws what lasts for the whole run. Most clusters are near, since those do the most work.
    pub(super) fn geography(&mut self) {
        let mut chance = Chance::new(self.seed, "geography");
        self.round_trip_ms = match chance.within(0..10) {
            0..4 => 0,
            4..7 => chance.log_uniform(3, 40),
            _ => chance.between(40, self.election_ms.min(300)),
        };
        self.kbit_per_s = chance.log_uniform(2000, 100_000);
        self.preferred = if chance.percent(25) { chance.between(1, self.servers.into()) } else { 0 };
    }

    pub(super) fn millis(&self) -> u64 {
        u64::from(self.seconds) * 1000
    }

    /// Draws the number of processes in a fleet, and faults that pause, kill or disconnect those
    /// processes. The faults often last longer than a session's TTL.
    fn fleet(&mut self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "fleet");
        self.clients = chance.within(3..=5);
        let mut at = QUIET_MS;
        loop {
            at += chance.log_uniform(1000, 12_000);
            if at >= self.millis() {
                return;
            }
            let (client, ms) = (chance.within(1..=u32::from(self.clients)), Ms(chance.log_uniform(500, 12_000)));
            let fault = match chance.within(0..3) {
                0 => Fault::Frozen { client, ms },
                1 => Fault::Off { client, down_ms: ms },
                _ => Fault::Stranded { client, ms },
            };
            faults.push((When::At(at), fault));
        }
    }

    /// Kills a leader every 8 to 20 seconds.
    fn dying_leaders(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "dying leaders");
        let gap_ms = chance.log_uniform(8000, 20_000);
        for at in (1..).map(|nth| nth * gap_ms).take_while(|at| *at < self.millis()) {
            let down_ms = Ms(chance.log_uniform(100, 3000));
            faults.push((When::At(at), Fault::Kill { whom: Whom::Leader, kept: chance.kept(), down_ms }));
        }
    }

    /// Draws the faults of one family, if the seed enables that family.
    fn family(&self, family: Family, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, family.name());
        let stressed = self.profile.stresses(family);
        if family == Family::Clocks {
            // Clocks get drift rates instead of faults with a duration.
            return self.clocks(chance, faults);
        }
        if family == Family::Disk && self.profile.has_real_disks() {
            return;
        }
        let on = chance.percent(if family == Family::Members { 35 } else { 45 });
        if !(on || stressed) {
            return;
        }
        let longest_gap = if stressed { 4_000 } else { 30_000 };
        let gap_ms = chance.log_uniform(if family == Family::Members { 2_000 } else { 500 }, longest_gap);
        let hold_ms = chance.log_uniform(100, 10_000).min(2 * gap_ms);
        let permille = chance.log_uniform(4, 400);
        let all = Fault::KINDS.iter().filter(|(_, of)| *of == family).map(|(kind, _)| *kind);
        let mut kinds: Vec<&str> = all.clone().filter(|_| chance.percent(60)).collect();
        if kinds.is_empty() {
            kinds = all.collect();
        }
        kinds.extend(self.profile.favours(family));
        let mut intensity =
            Intensity { chance, servers: self.servers, clients: self.clients, hold_ms, permille, kinds };
        let mut at = QUIET_MS;
        loop {
            at += intensity.chance.log_uniform(gap_ms / 4, gap_ms * 4);
            if at >= self.millis() {
                return;
            }
            faults.extend(intensity.fault().map(|fault| (When::At(at), fault)));
        }
    }

    pub(super) fn clocks(&self, mut chance: Chance, faults: &mut Vec<(When, Fault)>) {
        let wild = self.profile == Profile::Drift;
        if !wild && chance.percent(30) {
            return;
        }
        let most = if wild { WILD_PPM } else { ALLOWED_PPM };
        let rate = |chance: &mut Chance| {
            let ppm = chance.log_uniform(if wild { 10_000 } else { 10 }, most.unsigned_abs());
            let ppm = i64::try_from(ppm).unwrap_or(most).min(most);
            if chance.percent(50) { ppm } else { -ppm }
        };
        let servers = (1..=u64::from(self.servers)).map(Machine::Server);
        let nodes: Vec<Machine> = servers.chain((1..=u32::from(self.clients)).map(Machine::Client)).collect();
        for node in &nodes {
            let ppm = rate(&mut chance);
            faults.push((When::At(0), Fault::Clock { node: *node, ppm }));
        }
        // Some clocks change their rate during the run.
        for _ in 0..chance.within(0..6) {
            let at = chance.within(0..self.millis().max(1));
            if let Some(node) = chance.pick(&nodes) {
                faults.push((When::At(at), Fault::Clock { node, ppm: rate(&mut chance) }));
            }
        }
    }

    /// Draws faults that are triggered by internal events.
    pub(super) fn tied(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "tied");
        for _ in 0..chance.log_uniform(1, self.occurrences(24)) {
            let Some(happening) = chance.pick(HAPPENINGS) else { return };
            // For a rare event, pick an early occurrence. The event might not occur often enough to
            // reach a later occurrence, and the fault wouldn't fire.
            let most = match happening {
                Happening::EntriesWritten | Happening::EntriesSynced => 2000,
                Happening::Granted | Happening::WriteForwarded => 300,
                Happening::VoteWritten | Happening::Led => 12,
                _ => 5,
            };
            let nth = chance.log_uniform(1, self.occurrences(most));
            let delay_ms = if chance.percent(70) { 0 } else { chance.log_uniform(1, 500) };
            let down_ms = Ms(chance.log_uniform(50, if self.is_small { 1500 } else { 8000 }));
            let whom = if chance.percent(75) { Whom::There } else { Whom::Leader };
            let fault = match chance.within(0..12) {
                0..3 if self.profile == Profile::LostDisk => Fault::EmptyDisk { whom, down_ms },
                0..5 => Fault::Kill { whom, kept: chance.kept(), down_ms },
                5 => Fault::Blackout { kept: chance.kept(), down_ms },
                6 => Fault::Pause { whom, ms: down_ms },
                7 => Fault::FailingSync { whom, ms: down_ms },
                8 => Fault::Transfer {
                    to: chance.pick(&[Whom::Follower(1), Whom::Follower(2), Whom::There]).unwrap_or(Whom::There),
                },
                9 => Fault::Mute { whom, ms: down_ms },
                _ => Fault::Alone { whom, clients: chance.clients(self.clients), ms: down_ms },
            };
            faults.push((When::On { happening, nth, delay_ms }, fault));
        }
    }

    /// Starts some clusters at the last release's feature level, and upgrades most of those under
    /// load and faults.
    pub(super) fn upgrade(&mut self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "versions");
        // The `moments` profile always starts at the newest feature level, because many of its rare
        // situations need that level.
        if chance.percent(60) || self.profile == Profile::Moments {
            return;
        }
        self.level = LEVEL_NEWEST - 1;
        if chance.percent(85) {
            let at = chance.within(QUIET_MS..self.millis().max(QUIET_MS + 1));
            let (down_ms, gap_ms) = (Ms(chance.log_uniform(50, 2000)), Ms(chance.log_uniform(50, 8000)));
            faults.push((When::At(at), Fault::Rolling { down_ms, gap_ms }));
        }
    }

    /// In runs with membership changes, kills leaders between the two steps of a change of voters.
    /// With randomly timed faults, only one seed in a hundred would kill a leader at that point.
    pub(super) fn halved_changes(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "halved changes");
        let changes = faults.iter().any(|(_, fault)| fault.family() == Family::Members);
        if !changes || chance.percent(30) {
            return;
        }
        for _ in 0..chance.log_uniform(1, 2) {
            let happening = Happening::VotersHalfChanged;
            let when = When::On { happening, nth: chance.log_uniform(1, 2), delay_ms: chance.log_uniform(1, 2) - 1 };
            let down_ms = Ms(chance.log_uniform(500, 8000));
            faults.push((when, Fault::Kill { whom: Whom::Leader, kept: chance.kept(), down_ms }));
        }
    }

    /// Breaks connections just after a request took effect, and before its answer is sent.
    pub(super) fn broken_answers(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "broken answers");
        if chance.percent(50) {
            return;
        }
        for _ in 0..chance.log_uniform(1, self.occurrences(24)) {
            let (happening, most) = match chance.percent(70) {
                true => (Happening::EntriesSynced, 2000),
                false => (Happening::Granted, 300),
            };
            let when = When::On {
                happening,
                nth: chance.log_uniform(1, self.occurrences(most)),
                delay_ms: chance.log_uniform(1, 8) - 1,
            };
            let (whom, ms) =
                (if chance.percent(50) { Whom::There } else { Whom::Leader }, Ms(chance.log_uniform(5, 100)));
            let fault = match chance.within(0..4) {
                0 | 1 => Fault::Broken { whom, permille: 1000, ms },
                2 => Fault::Torn { whom, permille: 1000, ms },
                _ => Fault::Stalled { whom, permille: 1000, by_ms: Ms(chance.log_uniform(50, 8000)), ms },
            };
            faults.push((when, fault));
        }
    }
}
