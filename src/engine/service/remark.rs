//! Carries a caller's statement for the lock history through the log.
//!
//! A member stops at an entry with a field that it doesn't know. So a remark is a request of its
//! own, right after the one that it explains: an `AttachSession` to connection 0, with the text as
//! its password. Every version refuses that request, and changes neither its state nor its hash. No
//! client can send one.

use ringfence_core::{Command, Request, SessionId};

/// A holder's cause is a word or a few. The rest is cut off.
const CAUSE_BYTES_MAX: usize = 64;
// Stored logs contain these prefixes.
const GAVE_UP: &str = "gave up: ";
const FORCED: &str = "forced: ";
const STOPPED: &str = "stopped: ";

/// Why a request ends a claim or a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark<T = String> {
    /// The holder has lost its lock by its own judgement, for this cause.
    GaveUp(T),
    /// An operator closes another client's session, for this reason. It may be empty.
    Forced(T),
    /// The holder had to stop these programs after its command had ended.
    Stopped(T),
}

impl Remark {
    /// Reads the value of [`ringfence_proto::GAVE_UP`]. Accepts any bytes, because a close must not
    /// fail over its remark. A blank value says nothing.
    pub fn gave_up(value: &[u8]) -> Option<Self> {
        printable(value).map(|cause| Self::GaveUp(cause.to_ascii_lowercase()))
    }

    /// Like [`Remark::gave_up`], for the value of [`ringfence_proto::STOPPED`].
    pub fn stopped(value: &[u8]) -> Option<Self> {
        printable(value).map(Self::Stopped)
    }

    /// Returns the request to put after `explained`, if that is a close or a release.
    pub(crate) fn after(&self, explained: &Command) -> Option<Request> {
        let text = match self {
            Self::GaveUp(cause) => format!("{GAVE_UP}{cause}"),
            Self::Forced(reason) => format!("{FORCED}{reason}"),
            Self::Stopped(names) => format!("{STOPPED}{names}"),
        };
        Some(Command::AttachSession { id: session_of(explained)?, password: text.into(), connection: 0 }.into())
    }
}

fn printable(value: &[u8]) -> Option<String> {
    let letter = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '?' };
    let text: String = value.trim_ascii().iter().take(CAUSE_BYTES_MAX).map(letter).collect();
    (!text.is_empty()).then_some(text)
}

pub(crate) fn is_remark(request: &Request) -> bool {
    matches!(request.command, Command::AttachSession { connection: 0, .. })
}

/// Finds the remark on the request at this position of an entry.
pub(crate) fn on(requests: &[Request], position: usize) -> Option<Remark<&str>> {
    let Command::AttachSession { id, password, connection: 0 } = &requests.get(position + 1)?.command else {
        return None;
    };
    let text = str::from_utf8(password).ok().filter(|_| session_of(&requests[position].command) == Some(*id))?;
    let remark = text.strip_prefix(GAVE_UP).map(Remark::GaveUp);
    let remark = remark.or_else(|| text.strip_prefix(FORCED).map(Remark::Forced));
    remark.or_else(|| text.strip_prefix(STOPPED).map(Remark::Stopped))
}

fn session_of(command: &Command) -> Option<SessionId> {
    match command {
        Command::CloseSession { id } | Command::Release { session: id, .. } => Some(*id),
        _ => None,
    }
}
