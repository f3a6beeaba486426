//! The contents of one line of the audit trail.

use std::net::IpAddr;

use bytes::Bytes;
use ringfence_core::{Revision, SessionId, Token};

use crate::telemetry::trace::Trace;

/// An audited event or request. It holds names and numbers, never values, passwords or access
/// tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The event's time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The event's name, as listed in `docs/security.md`.
    pub event: &'static str,
    /// The user that caused the event. Empty for an anonymous caller, and `None` if no caller
    /// caused the event.
    pub principal: Option<String>,
    /// The address from which the caller connected.
    pub address: Option<IpAddr>,
    /// The user who ended a claim of another user.
    pub by: Option<String>,
    /// The caller used the machine token.
    pub machine: bool,
    pub trace: Option<Trace>,
    /// Name of the lock or election.
    pub lock: Option<Bytes>,
    pub session: Option<SessionId>,
    pub token: Option<Token>,
    /// The newest revision after the event.
    pub revision: Option<Revision>,
    /// The user, role or member that the event is about.
    pub name: Option<String>,
    pub what: Option<String>,
    /// The event's cause, such as `released` or `forbidden`.
    pub why: Option<&'static str>,
    /// The request's outcome is unknown: it may or may not have been applied.
    pub unsure: bool,
}

impl Event {
    /// The event's approximate size in bytes.
    pub(super) fn weight(&self) -> usize {
        let texts = [&self.principal, &self.by, &self.name, &self.what].into_iter().flatten().map(String::len);
        size_of::<Self>() + self.lock.as_ref().map_or(0, Bytes::len) + texts.sum::<usize>()
    }
}
