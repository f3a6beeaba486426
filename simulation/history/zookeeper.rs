//! The messages that ZooKeeper clients sent and received.

use std::fmt;

use super::{ClientId, Server, Time};

/// A connection that a server has accepted for a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    /// The client's machine.
    pub client: ClientId,
    pub server: Server,
    pub session: u64,
    pub timeout_ms: u64,
    /// The time at which the client sent its handshake.
    pub greeted: Time,
    /// The newest zxid that the client had seen before this connection, even in an earlier session.
    pub last_zxid: u64,
    /// The messages with their times, in the order in which the client sent or read them.
    pub messages: Vec<(Time, Message)>,
    /// The time at which the client sent each ping.
    pub pings: Vec<Time>,
    /// The time at which the client read the answer to each ping.
    pub pongs: Vec<Time>,
    /// The zxid in each of those answers.
    pub pong_zxids: Vec<u64>,
}

/// A message, or the conclusion that the client drew from a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The client sent a request. Its xid is unique on the connection.
    Request { xid: i32, request: Request },
    /// The client read a reply.
    Reply { xid: i32, zxid: u64, answer: Answer },
    /// The client read an event of a watch.
    Event(EventKind, String),
    /// The client owns the lock, since its node was first among the lock's children when the client
    /// listed them at `zxid`.
    Owns { path: String, czxid: u64, zxid: u64 },
}

/// A request. All strings in a request are paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A single change, or a `multi` request with several changes.
    Write(Vec<Change>),
    /// A read, which may set a one-shot watch.
    Read { kind: ReadKind, path: String, watch: bool },
    /// A `sync` request, which makes the server catch up with the leader.
    Sync,
    /// Sets a persistent or recursive watch.
    AddWatch(WatchKind, String),
    /// Restores the watches of an earlier connection. `zxid` is the newest zxid that the client has
    /// seen.
    SetWatches { zxid: u64, watches: Vec<(WatchKind, String)> },
    /// The request that this number draws from the rest of the protocol, on nodes of its own. The
    /// checkers know its place in the pipeline, but not its result.
    Other(u64),
    /// Ends the session.
    Close,
}

/// A change to one node. No two changes write the same data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates a node. With `is_queued`, the node is ephemeral and sequential.
    Create { path: String, data: String, is_queued: bool },
    /// Sets a node's data, regardless of its version.
    Set { path: String, data: String },
    /// Deletes a node, regardless of its version.
    Delete { path: String },
}

/// The requests `exists`, `getData` and `getChildren`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    Exists,
    Data,
    Children,
}

/// The kinds of watches, as `setWatches` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WatchKind {
    Data,
    Exists,
    Children,
    Persistent,
    Recursive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    Deleted,
    Created,
    Changed,
    Children,
}

/// The contents of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The request succeeded.
    Done,
    /// A node, with its data if the request asked for the data.
    Node { data: Option<String>, stat: Stat },
    /// The sorted names of a node's children.
    Children(Vec<String>),
    /// The node or its parent doesn't exist.
    Missing,
    /// The node exists already.
    Exists,
    /// Any other error, by its code.
    Failed(i32),
}

/// A node's counters and times, under ZooKeeper's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// The revision that created the node.
    pub czxid: u64,
    /// The revision that last wrote the node's data.
    pub mzxid: u64,
    /// The revision that last created or deleted a child, or `czxid` if the node never had a child.
    pub pzxid: u64,
    /// The leader's wall clock at `czxid`, in milliseconds.
    pub ctime: u64,
    /// The leader's wall clock at `mzxid`, in milliseconds.
    pub mtime: u64,
    /// The number of times that the node's data was set.
    pub version: u64,
    /// The number of times that a child was created or deleted.
    pub cversion: u64,
    /// The number of times that the node's ACL was set.
    pub aversion: u64,
    /// The session of an ephemeral node, otherwise 0.
    pub owner: u64,
    /// The length of the node's data, in bytes.
    pub data_length: u64,
    pub children: u64,
}

/// Returns the path of a node's parent. The root's path is the empty string.
#[must_use]
pub fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

impl Request {
    /// Returns the changes that a write request makes. Empty for other requests.
    #[must_use]
    pub fn changes(&self) -> &[Change] {
        if let Self::Write(changes) = self { changes } else { &[] }
    }

    /// Returns the watch that this request has set, given its answer. Only reads and `addWatch` can
    /// set a watch.
    #[must_use]
    pub fn watch(&self, answer: &Answer) -> Option<(WatchKind, &str)> {
        match (self, answer) {
            (Self::AddWatch(kind, path), Answer::Done) => Some((*kind, path)),
            (Self::Read { watch: false, .. }, _) => None,
            (Self::Read { path, .. }, Answer::Node { .. }) => Some((WatchKind::Data, path)),
            (Self::Read { path, .. }, Answer::Children(_)) => Some((WatchKind::Children, path)),
            (Self::Read { kind: ReadKind::Exists, path, .. }, Answer::Missing) => Some((WatchKind::Exists, path)),
            _ => None,
        }
    }
}

impl Change {
    /// The node's path, without a sequence number.
    #[must_use]
    pub fn path(&self) -> &str {
        let (Self::Create { path, .. } | Self::Set { path, .. } | Self::Delete { path }) = self;
        path
    }

    /// Returns the data that the change writes, if any.
    #[must_use]
    pub fn data(&self) -> Option<&str> {
        match self {
            Self::Create { data, .. } | Self::Set { data, .. } => Some(data),
            Self::Delete { .. } => None,
        }
    }
}

impl WatchKind {
    /// Returns true if the watch stays active after it has delivered an event.
    #[must_use]
    pub fn persists(self) -> bool {
        matches!(self, Self::Persistent | Self::Recursive)
    }

    /// Returns true if a watch on the path `watched` gets this event.
    #[must_use]
    pub fn gets(self, watched: &str, event: EventKind, path: &str) -> bool {
        let Some(rest) = path.strip_prefix(watched) else { return false };
        match self {
            Self::Data | Self::Exists => rest.is_empty() && event != EventKind::Children,
            Self::Children => rest.is_empty() && matches!(event, EventKind::Children | EventKind::Deleted),
            Self::Persistent => rest.is_empty(),
            Self::Recursive => (rest.is_empty() || rest.starts_with('/')) && event != EventKind::Children,
        }
    }
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {} at server {}", self.session, self.server)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request { xid, request } => write!(f, "#{xid} {request:?}"),
            Self::Reply { xid, zxid, answer } => write!(f, "#{xid} → at {zxid} {answer:?}"),
            Self::Event(kind, path) => write!(f, "event {kind:?} {path}"),
            Self::Owns { path, czxid, .. } => write!(f, "owns the lock with {path}, czxid {czxid}"),
        }
    }
}
