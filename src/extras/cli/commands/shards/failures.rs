//! Distinguishes a broken machine, on which every share fails, from a bad share, which fails on any
//! machine.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A share counts as failing after this many failures in a row.
const FAILURES_MIN: u32 = 3;
/// A command that has run this long counts as working, even if it later exits with an error.
const WORKING_TIME: Duration = Duration::from_secs(120);

/// The recent failures of each share that this process owns.
#[derive(Default)]
pub struct Failures(Mutex<BTreeMap<u32, Option<Streak>>>);

struct Streak {
    length: u32,
    last: Instant,
    why: String,
}

/// Counts the failures of one share. Dropping the tally forgets the share's failures.
pub struct Tally<'a> {
    failures: &'a Failures,
    share: u32,
}

impl Failures {
    pub fn track(&self, share: u32) -> Tally<'_> {
        self.0.lock().insert(share, None);
        Tally { failures: self, share }
    }

    /// If this process owns shares and all of them keep failing, returns the cause of one of the
    /// failures.
    pub fn of_all_shares(&self, now: Instant) -> Option<String> {
        let is_failing = |streak: &Streak| streak.length >= FAILURES_MIN && now < streak.last + WORKING_TIME;
        let shares = self.0.lock();
        let first = shares.values().next()?.as_ref()?;
        shares.values().all(|streak| streak.as_ref().is_some_and(is_failing)).then(|| first.why.clone())
    }
}

impl Tally<'_> {
    /// Records that a command has exited. `failure` is `None` after exit code 0.
    pub fn count(&self, failure: Option<&str>, started: Instant, now: Instant) {
        let mut shares = self.failures.0.lock();
        let streak = shares.entry(self.share).or_default();
        let length = streak.as_ref().map_or(0, |streak| streak.length).saturating_add(1);
        let failure = failure.filter(|_| now < started + WORKING_TIME);
        *streak = failure.map(|why| Streak { length, last: now, why: why.to_owned() });
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.failures.0.lock().remove(&self.share);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_broken_only_while_all_its_shares_fail() {
        let (failures, now) = (Failures::default(), Instant::now());
        assert_eq!(failures.of_all_shares(now), None);
        let (bad, good) = (failures.track(0), failures.track(1));
        (0..FAILURES_MIN).for_each(|_| bad.count(Some("code 1"), now, now));
        assert_eq!(failures.of_all_shares(now), None);
        drop(good);
        assert_eq!(failures.of_all_shares(now).as_deref(), Some("code 1"));
        assert_eq!(failures.of_all_shares(now + WORKING_TIME), None);
        bad.count(None, now, now);
        bad.count(Some("code 1"), now, now);
        assert_eq!(failures.of_all_shares(now), None);
    }
}
