//! Draws faults that are timed to hit rare situations, called *moments*. Randomly timed faults
//! would almost always miss these situations.

use super::{Fault, Happening, Kept, Ms, Of, Profile, Schedule, When, Whom, chance::Chance};

type Draw<T> = fn(&mut Chance, &Schedule) -> T;

/// A rare moment, and the faults that could expose a bug at that moment.
struct Moment {
    happening: Happening,
    /// The approximate number of times that the moment occurs in a run.
    occurrences: u64,
    /// Maximum number of times that these faults are injected in one run. The limit is low for
    /// faults that last long.
    strikes_max: u64,
    faults: Draw<Vec<Fault>>,
    /// Draws the delay between the event and its faults.
    delay_ms: fn(&mut Chance) -> u64,
    /// Draws a fault that provokes the moment. Set only if no worker can provoke the moment.
    cause: Option<Draw<(When, Fault)>>,
}

const fn at(happening: Happening, occurrences: u64, strikes_max: u64, faults: Draw<Vec<Fault>>) -> Moment {
    Moment { happening, occurrences, strikes_max, faults, delay_ms: |_| 0, cause: None }
}

const MOMENTS: &[Moment] = &[
    at(Happening::WaitBegun, 40, 8, falls_behind),
    at(Happening::WatchHeldUp, 20, 4, falls_behind),
    at(Happening::PartSent, 40, 8, stream_breaks),
    // Delay the fault until the write has reached the leader's log, so that only the answer is
    // lost.
    Moment { delay_ms: |chance| chance.between(4, 16), ..at(Happening::NumberedWriteSent, 12, 2, no_leader_for_long) },
    Moment { cause: Some(answers_get_lost), ..at(Happening::AnswerLost, 6, 2, sessions_end) },
    at(Happening::SessionNearEnd, 400, 4, leader_returns),
    at(Happening::ReadFollowsWrite, 15, 4, slow_reads),
    at(Happening::LockAsked, 12, 6, request_is_late),
    at(Happening::BurstBegun, 15, 3, state_is_full),
];

/// Only the workers of the profile `sets` cause this moment.
const REQUEUE: Moment = at(Happening::RequeueBegun, 12, 6, outcome_is_unknown);

pub(super) fn happenings() -> impl Iterator<Item = Happening> {
    MOMENTS.iter().chain([&REQUEUE]).map(|moment| moment.happening)
}

impl Schedule {
    /// Returns true if this world has the workers that provoke rare situations. The result doesn't
    /// depend on the faults, so a shrunk schedule has the same workers.
    #[must_use]
    pub fn has_moments(&self) -> bool {
        match self.profile {
            Profile::Moments => true,
            Profile::Calm | Profile::Lies | Profile::ZooKeeper | Profile::Redis | Profile::Sets | Profile::Fleet(_) => {
                false
            }
            _ => !self.is_small && Chance::new(self.seed, "has moments").percent(25),
        }
    }

    /// Picks some of the moments, and draws faults for them.
    pub(super) fn moments(&mut self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "moments");
        if self.profile == Profile::Sets {
            self.strike(&REQUEUE, &mut chance, faults);
        }
        if !self.has_moments() {
            return;
        }
        if self.profile == Profile::Moments {
            // Take snapshots and purge the log often, so that a member that is disconnected for a
            // second or two needs a snapshot to catch up.
            (self.snapshot_entries, self.keep_entries) = (chance.log_uniform(20, 80), chance.log_uniform(1, 4) - 1);
        }
        for moment in MOMENTS {
            let is_certain = self.profile == Profile::Moments && moment.happening == Happening::PartSent;
            // The faults of these moments often come to nothing.
            let is_elusive = matches!(moment.happening, Happening::WatchHeldUp | Happening::BurstBegun);
            if chance.percent(if is_elusive { 65 } else { 40 }) || is_certain {
                self.strike(moment, &mut chance, faults);
            }
        }
    }

    /// Draws faults for some occurrences of one moment.
    fn strike(&self, moment: &Moment, chance: &mut Chance, faults: &mut Vec<(When, Fault)>) {
        faults.extend(moment.cause.map(|cause| cause(chance, self)));
        for _ in 0..chance.between(1, self.occurrences(moment.strikes_max)) {
            let nth = chance.between(1, self.occurrences(moment.occurrences));
            let when = When::On { happening: moment.happening, nth, delay_ms: (moment.delay_ms)(chance) };
            faults.extend((moment.faults)(chance, self).into_iter().map(|fault| (when, fault)));
        }
    }
}

/// Cuts the member off until it gives up on its write. After a lost message or a dead leader, the
/// member would learn the write's fate from the log.
fn outcome_is_unknown(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    vec![Fault::Apart { whom: Whom::There, ms: Ms(chance.between(2500, 4000)) }]
}

/// Cuts the member off for long enough to miss entries that get purged, but not so long that its
/// callers move to another member.
fn falls_behind(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    let (whom, ms) = (Whom::There, Ms(chance.between(800, 4000)));
    vec![if chance.percent(50) { Fault::Apart { whom, ms } } else { Fault::Behind { whom, ms } }]
}

fn stream_breaks(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    let (whom, permille, ms) = (Whom::There, 1000, Ms(10));
    vec![match chance.between(0, 4) {
        0 => Fault::Kill { whom, kept: Kept::All, down_ms: Ms(chance.log_uniform(50, 2000)) },
        1 | 2 => Fault::Torn { whom, permille, ms },
        3 => Fault::Broken { whom, permille, ms },
        _ => Fault::Stop { whom, down_ms: Ms(chance.log_uniform(50, 2000)) },
    }]
}

/// Leaves the cluster without a leader for longer than a member waits for a leader.
fn no_leader_for_long(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    vec![Fault::Leaderless { ms: Ms(chance.between(5500, 7000)) }]
}

fn answers_get_lost(chance: &mut Chance, schedule: &Schedule) -> (When, Fault) {
    let at = chance.between(1, u64::from(schedule.seconds) * 500);
    (When::At(at), Fault::Unanswered { of: Of::Calls, permille: 200, ms: Ms(3000) })
}

/// Cuts all clients off from all servers, so that sessions expire before their writes can be
/// retried.
fn sessions_end(chance: &mut Chance, schedule: &Schedule) -> Vec<Fault> {
    let side = (1..=u64::from(schedule.servers)).map(Whom::Server).collect();
    vec![Fault::Split { side, clients: Vec::new(), ms: Ms(chance.between(1500, 5000)) }]
}

fn leader_returns(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    vec![Fault::Leaderless { ms: Ms(chance.between(1000, 4000)) }]
}

/// Delays the member's read confirmations, and also delays its applies. Without the second delay,
/// the member would apply the write before it answers the read, which would hide a stale read.
fn slow_reads(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    let (whom, by_ms, ms) = (Whom::There, chance.between(100, 300), Ms(1500));
    vec![Fault::SlowConfirm { whom, by_ms: Ms(by_ms), ms }, Fault::SlowApply { whom, by_ms: Ms(by_ms * 2), ms }]
}

/// Stalls the member's connections. The client gives up its first attempt after a second, and both
/// that attempt and its cancellation arrive late.
fn request_is_late(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    vec![Fault::Stalled { whom: Whom::There, permille: 1000, by_ms: Ms(chance.between(2000, 6000)), ms: Ms(1100) }]
}

/// Fills the state to its memory limit, and makes some calls hang. Clients then retry their writes,
/// and the retries may be refused for lack of space.
fn state_is_full(chance: &mut Chance, _: &Schedule) -> Vec<Fault> {
    let (room, ms) = (chance.log_uniform(200, 4000) as u32, Ms(chance.between(1000, 8000)));
    let permille = chance.log_uniform(30, 300) as u32;
    vec![Fault::FullState { room, ms }, Fault::Hanging { of: Of::Calls, permille, ms }]
}
