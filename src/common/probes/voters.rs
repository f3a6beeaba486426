//! Passes changes of the voters from Raft to the simulation, because the replica doesn't know the
//! members.

use std::{cell::RefCell, fmt::Debug};

thread_local! {
    static CHANGED: RefCell<Option<Vec<Vec<u64>>>> = const { RefCell::new(None) };
    static MEMBERS: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Records the voters that the next applied entry configures: one set of voters, or two sets in a
/// joint configuration.
pub fn note(groups: Vec<Vec<u64>>) {
    CHANGED.with_borrow_mut(|changed| *changed = Some(groups));
}

/// Takes the voters recorded since the last call.
#[must_use]
pub fn take() -> Option<Vec<Vec<u64>>> {
    CHANGED.with_borrow_mut(Option::take)
}

/// Records all that the state machine knows of the members, after an entry or a snapshot has
/// changed that.
pub fn note_members(members: &dyn Debug) {
    MEMBERS.set(Some(format!("{members:?}")));
}

/// Takes the members recorded since the last call.
#[must_use]
pub fn take_members() -> Option<String> {
    MEMBERS.take()
}
