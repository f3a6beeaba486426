//! Effects of an applied entry that its outcome doesn't report.

use std::cell::RefCell;

/// See the module. Each kind in the order in which it was done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The leader's stamp on the entry, in milliseconds; 0 if it has none.
    pub stamp_ms: u64,
    /// Sessions that were renewed: their replies say for how long, and not whose they are.
    pub renewed: Vec<u64>,
    /// Sessions that were closed.
    pub closed: Vec<u64>,
    /// Semaphores whose permits were set, and to how many; 0: their claims say it again.
    pub permits: Vec<(Vec<u8>, u32)>,
    /// Revisions of the rules, each with the keyspace's revision when it was made.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were handed over to a connection, with the keyspace's revision then.
    pub attached: Vec<(u64, u64, u64)>,
}

thread_local! {
    static EFFECTS: RefCell<Effects> = RefCell::default();
}

/// The entry that is being applied did something.
pub fn note(note: impl FnOnce(&mut Effects)) {
    EFFECTS.with_borrow_mut(note);
}

/// Takes what was noted since the last time. Entries are applied, and told of, one after the other.
#[must_use]
pub fn take() -> Effects {
    EFFECTS.take()
}
