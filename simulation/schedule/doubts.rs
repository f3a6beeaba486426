//! Draws the faults of the profile `fates`, which leave followers in doubt about the writes that
//! they have forwarded.
//!
//! A write takes effect twice only if three things meet: its answer is lost, its follower's log
//! doesn't tell its fate, and the leader changes. Independent faults do that too seldom.

use ringfence_probes::marks::{BATCH_COPIED, BATCH_LOST, ENTRY_WITH_GAPS};

use super::{Fault, Happening, Ms, Of, Profile, Schedule, When, Whom, chance::Chance};

const SECONDS_PER_DOUBT: u64 = 2;
/// About as many bursts of writes reach followers from one doubt to the next.
const BURSTS_PER_DOUBT: u64 = 10;
/// The marks at which the leader changes: each with about its hits in one doubt, and the
/// percentage of the doubts that aim at it.
const MARKS: [(&str, u64, u32); 3] = [(BATCH_COPIED, 8, 100), (ENTRY_WITH_GAPS, 2, 70), (BATCH_LOST, 2, 20)];

pub(super) const HAPPENING: Happening = Happening::FollowerWritten;

impl Schedule {
    pub(super) fn doubts(&mut self, faults: &mut Vec<(When, Fault)>) {
        if self.profile != Profile::Fates {
            return;
        }
        let mut chance = Chance::new(self.seed, "doubts");
        // A snapshot makes every open write's fate unknown, which hides all other mistakes.
        if !self.has_laggards() && chance.percent(80) {
            self.keep_entries = 500;
        }
        for turn in 0..u64::from(self.seconds).div_ceil(SECONDS_PER_DOUBT) {
            let nth = turn * BURSTS_PER_DOUBT + chance.between(1, BURSTS_PER_DOUBT);
            let when = When::On { happening: HAPPENING, nth, delay_ms: 0 };
            faults.push((when, lost_answers(&mut chance)));
            let ms = Ms(chance.between(600, 1_200));
            if chance.percent(80) {
                faults.push((when, lag(ms, &mut chance)));
            }
            if chance.percent(60) {
                faults.push((when, Fault::FullState { room: chance.within(0..100), ms }));
            }
            for (mark, hits, percent) in MARKS {
                if chance.percent(percent) {
                    let nth = turn * hits + chance.between(1, hits);
                    faults.push(self.aim_at(mark, nth, Whom::Leader, &mut chance));
                }
            }
        }
    }
}

fn lost_answers(chance: &mut Chance) -> Fault {
    let (of, permille, ms) = (Of::Batches, chance.within(800..=1000), Ms(chance.between(200, 600)));
    match chance.within(0..8) {
        0 => Fault::Lost { of, permille, ms },
        1 => Fault::Unanswered { of, permille, ms },
        2 | 3 => Fault::Strayed { of, permille, by_ms: Ms(chance.log_uniform(5, 2_000)), ms },
        _ => Fault::Severed { of, permille, ms },
    }
}

/// Keeps the follower from reading a write's fate in its own log.
fn lag(ms: Ms, chance: &mut Chance) -> Fault {
    let whom = Whom::There;
    match chance.within(0..4) {
        0 => Fault::Behind { whom, ms },
        1 => Fault::SlowSync { whom, by_ms: ms, ms },
        _ => Fault::SlowApply { whom, by_ms: ms, ms },
    }
}
