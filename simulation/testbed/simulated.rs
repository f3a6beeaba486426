//! The testbed for the simulated world. It has access to the internals of servers and clients.

use ringfence_client::{Lock, Session};

use crate::history::{Mode, Recorder};
pub use crate::world::World as Testbed;

pub type JoinHandle<T> = madsim::task::JoinHandle<T>;

/// Abandons a session, as if its machine had crashed. Returns true, since the simulation supports
/// that.
pub(crate) fn abandon(session: &Session) -> bool {
    session.abandon();
    true
}

/// Returns `revision`, since the simulation may compact any revision.
pub(crate) fn forgettable(_: &Testbed, revision: u64) -> u64 {
    revision
}

/// Does nothing, since the client's hooks report renewals.
pub(crate) fn record_last_renewal(_: &Recorder, _: &Session) {}

/// Returns the lock unchanged, since the log already records each claim's mode.
pub(crate) fn marked(lock: Lock, _: Mode) -> Lock {
    lock
}
