//! The commands, beliefs and messages of Redis clients, and the changes to Redis keys in the log.

use std::collections::BTreeMap;

use super::{ClientId, Server, Time};

/// The history records changes only to keys with this prefix. The prefix applies to key names as
/// Redis clients see them.
pub const PREFIX: &str = "sim:";
/// The channel on which all messages are published. Each message is unique, and is enclosed in
/// square brackets.
pub const CHANNEL: &str = "news";
/// The keys that only `INCR` writes; see [`Tally`].
pub const COUNTERS: [&str; 3] = ["tally:a", "tally:b", "tally:c"];
/// The key to which a script writes the sum of the counters, which it only reads.
pub const SUM: &str = "tally:sum";
/// For a lock that is based on `TIME`: how long the lock's key stays after the holder's deadline
/// has passed.
pub const KEY_OUTLASTS_MS: u64 = 1_000;

/// Everything that concerns Redis in one world.
#[derive(Clone, Debug, Default)]
pub struct Redis {
    /// The clients' calls, sorted by start time.
    pub calls: Vec<Call>,
    /// The states of the keys, in order of the log.
    pub states: Vec<KeyState>,
    /// The moments at which holders believed that they had a lock, in order of time.
    pub beliefs: Vec<Belief>,
    /// The subscriptions, sorted by start time.
    pub subscriptions: Vec<Subscription>,
    /// The scripts over several keys, in the order in which they were sent.
    pub tallies: Vec<Tally>,
}

/// A script that increments one of several counters and their total, and stores its own id. It
/// returns the new total, the sum of the counters, and the id of the script before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    pub client: ClientId,
    pub id: String,
    pub start: Time,
    /// The time of the reply, or the start if no reply came.
    pub end: Time,
    pub outcome: Outcome,
}

/// A command, script or transaction on one key. Each attempt to take a lock uses a new, unique
/// `holder` string.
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
    /// Increases the key's TTL, as redis-py's `extend` does. Returns the TTL that remained before
    /// the increase.
    Extend {
        extra_ms: u64,
    },
    /// Sets the key's TTL, but only if the key's value equals `holder`.
    Renew {
        holder: String,
        ttl_ms: u64,
    },
    /// Deletes the key, but only if its value equals `holder`.
    Release {
        holder: String,
    },
    /// Takes or reenters a lock that is stored as a hash, as Redisson does. Returns nil on success.
    /// If another holder has the lock, returns the lock's remaining TTL.
    Enter {
        holder: String,
        ttl_ms: u64,
    },
    /// Decrements the holder's count in a lock that is stored as a hash. The last decrement deletes
    /// the lock, publishes the holder's name, and returns 1.
    Leave {
        holder: String,
        ttl_ms: u64,
    },
    /// Takes or renews a lock as Symfony does: a script computes the deadline from `TIME`, and
    /// stores it as a score in a sorted set. Returns the time that the script read, negated if
    /// another holder has the lock.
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
    /// The time of the reply, or the call's start time if no reply came.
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

/// The state in which a log entry left a key. If an entry deletes a key and creates it again, two
/// states are recorded.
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
