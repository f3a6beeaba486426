//! Effects of an applied entry that its outcome doesn't report.

use std::cell::RefCell;

/// The effects of one entry. Each list is in the order of application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The leader's timestamp on the entry, in milliseconds; 0 if the entry has no timestamp.
    pub stamp_ms: u64,
    /// The sessions that were renewed. They are listed here because a renewal's reply doesn't name
    /// them.
    pub renewed: Vec<u64>,
    /// Sessions that were closed.
    pub closed: Vec<u64>,
    /// Semaphores whose permits were set, with the new number. 0 removes the setting, so that the
    /// claims determine the permits again.
    pub permits: Vec<(Vec<u8>, u32)>,
    /// The new revisions of the access rules, each paired with the keyspace's revision at the time
    /// of that change.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were attached to a connection, each with the connection and the keyspace's
    /// revision at that time.
    pub attached: Vec<(u64, u64, u64)>,
}

thread_local! {
    static EFFECTS: RefCell<Effects> = RefCell::default();
}

/// Records an effect of the entry that is being applied.
pub fn note(note: impl FnOnce(&mut Effects)) {
    EFFECTS.with_borrow_mut(note);
}

/// Takes the effects recorded since the last call. The simulation calls it after each entry.
#[must_use]
pub fn take() -> Effects {
    EFFECTS.take()
}
