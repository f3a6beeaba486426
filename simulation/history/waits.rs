//! Callers that wait for a notification, and attempts that got no answer.

use super::{ClientId, Server, Time};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The caller waits until this session's claim is granted.
    Grant { lock: String, session: u64 },
    /// The caller waits for each change of an election's leader or of the leader's value.
    /// `observer` identifies the observer, as in [`super::Observed`].
    Leader { election: String, observer: u64 },
    /// The caller reads the watch at this place in the history. With `is_prompt`, no drawn limit
    /// lets its events wait.
    Events { watch: usize, is_prompt: bool },
}

/// A period in which a caller waited for a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The caller's machine.
    pub client: ClientId,
    /// The only server that the caller asked. `None` if the caller can move between servers.
    pub server: Option<Server>,
    /// The start of the call.
    pub from: Time,
    /// The time at which the caller got its last answer, or gave up.
    pub until: Time,
    pub awaited: Awaited,
}

/// An attempt of a numbered put (one with a session and a sequence number) that ended without an
/// answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostAnswer {
    /// The time at which the client gave up on the attempt.
    pub at: Time,
    /// The session under which the put got its sequence number.
    pub session: u64,
}
