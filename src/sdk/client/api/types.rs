//! The results of calls: plain structs, separate from the wire types.

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;

use crate::call::{Revision, SessionId, Token};

/// One version of one key.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value. Empty if the read asked for keys only.
    pub value: Bytes,
    /// The revision in which the key was last created. For a claim, this is its fencing token.
    pub create_revision: Revision,
    /// The revision of this version.
    pub mod_revision: Revision,
    /// 1 for the version that created the key, then one more with each change.
    pub version: u64,
    /// The session that the key is bound to. The key is deleted when the session ends.
    pub session: Option<SessionId>,
    /// The leader's wall clock at this version, milliseconds since 1970. For display only.
    pub modified_wall_ms: u64,
    /// The key is a claim of a lock or an election.
    pub claim: bool,
}

/// A version of a key in its history.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct KeyVersion {
    /// The version. For a deletion, only `key` and `mod_revision` are meaningful.
    pub kv: KeyValue,
    /// The key was deleted in `kv.mod_revision`.
    pub deleted: bool,
    /// `None` if the version was written below feature level 6, or comes from a backup.
    pub author: Option<Author>,
}

/// The client that wrote a version, or the reason why the cluster did.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Author {
    /// `client`, `session_expiry`, `key_expiry` (the key's own time ran out), or `cleanup` (of an
    /// abandoned claim, or of the last keys of a closed session).
    pub cause: String,
    /// The client's user; `None` if anonymous.
    pub user: Option<String>,
    /// The address from which the client connected, which may be a proxy's.
    pub address: Option<IpAddr>,
    /// The client had a member's machine token.
    pub machine_token: bool,
}

/// How a claim shares its name with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum LockMode {
    /// One owner at a time.
    #[default]
    Exclusive,
    /// Any number of shared owners at a time. A shared claim never overtakes a waiting exclusive
    /// claim.
    Shared,
    /// Up to this many owners at a time, 1 to 1048576. All claims of one name must give the same
    /// number, unless [`set_permits`](crate::Locks::set_permits) has overridden the number for that
    /// name.
    Semaphore(u32),
}

/// A claim in the queue of a lock or of an election.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Claim {
    /// Name of the lock or the election.
    pub name: Bytes,
    /// The key that carries the claim.
    pub key: Bytes,
    /// The session that the claim is bound to.
    pub session: SessionId,
    /// Distinguishes several claims of one session on the same name. Empty if the session has only
    /// one such claim.
    pub suffix: Bytes,
    /// The fencing token.
    pub token: Token,
    /// How the claim shares its name with others.
    pub mode: LockMode,
    /// True if the claim owns the lock; false while it waits.
    pub owner: bool,
    /// In an election, the value that the candidate has published. For a lock, a note from the
    /// client, for display.
    pub value: Bytes,
    /// A description of the client that opened the session, for display.
    pub session_owner: String,
    /// The leader's wall clock when the claim was made, milliseconds since 1970. For display only.
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim became an owner; 0 while it waits. For display only.
    pub granted_wall_ms: u64,
    /// Revision of the claim's last change.
    pub mod_revision: Revision,
}

impl Claim {
    /// The candidate's [priority](crate::LatchBuilder::priority), if it has one.
    pub fn priority(&self) -> Option<u16> {
        ringfence_proto::claims::priority_of(&self.suffix)
    }
}

/// A lock's owners and waiters.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct LockDescription {
    /// The revision at which the lock was read.
    pub revision: Revision,
    /// The owners, oldest first, up to the requested limit; empty if the lock is free.
    pub owners: Vec<Claim>,
    /// The total number of owners.
    pub owning: u64,
    /// The waiters in the order in which they will be granted, up to the requested limit.
    pub waiters: Vec<Claim>,
    /// The total number of waiters.
    pub waiting: u64,
    /// The number of permits that was [set](crate::Locks::set_permits) for the name.
    pub permits: Option<u32>,
}

/// One name in the list of locks.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct LockSummary {
    /// The name.
    pub name: Bytes,
    /// The oldest owner.
    pub owner: Claim,
    /// The number of owners.
    pub owners: u64,
    /// The number of waiters.
    pub waiting: u64,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Page<T> {
    /// The page's items, in order.
    pub items: Vec<T>,
    /// Whether more items follow. To get them, ask again, starting after this page's last item.
    pub more: bool,
}

/// The result of checking whether a token currently owns a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Validation {
    /// The token owns the lock now.
    pub owner: bool,
    /// The highest token among the owners, 0 if there are none.
    pub current_token: Token,
}

/// The state of an election at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct LeaderView {
    /// The revision at which the election was read.
    pub revision: Revision,
    /// The leader's claim, or `None` if there is no leader now.
    pub leader: Option<Claim>,
    /// Candidates that wait behind the leader.
    pub waiting: u64,
}

/// A session as the cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SessionInfo {
    /// The session's id.
    pub id: SessionId,
    /// A description of the client that opened it, for display.
    pub owner: String,
    /// The session's TTL.
    pub ttl: Duration,
    /// The time until the session expires, by the cluster's clock. That clock stops while there is
    /// no leader.
    pub remaining: Duration,
    /// The leader's wall clock when the session was opened, in milliseconds since 1970. For display
    /// only.
    pub opened_wall_ms: u64,
    /// The number of keys bound to the session, including claims.
    pub keys: u64,
}

/// A session and its keys.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SessionDescription {
    /// The session.
    pub session: SessionInfo,
    /// The keys bound to the session, including claims, in order; at most 1000.
    pub keys: Vec<Bytes>,
}

/// Answer to a range read.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RangeResult {
    /// The revision of the state that was read.
    pub revision: Revision,
    /// The entries.
    pub kvs: Vec<KeyValue>,
    /// Whether the range has more keys. To get them, ask again, starting after the last key in
    /// `kvs`.
    pub more: bool,
    /// The number of keys in the whole range, regardless of the limit.
    pub count: u64,
}

/// Answer to a put.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct PutResult {
    /// The revision that the put made.
    pub revision: Revision,
    /// The key that was written. With `sequential`, it includes the appended counter.
    pub key: Bytes,
    /// The previous version, if it was requested and the key existed.
    pub prev: Option<KeyValue>,
}

/// Answer to a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DeleteResult {
    /// The revision after the deletion. A deletion of no keys creates no revision.
    pub revision: Revision,
    /// How many keys were deleted.
    pub deleted: u64,
    /// The deleted entries, if requested.
    pub prev: Vec<KeyValue>,
}

/// Answer to a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct TxnResult {
    /// The revision after the transaction.
    pub revision: Revision,
    /// True if all comparisons held and `then` ran; false if `otherwise` ran.
    pub succeeded: bool,
    /// One result for each operation that ran, in order.
    pub results: Vec<OpResult>,
}

/// Answer to one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpResult {
    /// The result of a put.
    Put(PutResult),
    /// The result of a deletion.
    Delete(DeleteResult),
    /// The result of a range read.
    Range(RangeResult),
    /// The result of a nested transaction.
    Txn(TxnResult),
}

/// Versions of one key.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct History {
    /// The revision at which the history was read.
    pub revision: Revision,
    /// The versions, newest first.
    pub versions: Vec<KeyVersion>,
    /// Whether the limit left out older versions.
    pub more: bool,
    /// Versions below this revision were compacted away.
    pub compacted: Revision,
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Put or deletion.
    pub kind: EventKind,
    /// The key's new version. For a deletion, only `key` and `mod_revision` are meaningful:
    /// `mod_revision` is the revision of the deletion.
    pub kv: KeyValue,
    /// The previous version, if it was requested and hasn't been compacted.
    pub prev: Option<KeyValue>,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

/// An item that a watcher delivers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchItem {
    /// A part of the current state.
    Snapshot {
        /// Whether this is the first part. If so, discard all earlier items: a snapshot starts over
        /// if the connection breaks before the last part.
        first: bool,
        /// Whether this is the last part.
        complete: bool,
        /// The snapshot's revision, which is the same in all its parts. Events start at the next
        /// revision.
        revision: Revision,
        /// The entries of this part, in key order.
        kvs: Vec<KeyValue>,
    },
    /// All events of one or several whole revisions, oldest first.
    Events(Vec<Event>),
    /// The watcher has delivered all events up to this revision.
    Progress(Revision),
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Member {
    /// The member's node id.
    pub id: u64,
    /// The `host:port` that clients connect to.
    pub client_address: String,
    /// The `host:port` that other members connect to.
    pub peer_address: String,
    /// True for a voter, false for a learner.
    pub voter: bool,
}

/// The cluster's members.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Members {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The member that answered.
    pub answered_by: u64,
    /// The leader's node id, if one is known.
    pub leader: Option<u64>,
    /// All members.
    pub members: Vec<Member>,
}

/// The cluster's status, as one member sees it.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The cluster's name. Empty if a member of version 0.9 has answered.
    pub cluster_name: String,
    /// The cluster's id.
    pub cluster_id: u64,
    /// The member that answered.
    pub answered_by: u64,
    /// The leader's node id, if one is known.
    pub leader: Option<u64>,
    /// The raft term.
    pub term: u64,
    /// The revision of the member that answered.
    pub revision: Revision,
    /// The status that each member reports.
    pub members: Vec<MemberStatus>,
    /// Instructions for rescuing the cluster. Set only if a majority of the voters have lost their
    /// data, because the cluster can't recover from that by itself.
    pub rescue: Option<String>,
}

/// The status that one member reports.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member's id, addresses and role.
    pub member: Member,
    /// Whether the member answered. If not, `error` says why and the other fields are empty.
    pub reachable: bool,
    /// Why the member didn't answer.
    pub error: String,
    /// The leader that the member follows; the member's own id if it is the leader.
    pub leader: Option<u64>,
    /// The member's Raft term.
    pub term: u64,
    /// The index of the last log entry on the member's disk.
    pub last_log_index: u64,
    /// The index of the last entry that the member knows to be committed.
    pub committed_index: u64,
    /// The index of the last entry that the member has applied.
    pub applied_index: u64,
    /// The index of the last entry that the member has purged from its log.
    pub purged_index: u64,
    /// The index of the last entry that the member's newest snapshot covers.
    pub snapshot_index: u64,
    /// The revision of the member's state.
    pub revision: Revision,
    /// History is compacted up to this revision.
    pub compacted_revision: Revision,
    /// The number of keys, including claims.
    pub keys: u64,
    /// The number of sessions.
    pub sessions: u64,
    /// The number of locks and elections that have claims.
    pub queues: u64,
    /// The size of all keys and values in bytes, including old versions.
    pub state_bytes: u64,
    /// Approximate memory in bytes that the history uses, which is all changes after the compacted
    /// revision.
    pub history_bytes: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Free bytes on the disk that holds the member's data.
    pub disk_free_bytes: u64,
    /// Whether free disk space is below the configured reserve. If so, the member accepts no writes
    /// and doesn't lead until space is freed.
    pub disk_full: bool,
    /// The member's disk is stalled, or recently was. The member doesn't stand for election, and
    /// doesn't lead during the stall.
    pub disk_stalled: bool,
    /// A sentence that says why the member doesn't take part in the cluster yet. Either the cluster
    /// hasn't been founded, or the member lost its disk and must first receive all data.
    pub waits_for: Option<String>,
    /// The server's version.
    pub version: String,
    /// The commit that the member was built from, if it reports one.
    pub commit: Option<String>,
    /// Time since the member started.
    pub uptime: Duration,
    /// The running hash of the member's state at `applied_index`.
    pub state_hash: u64,
    /// The newest feature level that this member understands.
    pub level: u32,
    /// The cluster's feature level, according to this member's applied state.
    pub cluster_level: u32,
    /// Whether the member has applied everything that was committed before it started. Always true
    /// for older releases, which don't report it.
    pub caught_up: bool,
    /// Approximate memory in bytes that keys, claims and sessions use.
    pub state_memory_bytes: u64,
    /// This member's limit for `state_memory_bytes`; 0 if it reports none.
    pub state_bytes_limit: u64,
    /// The lowest `state_bytes_limit` of all members; 0 if none is known. Once the state exceeds
    /// this size, the cluster refuses new keys.
    pub state_bytes_max: u64,
    /// The id of the member whose limit determines `state_bytes_max`.
    pub state_bytes_max_of: Option<u64>,
    /// The callers that this member refused in the last minute for exceeding a per-caller limit.
    /// Each entry names the caller and the limit.
    pub bounded: Vec<String>,
    /// When the certificate of the member's client port expires, milliseconds since 1970; `None`
    /// without TLS.
    pub client_certificate_ends_wall_ms: Option<u64>,
    /// When the certificate of the member's peer port expires, milliseconds since 1970; `None`
    /// without TLS.
    pub peer_certificate_ends_wall_ms: Option<u64>,
    /// The faults that the member has detected, and that need an operator's attention.
    pub alarms: Vec<Alarm>,
    /// Whether the cluster has removed this member.
    pub removed: bool,
    /// The node ids of the peers that this member keeps failing to reach.
    pub unreached: Vec<u64>,
    /// The member's last measurements of its links to the peers that answer.
    pub links: Vec<PeerLink>,
    /// The moving average of the log's syncs, if it is known.
    pub sync_time: Option<Duration>,
    /// Why the member isn't ready. `None` if it is ready.
    pub not_ready: Option<String>,
}

/// The link from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct PeerLink {
    /// The other member's node id.
    pub to: u64,
    /// The time for a small message and its answer.
    pub round_trip: Duration,
    /// Whether large messages keep failing while small ones pass, as with a wrong MTU.
    pub drops_large: bool,
}

/// A fault that an operator must look at.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Alarm {
    /// `quarantined`, `differs`, `other_instance`, `unsafe_founding`, `log_reverted`, `damaged`,
    /// `repaired` or `nothing_commits`. Later servers may add more.
    pub kind: String,
    /// Describes the fault and how to fix it.
    pub message: String,
    /// When the alarm was raised, in milliseconds since 1970.
    pub since_wall_ms: u64,
}
