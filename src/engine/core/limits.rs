//! The state machine's limits. They must be the same on every replica, so only a new
//! [level](crate::levels) may change a limit. If a level has changed a limit, the constant here
//! holds the original value, and [`at`] returns the value for a given level.

use crate::levels::{LEVEL_ETCD, LEVEL_LARGE_TREE, LEVEL_NEWEST};

/// Maximum bytes of a key. Keys are paths and names. Very long keys would make the indexes deep and
/// error messages unreadable.
pub const KEY_BYTES_MAX: usize = 4096;
/// Maximum bytes of a value. Values are meant for configuration and references, not for blobs,
/// because a log entry must be replicated and synced well within an election timeout.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of comparisons in a transaction, and of operations in each branch. Bounds the
/// time of one `apply`.
pub const TXN_OPS_MAX: usize = 128;
/// Maximum total number of comparisons and operations in a transaction and all its nested
/// transactions. Each nested transaction may have up to [`TXN_OPS_MAX`] operations per branch.
pub const TXN_NESTED_MAX: usize = 4096;
/// Maximum total number of comparisons and operations in a *wide* transaction, from level 5 on. A
/// transaction is wide if it compares an expiry time, and has a list longer than [`TXN_OPS_MAX`].
/// Only Redis' protocol builds those. The limit lets one script renew 10 000 keys.
pub const TXN_WIDE_PARTS_MAX: usize = 1 << 15;
/// Maximum bytes of a wide transaction, which names each of its keys up to three times.
pub const TXN_WIDE_BYTES_MAX: usize = 4 << 20;
/// Maximum nesting depth of transactions. Protobuf refuses messages that are nested 100 deep, and
/// each nested transaction adds two layers of messages.
pub const TXN_DEPTH_MAX: usize = 16;
/// Maximum number of keys that a transaction's range comparisons visit. Bounds the time of one
/// `apply`.
pub const COMPARE_KEYS_MAX: usize = 10_000;
/// Maximum number of keys that a range read within a write transaction may sort by a field other
/// than the key. Bounds the time of one `apply`. Sorting a queue's claims by create revision is
/// exempt, because the queue is already in that order.
pub const SORT_KEYS_MAX: usize = 100_000;
/// Maximum bytes of all keys and values in a request: enough for two values of maximum size, plus
/// their keys.
pub const REQUEST_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX + 64 * 1024;
/// Maximum number of entries from one range read. Clients page through larger ranges.
pub const RANGE_ENTRIES_MAX: usize = 10_000;
/// Maximum bytes of keys and values that one range read or history read returns. This keeps the
/// answer under gRPC's customary message limit of 4 MiB.
pub const RANGE_BYTES_MAX: usize = 3 << 20;
/// Maximum bytes of a transaction's reply, from level 6 on: its puts' keys, and each returned entry
/// with [`REPLY_ENTRY_BYTES`]. This leaves a message of 4 MiB room for the operations' own fields.
pub const REPLY_BYTES_MAX: usize = 3840 << 10;
/// The bytes that an entry's revisions and other fields may take in an encoded reply.
pub const REPLY_ENTRY_BYTES: usize = 72;
/// Maximum number of keys in one deletion. Bounds the time of one `apply`, and the size of one
/// batch of watch events. With ten times as many keys, one `apply` would take longer than the
/// heartbeat interval.
pub const DELETE_KEYS_MAX: usize = 10_000;
/// Maximum number of versions from one read of a key's history.
pub const HISTORY_VERSIONS_MAX: usize = 1000;
/// Maximum bytes of a lock or election name. This leaves space in a claim's key for the session id
/// and the suffix.
pub const NAME_BYTES_MAX: usize = 1024;
/// Maximum bytes of a claim's suffix.
pub const SUFFIX_BYTES_MAX: usize = 64;
/// Maximum bytes of a claim's value. Every observer receives the value, so it should be no more
/// than an address or a short document.
pub const CLAIM_VALUE_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of permits of a semaphore.
pub const PERMITS_MAX: u32 = 1 << 20;
/// Maximum number of names with explicitly set permits. A limit is needed because such a setting
/// persists even when the name has no claims.
pub const PERMITS_SET_MAX: usize = 100_000;
/// Minimum session TTL. With a shorter TTL, a single leader election could make sessions expire.
pub const TTL_MS_MIN: u64 = 500;
/// Longest TTL, a day. A longer lease says nothing about whether its client is alive.
pub const TTL_MS_MAX: u64 = 86_400_000;
/// Maximum bytes of a session's description.
pub const OWNER_BYTES_MAX: usize = 256;
/// Maximum bytes of a caller's name: a certificate's or token's subject, or a user name.
pub const PRINCIPAL_BYTES_MAX: usize = 256;
/// Maximum bytes of a password hash, with its salt and parameters.
pub const PASSWORD_HASH_BYTES_MAX: usize = 256;
/// Maximum number of users.
pub const USERS_MAX: usize = 100_000;
/// Maximum number of roles.
pub const ROLES_MAX: usize = 10_000;
/// Maximum number of roles per user. Each request is checked against the rules of all the user's
/// roles.
pub const USER_ROLES_MAX: usize = 64;
/// Maximum number of rules per role.
pub const RULES_PER_ROLE_MAX: usize = 1000;
/// Maximum requests a second in a role's quota. No member serves more.
pub const QUOTA_RATE_MAX: usize = 1_000_000;
/// Maximum number of sessions. This many sessions, with a lock each, take about 1.5 GiB of memory.
pub const SESSIONS_MAX: usize = 1_000_000;
/// The highest revision that `AdvanceRevision` may request. It is half of the largest possible
/// revision, which leaves the other half of the range for later changes.
pub const REVISION_ADVANCE_MAX: u64 = 1 << 62;
/// Maximum number of sessions in one renewal.
pub const RENEWALS_MAX: usize = 100_000;
/// Maximum number of keys and claims per session. Bounds the time of the `apply` that ends the
/// session.
pub const SESSION_KEYS_MAX: usize = 10_000;
/// Maximum number of sessions that one entry expires, so that a storm of expiries never stalls the
/// log.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 256;
/// Maximum number of replies in a session's retry table.
pub const RETRY_REPLIES_MAX: usize = 64;
/// Maximum bytes of replies in a session's retry table. There is room for a full table of small
/// replies plus one value of maximum size, so that a retried put or delete always finds its reply.
/// Without a limit, one session could use a hundred times as much memory on every member. Above the
/// limit, replies are evicted, oldest first. A retry whose reply was evicted gets
/// [`crate::Refusal::ReplyNotKept`].
pub const RETRY_BYTES_MAX: usize = VALUE_BYTES_MAX + 512 * 1024;
/// Replies up to this size are never evicted for their own session: a full table of them fits in
/// [`RETRY_BYTES_MAX`] beside one large value.
pub const RETRY_REPLY_BYTES_SMALL: usize = 4 * 1024;
/// Maximum bytes of all sessions' kept replies together, from level 6 on. Above it, the sessions
/// with the most lose their oldest replies, down to [`RETRY_REPLY_BYTES_SMALL`] each. These bytes
/// don't count towards the state's memory limit, so kept replies never crowd out keys.
pub const KEPT_REPLIES_BYTES_MAX: usize = 16 << 20;
/// Maximum number of replies that one request evicts for that limit. It bounds the time of one
/// `apply`, and makes room for a reply of any size.
pub const EVICTIONS_PER_REQUEST_MAX: usize = 16_384;
/// Number of writes without a session whose replies the state keeps, from level 6 on. A retry
/// follows within seconds, and a thousand commands a second take eight to push its write out. The
/// retry is then refused. These replies are a fixed part of a member's memory.
pub const SINGLE_WRITES_MAX: usize = 8192;
/// Maximum bytes of such a reply: enough for a few puts. The retry of a write with a larger reply
/// gets [`crate::Refusal::ReplyNotKept`].
pub const SINGLE_WRITE_REPLY_BYTES_MAX: usize = 1024;
/// Maximum bytes of a node's path. The node's key is two bytes longer, because of the prefix `zk`.
pub const PATH_BYTES_MAX: usize = KEY_BYTES_MAX - 2;
/// Maximum number of operations in one tree command. Bounds the time of one `apply`.
pub const TREE_OPS_MAX: usize = 10_000;
/// Maximum number of entries in a node's ACL. Each operation compares the entries with the caller's
/// identities.
pub const ACL_ENTRIES_MAX: usize = 256;
/// Maximum bytes of an id in an ACL, from level 4 on: enough for a certificate's whole subject.
pub const ACL_ID_BYTES_MAX: usize = 1024;
/// Maximum bytes of a node's key, or of a bound in a range over nodes, from level 4 on. The limit
/// is this large because the Dubbo RPC framework lists all methods of a service in one node's name.
const NODE_KEY_BYTES_MAX: usize = 64 << 10;
/// From level 4 on, a long key counts as several keys towards [`DELETE_KEYS_MAX`], because it takes
/// longer to delete. A key counts as `1 + length / DELETE_KEY_BYTES` keys. This applies to keys
/// that expire, and to the keys that are deleted when an attached session ends.
pub const DELETE_KEY_BYTES: usize = 512;
/// Maximum number of identities that a caller may present in a tree command.
pub const IDENTITIES_MAX: usize = 32;
/// How long a container node remains after its last child is deleted. This matches ZooKeeper, which
/// deletes empty containers once a minute.
pub const CONTAINER_END_MS: u64 = 60_000;
/// Maximum bytes of the reason for a forced release: a few sentences.
pub const REASON_BYTES_MAX: usize = 1024;

/// The limits that depend on the feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelLimits {
    /// See [`VALUE_BYTES_MAX`].
    pub value_bytes_max: usize,
    /// See [`TTL_MS_MAX`].
    pub ttl_ms_max: u64,
    /// The maximum size of a value, plus 512 KiB; see [`RETRY_BYTES_MAX`].
    pub retry_bytes_max: usize,
    /// See [`PATH_BYTES_MAX`].
    pub path_bytes_max: usize,
    /// Maximum bytes of a node's data. The data and the node's key together fit in a range read's
    /// answer.
    pub node_data_bytes_max: usize,
    /// See [`TREE_OPS_MAX`].
    pub tree_ops_max: usize,
    /// Maximum bytes of one tree command.
    pub tree_bytes_max: usize,
    /// Maximum bytes of stored ACLs that one command may check or delete. An ACL counts again each
    /// time it is used. Bounds the time of one `apply`.
    pub tree_acl_bytes_max: usize,
    /// See [`ACL_ID_BYTES_MAX`].
    pub acl_id_bytes_max: usize,
    /// Maximum number of ephemeral nodes that an attached session may own. If a session ends with
    /// more than [`DELETE_KEYS_MAX`] nodes, their deletion is spread over several log entries.
    pub ephemerals_max: usize,
}

/// The limits at a level.
pub const fn at(level: u32) -> LevelLimits {
    let mut limits = LevelLimits {
        value_bytes_max: VALUE_BYTES_MAX,
        ttl_ms_max: TTL_MS_MAX,
        retry_bytes_max: RETRY_BYTES_MAX,
        path_bytes_max: PATH_BYTES_MAX,
        node_data_bytes_max: VALUE_BYTES_MAX,
        tree_ops_max: TREE_OPS_MAX,
        tree_bytes_max: REQUEST_BYTES_MAX,
        tree_acl_bytes_max: usize::MAX,
        acl_id_bytes_max: usize::MAX,
        ephemerals_max: SESSION_KEYS_MAX,
    };
    if level >= LEVEL_ETCD {
        // Match etcd's limits.
        limits.value_bytes_max = 3 << 19;
        limits.ttl_ms_max = 9_000_000_000_000;
        limits.retry_bytes_max = limits.value_bytes_max + 512 * 1024;
        limits.node_data_bytes_max = limits.value_bytes_max;
    }
    if level >= LEVEL_LARGE_TREE {
        // Reserve three bytes: two for the key's prefix `zk`, and one because the start key of the
        // next page is one byte longer than the last key.
        limits.path_bytes_max = NODE_KEY_BYTES_MAX - 3;
        limits.node_data_bytes_max = RANGE_BYTES_MAX - 2 * NODE_KEY_BYTES_MAX;
        // Allow more operations than fit into a ZooKeeper request, whose default size limit is 1
        // MiB.
        limits.tree_ops_max = 1 << 16;
        limits.tree_bytes_max = (4 << 20) + 64 * 1024;
        limits.tree_acl_bytes_max = 32 << 20;
        limits.acl_id_bytes_max = ACL_ID_BYTES_MAX;
        limits.ephemerals_max = 250_000;
    }
    limits
}

/// Returns the maximum length of this key in a read, comparison or deletion. Only nodes have keys
/// longer than [`KEY_BYTES_MAX`].
pub fn key_bytes_max(key: &[u8]) -> usize {
    key_bytes_max_at(key, LEVEL_NEWEST)
}

pub(crate) fn key_bytes_max_at(key: &[u8], level: u32) -> usize {
    if level >= LEVEL_LARGE_TREE && key.starts_with(b"zk/") { NODE_KEY_BYTES_MAX } else { KEY_BYTES_MAX }
}
