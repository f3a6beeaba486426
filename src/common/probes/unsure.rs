//! Counts the attempts of a client's calls that ended without an answer.
//!
//! If a retried call is refused, the refusal applies only to the last attempt, and an earlier
//! attempt may have taken effect. The simulation's history must record this uncertainty, because
//! the checkers otherwise assume that a refused call had no effect.

use std::{cell::RefCell, collections::BTreeMap};

thread_local! {
    static NOTED: RefCell<BTreeMap<u64, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts an unanswered attempt of a call that concerns this session and this token. Pass 0 if the
/// call has no session or no token.
pub fn note(session: u64, token: u64) {
    NOTED.with_borrow_mut(|noted| {
        for subject in [session, token] {
            *noted.entry(subject).or_default() += 1;
        }
    });
}

/// Returns the number of unanswered attempts of calls that concern `subject`: a session id, a
/// token, or 0 for calls without one.
#[must_use]
pub fn count(subject: u64) -> u64 {
    NOTED.with_borrow(|noted| noted.get(&subject).copied().unwrap_or_default())
}

/// Resets the counts for a new world.
pub fn clear() {
    NOTED.with_borrow_mut(BTreeMap::clear);
}
