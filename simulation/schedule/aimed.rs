//! Draws faults that aim at marks. Code that runs seldom often leaves a member between two states,
//! and a fault at a random time hardly ever meets that.

use ringfence_probes::marks::TARGETS;

use super::{Fault, Happening, Kept, Ms, Schedule, When, Whom, chance::Chance};

/// The share of the seeds with faults in which some aim at marks.
const PERCENT: u32 = 30;
/// A seed hits only about half of the marks.
const MARKS_PER_SEED: usize = 5;

pub(super) fn happenings() -> impl Iterator<Item = Happening> {
    TARGETS.iter().copied().map(Happening::Mark)
}

impl Schedule {
    /// In some seeds, aims one fault at each of a few marks.
    pub(super) fn aim_at_marks(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "marks");
        if chance.percent(PERCENT) {
            for mark in chance.shuffled(TARGETS.to_vec()).into_iter().take(MARKS_PER_SEED) {
                let nth = chance.log_uniform(1, self.occurrences(8));
                let whom = if chance.percent(50) { Whom::There } else { Whom::Peer };
                faults.push(self.aim_at(mark, nth, whom, &mut chance));
            }
        }
    }

    /// Draws a kill, a restart, a pause or a hand-over for a mark's `nth` hit.
    pub(super) fn aim_at(&self, mark: &'static str, nth: u64, whom: Whom, chance: &mut Chance) -> (When, Fault) {
        let ms = Ms(chance.between(self.election_ms, 3 * self.election_ms));
        // The member returns before an election, while calls to its former process are still open.
        let down_ms = Ms(chance.log_uniform(5, self.election_ms / 4));
        let fault = match chance.within(0..8) {
            0 => Fault::Kill { whom, kept: chance.kept(), down_ms: ms },
            1..4 => Fault::Kill { whom, kept: Kept::All, down_ms },
            4 => Fault::Stop { whom, down_ms },
            5 => Fault::Pause { whom, ms },
            _ => Fault::Transfer { to: Whom::Follower(chance.within(1..=2)) },
        };
        (When::On { happening: Happening::Mark(mark), nth, delay_ms: 0 }, fault)
    }
}
