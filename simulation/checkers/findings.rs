//! The violations that a checker reports, and the number of cases that it judged.

use std::collections::BTreeMap;

use crate::history::Time;

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub checker: &'static str,
    /// The earliest time at which the history shows the violation.
    pub at: Time,
    /// A description of the violation, with the events that show it.
    pub what: String,
}

/// The name under which a panic is reported, as if a checker had found it.
pub const NO_PANIC: &str = "no panic";

/// The name under which a scenario's own checks report, as if they were a checker.
pub const SCENARIO: &str = "scenario";

impl Broken {
    /// Returns the violation's sort key for a report: a panic comes first, and the other violations
    /// follow in order of time. A panic cuts the history short, so the checkers' other findings may
    /// be false.
    #[must_use]
    pub fn rank(&self) -> (bool, Time) {
        (self.checker != NO_PANIC, self.at)
    }
}

/// The findings of one checker.
pub(crate) struct Findings {
    checker: &'static str,
    pub broken: Vec<Broken>,
    pub unknown: Vec<String>,
    pub judged: BTreeMap<&'static str, u64>,
}

impl Findings {
    pub fn of(checker: &'static str) -> Self {
        Self { checker, broken: Vec::new(), unknown: Vec::new(), judged: BTreeMap::new() }
    }

    /// Counts a case that could have failed, so call it after all excuses. [`super::checks`] must
    /// list the check's name.
    pub fn judged(&mut self, check: &'static str) {
        self.judged_many(check, 1);
    }

    pub fn judged_if(&mut self, check: &'static str, could_fail: bool) {
        self.judged_many(check, could_fail.into());
    }

    pub fn judged_many(&mut self, check: &'static str, cases: usize) {
        if cases > 0 {
            *self.judged.entry(check).or_default() += cases as u64;
        }
    }

    /// Reports a violation.
    pub fn broken(&mut self, at: Time, what: impl Into<String>) {
        self.broken.push(Broken { checker: self.checker, at, what: what.into() });
    }

    /// Reports that the checker couldn't decide whether some part of the history is correct.
    pub fn unknown(&mut self, why: impl Into<String>) {
        self.unknown.push(why.into());
    }
}
