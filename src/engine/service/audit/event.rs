//! What a line of the trail tells.

use bytes::Bytes;
use ringfence_core::{Revision, SessionId, Token};

use crate::trace::Trace;

/// Something that happened, or was asked for. Names and numbers; never values, passwords or tokens
/// that open anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// When, in milliseconds since 1970.
    pub wall_ms: u64,
    /// What, as `docs/security.md` lists it.
    pub event: &'static str,
    /// The user that caused it; empty for an anonymous caller, `None` without a caller.
    pub principal: Option<String>,
    /// It was asked for with the token of the machine.
    pub machine: bool,
    /// The trace of the request.
    pub trace: Option<Trace>,
    /// Name of the lock or election.
    pub lock: Option<Bytes>,
    /// The claim's session.
    pub session: Option<SessionId>,
    /// The claim's fencing token.
    pub token: Option<Token>,
    /// The newest revision after it.
    pub revision: Option<Revision>,
    /// The user, role or member.
    pub name: Option<String>,
    /// More about it, for people.
    pub what: Option<String>,
    /// Why it happened.
    pub why: Option<&'static str>,
    /// Nobody knows whether it was done.
    pub unsure: bool,
}

impl Event {
    /// About how many bytes it takes.
    pub(super) fn weight(&self) -> usize {
        let texts = [&self.principal, &self.name, &self.what].into_iter().flatten().map(String::len);
        size_of::<Self>() + self.lock.as_ref().map_or(0, Bytes::len) + texts.sum::<usize>()
    }
}
