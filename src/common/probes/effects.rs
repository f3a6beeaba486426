//! Effects of an applied entry that its outcome doesn't report.

use std::cell::RefCell;

/// The effects of one entry. Each list is in the order of application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The leader's stamp on the entry, in milliseconds; 0 if it has none.
    pub stamp_ms: u64,
    /// Sessions that were renewed. A renewal's reply doesn't name its session.
    pub renewed: Vec<u64>,
    /// Sessions that were closed.
    pub closed: Vec<u64>,
    /// Semaphores whose permits were set, with the number. After 0, the claims determine it again.
    pub permits: Vec<(Vec<u8>, u32)>,
    /// Revisions of the rules, each with the keyspace's revision when it was made.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were handed over to a connection, with the keyspace's revision then.
    pub attached: Vec<(u64, u64, u64)>,
}

thread_local! {
    static EFFECTS: RefCell<Effects> = RefCell::default();
}

/// Records an effect of the entry that is being applied.
pub fn note(note: impl FnOnce(&mut Effects)) {
    EFFECTS.with_borrow_mut(note);
}

/// Takes the effects recorded since the last call. The world calls it after each entry.
#[must_use]
pub fn take() -> Effects {
    EFFECTS.take()
}
