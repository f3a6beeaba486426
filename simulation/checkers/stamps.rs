//! No leader gives an entry a timestamp that is behind the state's clock. Otherwise the state's
//! clock would stand still until the timestamps caught up, and sessions would expire late by that
//! amount.

use super::{Findings, facts::Facts};

/// How far a timestamp may be behind the state's clock. Some tolerance is needed, because a
/// leader's tasks may stamp entries in one order and propose them in another.
const BEHIND_MS_MAX: u64 = 50;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for (&index, entry) in &facts.history.entries {
        let Some(clock_ms) = entry.clock_ms else { continue };
        findings.judged_if("stamps", entry.stamp_ms > 0);
        if entry.stamp_ms > 0 && entry.stamp_ms + BEHIND_MS_MAX < clock_ms {
            let what = format!("entry {index} is stamped {} ms, behind the state's clock", entry.stamp_ms);
            let what = format!("{what} of {clock_ms} ms: sessions live longer by the difference");
            findings.broken(facts.shown_at(index), what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    fn stamped(stamp_ms: u64) -> History {
        of_log(vec![(500, Entry { clock_ms: Some(500), stamp_ms, ..Entry::default() })])
    }

    #[test]
    fn a_clock_that_was_set_back_is_rejected() {
        accepts(check, &stamped(450));
        rejects(check, &stamped(449), "behind the state's clock");
    }

    #[test]
    fn an_entry_without_a_stamp_is_accepted() {
        accepts(check, &stamped(0));
    }
}
