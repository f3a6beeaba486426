//! Finds the smallest schedule that still fails.
//!
//! Each round tries to reduce the run's duration, the number of faults, each fault's strength, and
//! the numbers of clients and servers. Faults are removed by delta debugging, in chunks that start
//! at half of the list and shrink to single faults. The search ends when a round brings no
//! improvement. Every candidate is run, so the result is known to fail.

use super::Schedule;

/// The state of a search. `fails` runs a candidate schedule, and returns true if the candidate
/// fails in the same way as the original.
pub struct Shrink<'a> {
    /// The smallest failing schedule so far.
    best: Schedule,
    /// The number of candidates run.
    tried: u32,
    tries_max: u32,
    fails: &'a mut dyn FnMut(&Schedule) -> bool,
    on_progress: &'a mut dyn FnMut(u32, &Schedule),
}

impl<'a> Shrink<'a> {
    /// Returns the smallest failing schedule found, and the number of candidates run. Calls
    /// `on_progress` for each improvement.
    pub fn run(
        failing: Schedule,
        tries_max: u32,
        fails: &'a mut dyn FnMut(&Schedule) -> bool,
        on_progress: &'a mut dyn FnMut(u32, &Schedule),
    ) -> (Schedule, u32) {
        let mut shrink = Shrink { best: failing, tried: 0, tries_max, fails, on_progress };
        loop {
            let before = shrink.best.clone();
            shrink.ending();
            shrink.seconds();
            shrink.faults();
            shrink.weaker();
            shrink.machines();
            shrink.limits();
            if shrink.best == before || shrink.tried >= shrink.tries_max {
                return (shrink.best, shrink.tried);
            }
        }
    }

    /// Runs a candidate, and keeps it if it fails.
    fn attempt(&mut self, candidate: Schedule) -> bool {
        if candidate == self.best || self.tried >= self.tries_max {
            return false;
        }
        self.tried += 1;
        let fails = (self.fails)(&candidate);
        if fails {
            self.best = candidate;
            (self.on_progress)(self.tried, &self.best);
        }
        fails
    }

    /// Reduces the lasting faults, if the schedule has them written out.
    fn ending(&mut self) {
        while let Some(smaller) = self.best.ending.as_ref().map(|ending| ending.smaller()) {
            if !smaller.into_iter().any(|ending| self.attempt(Schedule { ending: Some(ending), ..self.best.clone() })) {
                return;
            }
        }
    }

    fn seconds(&mut self) {
        let (mut enough, mut too_few) = (self.best.seconds, 0);
        while enough - too_few > 1 {
            let seconds = too_few + (enough - too_few) / 2;
            if self.attempt(Schedule { seconds, ..self.best.clone() }) {
                enough = seconds;
            } else {
                too_few = seconds;
            }
        }
    }

    fn faults(&mut self) {
        let mut parts = 1;
        while !self.best.faults.is_empty() {
            let length = self.best.faults.len().div_ceil(parts);
            let mut from = 0;
            let mut fewer = false;
            while from < self.best.faults.len() {
                let mut faults = self.best.faults.clone();
                faults.drain(from..faults.len().min(from + length));
                // Don't advance after a removal: the following faults have moved to this position.
                if self.attempt(Schedule { faults, ..self.best.clone() }) {
                    fewer = true;
                } else {
                    from += length;
                }
            }
            match (fewer, length) {
                (false, 1) => return,
                (true, 1) => {}
                _ => parts = (parts * 2).min(self.best.faults.len().max(1)),
            }
        }
    }

    fn weaker(&mut self) {
        let mut place = 0;
        while let Some(timed) = self.best.faults.get(place).cloned() {
            let smaller = timed.fault.smaller().into_iter().any(|fault| {
                let mut candidate = self.best.clone();
                candidate.faults[place].fault = fault;
                self.attempt(candidate)
            });
            if !smaller {
                place += 1;
            }
        }
    }

    /// Gives each size limit its real value again, if the failure doesn't need a small one.
    fn limits(&mut self) {
        self.attempt(Schedule { limits: Default::default(), ..self.best.clone() });
        for name in self.best.limits.clone().keys() {
            let mut candidate = self.best.clone();
            candidate.limits.remove(name);
            self.attempt(candidate);
        }
    }

    fn machines(&mut self) {
        while self.best.clients > 2 {
            let fewer = [2, self.best.clients / 2, self.best.clients - 1];
            let attempt = |clients: u8| self.attempt(Schedule { clients, ..self.best.clone() });
            if !fewer.into_iter().filter(|clients| *clients >= 2).any(attempt) {
                break;
            }
        }
        if self.best.servers > 3 {
            self.attempt(Schedule { servers: 3, ..self.best.clone() });
        }
    }
}
