//! Clients' requests, answers and beliefs.

use std::{fmt, str::FromStr};

use ringfence_core::{OpReply, Txn, TxnReply};

use super::{ClientId, Look, Time};

/// How fresh a read was asked to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// Linearizable.
    Linearizable,
    /// The member's local state, at this revision or later (0: any revision).
    Stale {
        /// The revision.
        min_revision: u64,
    },
}

/// How a claim shares its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// Alone.
    Exclusive,
    /// With other readers.
    Shared,
    /// With at most so many at once.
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

/// A precondition of a write. The cluster must refuse the write if it doesn't hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terms {
    /// The rules that are in force allow it.
    Allowed,
    /// The session is attached to this connection, and the write before this one was done.
    Order {
        /// The session.
        session: u64,
        /// The connection.
        connection: u64,
        /// The write's number, from 1.
        sequence: u64,
    },
    /// The write names a session of another user, so it must always be refused.
    Foreign {
        /// The session.
        session: u64,
    },
}

/// Something a client asked for. Values of writes are unique in a world, so that each can be
/// recognised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Writes a key.
    Put {
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The session whose retries are recognised, if the write was made within one; else 0.
        session: u64,
    },
    /// Writes a key on some terms.
    PutOn {
        /// The terms.
        terms: Terms,
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
    /// Writes a key whose name ends with the next number.
    PutNext {
        /// The prefix of the key's name.
        prefix: String,
        /// The value.
        value: String,
    },
    /// Does a transaction of the core, with all that the state can do.
    Txn {
        /// The transaction.
        txn: Txn,
    },
    /// Writes a key if its value is this one (`None`: if there is none). Done as a transaction.
    Swap {
        /// The key.
        key: String,
        /// The value that must be there.
        expected: Option<String>,
        /// The new value.
        value: String,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: String,
    },
    /// Writes several keys in one transaction.
    PutAll {
        /// Keys and values.
        pairs: Vec<(String, String)>,
    },
    /// Writes a key if the token is a current owner's.
    FencedPut {
        /// The lock.
        lock: String,
        /// The token.
        token: u64,
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
    /// Reads a key.
    Get {
        /// The key.
        key: String,
        /// How.
        read: Read,
    },
    /// Reads all keys with a prefix.
    List {
        /// The prefix.
        prefix: String,
        /// How.
        read: Read,
    },
    /// Reads all keys with a prefix as they were at a revision.
    ListAt {
        /// The prefix.
        prefix: String,
        /// The revision.
        revision: u64,
    },
    /// Opens a session.
    OpenSession {
        /// Its TTL.
        ttl_ms: u64,
    },
    /// Closes a session.
    CloseSession {
        /// Which.
        session: u64,
    },
    /// Takes a lock, or campaigns in an election (always exclusive).
    Acquire {
        /// Name of the lock or of the election.
        lock: String,
        /// How.
        mode: Mode,
        /// The session of the claim.
        session: u64,
        /// The claim's suffix.
        suffix: String,
        /// Only if it is free now.
        only_if_free: bool,
    },
    /// Gives a lock back, or resigns.
    Release {
        /// The lock.
        lock: String,
        /// The session.
        session: u64,
        /// The token.
        token: u64,
    },
    /// Asks who owns a lock, linearizably.
    Describe {
        /// The lock.
        lock: String,
    },
    /// Inspects resources that don't belong to the caller.
    Look {
        /// The subject of the query.
        look: Look,
        /// How.
        read: Read,
    },
    /// Writes the value of an owner's claim.
    Proclaim {
        /// The election.
        lock: String,
        /// The token.
        token: u64,
        /// The value.
        value: String,
    },
    /// Sets the number of owners of a semaphore. With 0, its claims determine the number again.
    SetPermits {
        /// The lock.
        lock: String,
        /// How many.
        permits: u32,
    },
    /// Makes a revision without a change.
    Advance {
        /// Which; 0: the next.
        to: u64,
    },
    /// Changes whether the rules allow the writes that depend on them.
    ChangeRules {
        /// Whether the rules allow them; `None`: as before.
        allows: Option<bool>,
    },
    /// Removes a claim, regardless of its owner.
    ForceRelease {
        /// The lock.
        lock: String,
        /// The token.
        token: u64,
    },
    /// Takes a backup, and restores a state from it.
    Backup,
    /// Hands a session over to another connection.
    Attach {
        /// The session.
        session: u64,
        /// The connection.
        connection: u64,
    },
    /// Forgets history up to a revision.
    Compact {
        /// The revision.
        revision: u64,
    },
    /// Changes the members, or who leads: `add 4`, `promote 4`, `remove 2`, `transfer 3`.
    Admin {
        /// In words.
        what: String,
    },
    /// A write into the register outside of the cluster, which accepts a token not lower than the
    /// highest it has seen.
    Register {
        /// The lock that protects the register.
        lock: String,
        /// The token.
        token: u64,
    },
}

impl Action {
    /// Keys and values that it writes, all of them or none.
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
    /// The key.
    pub key: String,
    /// Its value.
    pub value: String,
    /// Revision of this version.
    pub mod_revision: u64,
}

/// The answer that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To a write: the revision that it made. Also to [`Action::Compact`] (the revision asked for).
    Wrote {
        /// The revision.
        revision: u64,
    },
    /// To [`Action::Swap`] and [`Action::FencedPut`] whose comparison failed, and to an
    /// [`Action::Delete`] of a missing key. Nothing changed. Holds the state's revision at that
    /// time.
    Unchanged {
        /// The revision.
        revision: u64,
    },
    /// To [`Action::PutNext`]: the revision that it made.
    Named {
        /// The key.
        key: String,
        /// The revision.
        revision: u64,
    },
    /// To [`Action::ChangeRules`]: the revision of the rules.
    Rules {
        /// The revision.
        revision: u64,
    },
    /// To [`Action::Txn`].
    Txn(TxnReply),
    /// To a read: the keys found (at most one for a get), and the state's revision at the read.
    Read {
        /// The keys found.
        found: Vec<Seen>,
        /// The revision.
        revision: u64,
    },
    /// To [`Action::OpenSession`].
    Session {
        /// Its id.
        id: u64,
    },
    /// To [`Action::Acquire`]: the fencing token.
    Token {
        /// The token.
        token: u64,
    },
    /// To [`Action::Describe`].
    Queue {
        /// Tokens of the owners, oldest first.
        owners: Vec<u64>,
        /// Tokens of the waiters, oldest first.
        waiters: Vec<u64>,
        /// The state's revision.
        revision: u64,
    },
    /// To [`Action::Look`].
    Shown {
        /// The result, as lines of text.
        lines: Vec<String>,
        /// The state's revision.
        revision: u64,
    },
    /// Done, and nothing to tell.
    Done,
}

impl Answer {
    /// The revision that the call made.
    #[must_use]
    pub fn made(&self) -> Option<u64> {
        match self {
            Self::Wrote { revision } | Self::Named { revision, .. } => Some(*revision),
            Self::Txn(reply) => changes(reply).then_some(reply.revision),
            _ => None,
        }
    }

    /// The state's revision when the call was done.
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

/// A transaction changed something.
fn changes(reply: &TxnReply) -> bool {
    reply.results.iter().any(|result| match result {
        OpReply::Put { .. } => true,
        OpReply::Delete { deleted, .. } => *deleted > 0,
        OpReply::Range(_) => false,
        OpReply::Txn(inner) => changes(inner),
    })
}

/// The kind of a refusal by the rules.
pub const FORBIDDEN: &str = "forbidden";

/// How a call ended, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Done.
    Ok(Answer),
    /// Surely not done: the error's kind.
    Refused(String),
    /// The outcome is unknown: no answer came, or the answer was inconclusive. This includes calls
    /// that were dropped or ran until the world ended. The call may take effect at any time after
    /// its start.
    Unknown,
}

/// A call and its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The calling client.
    pub client: ClientId,
    /// Before it was sent.
    pub start: Time,
    /// After its answer was received, or given up.
    pub end: Time,
    /// The request.
    pub action: Action,
    /// The outcome.
    pub ended: Ended,
}

/// A moment at which a client looked whether it owned a lock, and found itself its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Belief {
    /// The client.
    pub client: ClientId,
    /// The lock or election.
    pub lock: String,
    /// How it is shared.
    pub mode: Mode,
    /// The token.
    pub token: u64,
    /// When.
    pub at: Time,
}

/// A renewal (or the opening) of a session that was acknowledged to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    /// The session.
    pub session: u64,
    /// Its TTL.
    pub ttl_ms: u64,
    /// When it was sent.
    pub sent: Time,
    /// When the client knew.
    pub acknowledged: Time,
}
