//! The author of a version: the client that wrote it, or the reason why the cluster did.

use core::net::IpAddr;

/// The user and the machine that sent a request. It is for display only, and grants no right.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer {
    /// The address from which the client connected; `None` for a member's own request.
    pub address: Option<IpAddr>,
    /// The user's name; empty if anonymous.
    pub user: String,
    /// The client had a member's machine token.
    pub is_machine: bool,
}

/// The cause of a revision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Author {
    /// A client's request.
    Client(Writer),
    /// The key's session expired.
    SessionExpiry,
    /// The key's own time ran out.
    KeyExpiry,
    /// The cluster withdrew an abandoned claim, or deleted the last keys of a closed session.
    Cleanup,
}

impl Author {
    /// The word by which the APIs name this kind of author.
    pub fn cause(&self) -> &'static str {
        match self {
            Self::Client(_) => "client",
            Self::SessionExpiry => "session_expiry",
            Self::KeyExpiry => "key_expiry",
            Self::Cleanup => "cleanup",
        }
    }

    /// Returns the client, unless the cluster wrote the version.
    pub fn writer(&self) -> Option<&Writer> {
        if let Self::Client(writer) = self { Some(writer) } else { None }
    }
}
