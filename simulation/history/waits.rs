//! Callers that wait for a notification, and attempts that got no answer.

use super::{ClientId, Server, Time};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The grant of this session's claim.
    Grant { lock: String, session: u64 },
    /// Each change of an election's leader or its value. `observer` identifies the observer, as in
    /// [`super::Observed`].
    Leader { election: String, observer: u64 },
}

/// A period in which a caller waited for a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The caller's machine.
    pub client: ClientId,
    /// The only server that the caller asked. `None` if it moves between servers.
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
    /// The time at which the client gave the attempt up.
    pub at: Time,
    /// The session that numbered the put.
    pub session: u64,
}
