//! Clients' requests, the answers that they got, and their beliefs that they own a lock.

use std::{fmt, str::FromStr};

use ringfence_core::{OpReply, Txn, TxnReply};

use super::{ClientId, Look, Time, text};

/// The freshness that a read asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    Linearizable,
    /// The member may answer from its local state, which must have reached `min_revision`. 0 allows
    /// any revision.
    Stale {
        min_revision: u64,
    },
}

/// Whether and how a claim may share its lock with other claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    Exclusive,
    Shared,
    /// At most this many owners at once.
    Permits(u32),
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mode::Exclusive => f.write_str("exclusive"),
            Mode::Shared => f.write_str("shared"),
            Mode::Permits(permits) => write!(f, "permits {permits}"),
        }
    }
}

/// Parses the displayed form of a [`Mode`].
impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.strip_prefix("permits ").map(str::parse)) {
            ("exclusive", _) => Ok(Mode::Exclusive),
            ("shared", _) => Ok(Mode::Shared),
            (_, Some(Ok(permits))) => Ok(Mode::Permits(permits)),
            _ => Err(format!("`{text}` is no mode")),
        }
    }
}

/// A precondition of a write. The cluster must refuse the write if the precondition isn't met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terms {
    /// The current access rules allow the write.
    Allowed,
    /// The session is attached to this connection, and the session's previous write has taken
    /// effect. Sequence numbers start at 1.
    Order { session: u64, connection: u64, sequence: u64 },
    /// The write names a session of another user, so it must always be refused.
    Foreign { session: u64 },
}

/// A client's request. Written values are unique in a world, so that checkers can identify each
/// write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Writes a key. In a `session` other than 0, the write gets a sequence number, so that it can
    /// be retried safely.
    Put { key: String, value: String, session: u64 },
    /// Writes a key under a precondition.
    PutOn { terms: Terms, key: String, value: String },
    /// Writes a key with a sequential name: the prefix, followed by the cluster's next number.
    PutNext { prefix: String, value: String },
    /// Runs any transaction that the state machine (`core`) supports.
    Txn { txn: Txn },
    /// Compare-and-swap, implemented as a transaction: writes a key if it has the expected value.
    /// If `expected` is `None`, the key must be absent.
    Swap { key: String, expected: Option<String>, value: String },
    /// Deletes a key.
    Delete { key: String },
    /// Writes several keys in one transaction.
    PutAll { pairs: Vec<(String, String)> },
    /// Writes a key, but only if `token` belongs to a current owner of the lock.
    FencedPut { lock: String, token: u64, key: String, value: String },
    /// Reads a key.
    Get { key: String, read: Read },
    /// Reads all keys with a prefix.
    List { prefix: String, read: Read },
    /// Reads all keys with a prefix as they were at a revision.
    ListAt { prefix: String, revision: u64 },
    /// Opens a session.
    OpenSession { ttl_ms: u64 },
    /// Closes a session.
    CloseSession { session: u64 },
    /// Closes another client's session. That client learns of it late, or not at all.
    ForceClose { session: u64 },
    /// Takes a lock, or campaigns in an election. A campaign always uses exclusive mode.
    Acquire {
        lock: String,
        mode: Mode,
        session: u64,
        /// If true, the call fails instead of waiting when the lock is taken.
        only_if_free: bool,
    },
    /// Releases a lock, or resigns from an election.
    Release { lock: String, session: u64, token: u64 },
    /// Reads a lock's owners and waiters linearizably.
    Describe { lock: String },
    /// Queries locks or sessions that belong to other clients.
    Look { look: Look, read: Read },
    /// Changes the value that an election's leader announces.
    Proclaim { lock: String, token: u64, value: String },
    /// Sets how many owners a semaphore may have. A value of 0 clears this setting, so that the
    /// number given in each claim applies again.
    SetPermits { lock: String, permits: u32 },
    /// Advances the revision without changing any key. 0 stands for the next revision.
    Advance { to: u64 },
    /// Changes the access rules.
    ChangeRules {
        /// `Some(true)` allows the workload's writes, and `Some(false)` forbids them. `None` leaves
        /// that permission unchanged.
        allows: Option<bool>,
    },
    /// Removes a claim, regardless of its owner.
    ForceRelease { lock: String, token: u64 },
    /// Takes a backup, and restores a state from it.
    Backup,
    /// Hands a session over to another connection.
    Attach { session: u64, connection: u64 },
    /// Compacts the history up to a revision.
    Compact { revision: u64 },
    /// Changes the members or the leader. Examples of `what`: `add 4`, `promote 4`, `remove 2`,
    /// `transfer 3`.
    Admin { what: String },
    /// Writes to a register outside the cluster. The register refuses any token lower than the
    /// highest token that it has seen.
    Register { lock: String, token: u64 },
}

impl Action {
    /// A request that waits for a lock.
    #[must_use]
    pub fn acquire(lock: &str, mode: Mode, session: u64) -> Self {
        Self::claim(lock, mode, session, false)
    }

    /// Like [`Action::acquire`], for a request that may refuse to wait.
    pub fn claim(lock: &str, mode: Mode, session: u64, only_if_free: bool) -> Self {
        Self::Acquire { lock: lock.to_owned(), mode, session, only_if_free }
    }

    /// Returns the keys and values that the call writes atomically.
    #[must_use]
    pub fn puts(&self) -> Vec<(&str, &str)> {
        match self {
            Self::Put { key, value, .. }
            | Self::PutOn { key, value, .. }
            | Self::Swap { key, value, .. }
            | Self::FencedPut { key, value, .. } => vec![(key, value)],
            Self::PutAll { pairs } => pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            _ => Vec::new(),
        }
    }
}

/// A key as it was read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seen {
    pub key: String,
    pub value: String,
    pub mod_revision: u64,
}

impl Seen {
    pub fn new(key: &[u8], value: &[u8], mod_revision: u64) -> Self {
        Self { key: text(key), value: text(value), mod_revision }
    }
}

/// The answer that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A write succeeded, and made this revision. For [`Action::Compact`], this is the revision
    /// that the caller asked for.
    Wrote { revision: u64 },
    /// Nothing changed: the comparison of an [`Action::Swap`] or [`Action::FencedPut`] failed, or
    /// an [`Action::Delete`] found no key. `revision` is the state's revision at that time.
    Unchanged { revision: u64 },
    /// The key that [`Action::PutNext`] created, and the revision of that write.
    Named { key: String, revision: u64 },
    /// The revision of the rules after [`Action::ChangeRules`].
    Rules { revision: u64 },
    /// The reply to [`Action::Txn`].
    Txn(TxnReply),
    /// The keys that a read found (at most one for a get), and the state's revision at the read.
    Read { found: Vec<Seen>, revision: u64 },
    /// The id of the session that [`Action::OpenSession`] opened.
    Session { id: u64 },
    /// The fencing token that [`Action::Acquire`] received.
    Token { token: u64 },
    /// The tokens in the lock's queue, oldest first, as [`Action::Describe`] found them.
    Queue { owners: Vec<u64>, waiters: Vec<u64>, revision: u64 },
    /// The result of [`Action::Look`].
    Shown { lines: Vec<String>, revision: u64 },
    /// A success without a result.
    Done,
}

impl Answer {
    /// Returns the revision that the call created, if any.
    #[must_use]
    pub fn made(&self) -> Option<u64> {
        match self {
            Self::Wrote { revision } | Self::Named { revision, .. } => Some(*revision),
            Self::Txn(reply) => changes(reply).then_some(reply.revision),
            _ => None,
        }
    }

    /// Returns the state's revision when the call took effect.
    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Unchanged { revision }
            | Self::Read { revision, .. }
            | Self::Queue { revision, .. }
            | Self::Shown { revision, .. } => Some(*revision),
            Self::Txn(reply) => Some(reply.revision),
            answer => answer.made(),
        }
    }
}

/// Returns true if the transaction changed a key.
fn changes(reply: &TxnReply) -> bool {
    reply.results.iter().any(|result| match result {
        OpReply::Put { .. } => true,
        OpReply::Delete { deleted, .. } => *deleted > 0,
        OpReply::Range(_) => false,
        OpReply::Txn(inner) => changes(inner),
    })
}

/// The error kind of a request that the access rules deny.
pub const FORBIDDEN: &str = "forbidden";

/// A call's outcome, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    Ok(Answer),
    /// The call certainly had no effect. The string is the kind of error.
    Refused(String),
    /// The outcome is unknown: no answer came, or the answer was inconclusive. This includes calls
    /// that were dropped or were still running when the simulation ended. The call may take effect
    /// at any time after its start.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub client: ClientId,
    /// The time just before the request was sent.
    pub start: Time,
    /// The time just after the answer arrived, or the client gave up.
    pub end: Time,
    pub action: Action,
    pub ended: Ended,
}

/// A record that a client checked its lock at some instant, and found that it was still the owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Belief {
    pub client: ClientId,
    /// The lock or election.
    pub lock: String,
    pub mode: Mode,
    pub token: u64,
    pub at: Time,
}

/// A session renewal that was acknowledged to the client. Opening a session also counts as a
/// renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    pub session: u64,
    pub ttl_ms: u64,
    /// The time at which the client sent the renewal.
    pub sent: Time,
    /// The time at which the client received the answer.
    pub acknowledged: Time,
}
