//! Counts the attempts of a client's calls that ended without an answer.
//!
//! If a retried call is refused, the refusal applies only to its last attempt: an earlier one may
//! have taken effect. The simulation's history must record that, because the checkers otherwise
//! assume that a refused call had no effect.

use std::{cell::RefCell, collections::BTreeMap};

thread_local! {
    static NOTED: RefCell<BTreeMap<u64, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts an unanswered attempt of a call about this session and this token (0 for none).
pub fn note(session: u64, token: u64) {
    NOTED.with_borrow_mut(|noted| {
        for subject in [session, token] {
            *noted.entry(subject).or_default() += 1;
        }
    });
}

/// Returns the number of unanswered attempts about a session or a token (0 for none).
#[must_use]
pub fn count(subject: u64) -> u64 {
    NOTED.with_borrow(|noted| noted.get(&subject).copied().unwrap_or_default())
}

/// Resets the counts for a new world.
pub fn clear() {
    NOTED.with_borrow_mut(BTreeMap::clear);
}
