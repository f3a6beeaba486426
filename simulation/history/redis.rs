//! The commands, beliefs and messages of Redis clients, and the log's changes of their keys.

use std::collections::BTreeMap;

use super::{ClientId, Server, Time};

/// The prefix of the keys whose changes the history records, as a Redis client names them.
pub const PREFIX: &str = "sim:";
/// The channel of all messages. Each message is unique, and is enclosed in square brackets.
pub const CHANNEL: &str = "news";
/// For a lock that uses `TIME`, how much longer its key lives than its holder's deadline.
pub const KEY_OUTLASTS_MS: u64 = 1_000;

/// Everything that concerns Redis in one world.
#[derive(Clone, Debug, Default)]
pub struct Redis {
    /// The clients' calls, in order of their starts.
    pub calls: Vec<Call>,
    /// The states of the keys, in order of the log.
    pub states: Vec<KeyState>,
    /// The moments at which holders believed that they had a lock, in order of time.
    pub beliefs: Vec<Belief>,
    /// The subscriptions, in order of their starts.
    pub subscriptions: Vec<Subscription>,
}

/// A command, script or transaction on one key. A `holder` is unique to one attempt to take a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Get,
    Delete,
    Pttl,
    Pexpire {
        ttl_ms: u64,
    },
    /// `SET … PX`, with or without `NX`.
    Set {
        holder: String,
        ttl_ms: u64,
        only_if_absent: bool,
    },
    /// `RINGFENCE.TOKEN`.
    Token {
        holder: String,
    },
    /// Adds to the key's remaining time, as redis-py's `extend` does. Returns the remaining time
    /// from before.
    Extend {
        extra_ms: u64,
    },
    /// Sets the TTL of a string that has the holder's value.
    Renew {
        holder: String,
        ttl_ms: u64,
    },
    /// Deletes a string that has the holder's value.
    Release {
        holder: String,
    },
    /// Takes or reenters a hash lock, as Redisson does. Returns nil on success, or else the
    /// remaining time of the other holder.
    Enter {
        holder: String,
        ttl_ms: u64,
    },
    /// Decrements the holder's count in a hash lock. The last decrement deletes the lock, publishes
    /// the holder's name, and returns 1.
    Leave {
        holder: String,
        ttl_ms: u64,
    },
    /// Takes or renews a lock whose deadline is a score from `TIME`, as Symfony does. Returns the
    /// time that the script read, negated if another holder has the lock.
    TakeByTime {
        holder: String,
        ttl_ms: u64,
    },
    /// `ZREM`.
    RemoveMember {
        holder: String,
    },
    /// Publishes on [`CHANNEL`].
    Publish {
        message: String,
    },
    /// Runs a command in `MULTI` and `EXEC`, after a `WATCH` that lasted from `from` to `until`.
    Exec {
        from: Time,
        until: Time,
        command: Box<Command>,
    },
}

/// A server's reply. For a successful `EXEC`, this is the reply to the queued command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Nil,
    /// The null array, with which `EXEC` reports that a watched key has changed.
    Aborted,
    Number(i64),
    /// A simple or bulk string.
    Text(String),
    Error(String),
    Array(Vec<Reply>),
}

/// A call's outcome, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Replied(Reply),
    /// An error that guarantees that the command had no effect.
    Refused(String),
    /// No reply came. The command may take effect at any time after its start.
    Unknown,
}

/// A command with its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub client: ClientId,
    pub server: Server,
    pub start: Time,
    /// The time of the reply, or the start if none came.
    pub end: Time,
    pub key: String,
    pub command: Command,
    pub outcome: Outcome,
}

/// A key's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    /// The counters of a hash, or the scores of a sorted set.
    Numbers(BTreeMap<String, u64>),
}

/// A key as the state stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub value: Value,
    /// The key's expiry time by the state's clock; `u64::MAX` if it has none.
    pub end_ms: u64,
    /// The key's creation revision, which serves as its fencing token.
    pub token: u64,
}

/// A key's state from a log entry on. If an entry deletes a key and creates it again, two states
/// are recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub index: u64,
    pub key: String,
    pub stored: Option<Stored>,
}

/// A moment at which a holder found, by its own clock, that it still had its lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Belief {
    pub at: Time,
    pub key: String,
    pub holder: String,
}

/// One connection's subscription to [`CHANNEL`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub client: ClientId,
    pub server: Server,
    /// The time of the reply to `SUBSCRIBE`.
    pub from: Time,
    pub messages: Vec<(Time, String)>,
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { client, server, key, command, outcome, .. } = self;
        write!(f, "{client}: at server {server}: {key} {command:?} → {outcome:?}")
    }
}
