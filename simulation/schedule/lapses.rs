//! Draws faults that follow the clients: a client freezes, or is cut off, just after an answer. A
//! fault at a random time seldom finds a client that holds something, and seldom outlasts its
//! lease.

use super::{Fault, Happening, Schedule, When, chance::Chance};

/// The events of clients, each with about as many occurrences as a quiet second has.
pub(super) const EVENTS: [(Happening, u64); 3] =
    [(Happening::ClientGranted, 1), (Happening::ClientRenewed, 3), (Happening::ClientAnswered, 20)];

impl Schedule {
    pub(super) fn lapses(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "lapses");
        if chance.percent(40) {
            return;
        }
        for (happening, per_second) in EVENTS {
            if happening != Happening::ClientGranted && chance.percent(60) {
                continue;
            }
            let nth = chance.log_uniform(1, per_second * u64::from(self.seconds));
            let delay_ms = if chance.percent(60) { 0 } else { chance.log_uniform(1, 100) };
            let ttl_percent = chance.within(60..=150);
            let fault = match chance.percent(70) {
                true => Fault::FrozenAfter { ttl_percent },
                false => Fault::StrandedAfter { ttl_percent },
            };
            faults.push((When::On { happening, nth, delay_ms }, fault));
        }
    }
}
