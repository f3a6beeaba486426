//! Limits of what the state takes. They are part of its definition: the same on every replica,
//! changed only by a [level](crate::levels). [`at`] has those that one changed; their constants are
//! what holds before.

use crate::levels::{LEVEL_DOORS, LEVEL_LARGE_TREE, LEVEL_NEWEST};

/// Bytes of a key. Keys are paths and names; long ones would make every index deep and every error
/// unreadable.
pub const KEY_BYTES_MAX: usize = 4096;
/// Bytes of a value. Configuration and pointers, not blobs: an entry must pass the log and the
/// network well within an election's time-out.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// Comparisons of a transaction, and operations of each of its lists: bounds the time of one
/// `apply`.
pub const TXN_OPS_MAX: usize = 128;
/// Comparisons and operations of a transaction with all that are in it, since each may have as many
/// again as [`TXN_OPS_MAX`].
pub const TXN_NESTED_MAX: usize = 4096;
/// How deep transactions stand in one another. Protobuf refuses to read messages that are nested a
/// hundred deep, and each takes two of those.
pub const TXN_DEPTH_MAX: usize = 16;
/// Keys that the comparisons of a transaction look at, where they are over ranges: bounds the time
/// of one `apply`.
pub const COMPARE_KEYS_MAX: usize = 10_000;
/// Keys that a transaction which writes puts in another order than that of keys: bounds the time of
/// one `apply`. The claims of one name are in the order of their creation, and have no such bound.
pub const SORT_KEYS_MAX: usize = 100_000;
/// Bytes of all keys and values of a request: two of the largest values and room for their keys.
pub const REQUEST_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX + 64 * 1024;
/// Entries that one range read returns. More come page by page.
pub const RANGE_ENTRIES_MAX: usize = 10_000;
/// Bytes of keys and values that one range read, or one about a key's history, returns: under
/// gRPC's customary 4 MiB a message.
pub const RANGE_BYTES_MAX: usize = 3 << 20;
/// Keys that one deletion may cover: bounds the time of one `apply` and the size of one watch event
/// batch. With ten times as many, one `apply` would take longer than a heartbeat.
pub const DELETE_KEYS_MAX: usize = 10_000;
/// Versions in one answer about a key's history.
pub const HISTORY_VERSIONS_MAX: usize = 1000;
/// Bytes of the name of a lock or an election: leaves room in a key for session and suffix.
pub const NAME_BYTES_MAX: usize = 1024;
/// Bytes of a claim's suffix.
pub const SUFFIX_BYTES_MAX: usize = 64;
/// Bytes of a claim's value: an address or a short document; every observer gets it.
pub const CLAIM_VALUE_BYTES_MAX: usize = 64 * 1024;
/// Permits of a semaphore.
pub const PERMITS_MAX: u32 = 1 << 20;
/// Names whose permits are set, at a time: they stay when nobody claims them.
pub const PERMITS_SET_MAX: usize = 100_000;
/// Shortest TTL: below it a single election would cost sessions their lease.
pub const TTL_MS_MIN: u64 = 500;
/// Longest TTL, a day: what outlives it is no proof of being alive.
pub const TTL_MS_MAX: u64 = 86_400_000;
/// Bytes of a session's description.
pub const OWNER_BYTES_MAX: usize = 256;
/// Bytes of the name of whoever asks: a certificate's subject, a token's, or a user.
pub const PRINCIPAL_BYTES_MAX: usize = 256;
/// Bytes of the hash of a password, with its salt and parameters.
pub const PASSWORD_HASH_BYTES_MAX: usize = 256;
/// Users at a time.
pub const USERS_MAX: usize = 100_000;
/// Roles at a time.
pub const ROLES_MAX: usize = 10_000;
/// Roles of one user: each of its requests looks at the rules of all.
pub const USER_ROLES_MAX: usize = 64;
/// Rules of one role.
pub const RULES_PER_ROLE_MAX: usize = 1000;
/// Sessions at a time: about 1 GiB of state with a few keys each.
pub const SESSIONS_MAX: usize = 1_000_000;
/// Highest revision that can be asked for: as many are left for changes after it.
pub const REVISION_ADVANCE_MAX: u64 = 1 << 62;
/// Sessions in one renewal.
pub const RENEWALS_MAX: usize = 100_000;
/// Keys and claims bound to one session: bounds the time of the `apply` that ends it.
pub const SESSION_KEYS_MAX: usize = 10_000;
/// Sessions that one entry may expire, so that a storm of expiries never stalls the log.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 256;
/// Replies that a session's retry table keeps.
pub const RETRY_REPLIES_MAX: usize = 64;
/// Bytes of the replies that a session's retry table keeps: room for one value of the largest size,
/// so that a retry of a put or of a deletion finds its answer, and for as many small ones as there
/// can be. Without a bound one session could hold a hundred times as much in every member's memory.
/// What is over it is given up, oldest first, and remembered as done:
/// [`crate::Refusal::ReplyNotKept`].
pub const RETRY_BYTES_MAX: usize = VALUE_BYTES_MAX + 512 * 1024;
/// Replies up to this are never given up: all of them together are less than what
/// [`RETRY_BYTES_MAX`] has beside the value.
pub const RETRY_REPLY_BYTES_SMALL: usize = 4 * 1024;
/// Bytes of a node's path: its key has two more.
pub const PATH_BYTES_MAX: usize = KEY_BYTES_MAX - 2;
/// Operations of one command on the tree: bounds the time of one `apply`.
pub const TREE_OPS_MAX: usize = 10_000;
/// Entries of a node's ACL. Each operation compares them with the caller's identities.
pub const ACL_ENTRIES_MAX: usize = 256;
/// Bytes of an id in an ACL, from level 4 on: enough for a certificate's whole subject.
pub const ACL_ID_BYTES_MAX: usize = 1024;
/// Bytes of a key that names a node or bounds a range of nodes, from level 4 on. Dubbo lists all
/// methods of a service in one node's name.
const NODE_KEY_BYTES_MAX: usize = 64 << 10;
/// From level 4 on, a key that expires or ends with an attached session counts once more against
/// [`DELETE_KEYS_MAX`] for every so many bytes: long keys take longer to delete.
pub const DELETE_KEY_BYTES: usize = 512;
/// Identities of one caller of the tree.
pub const IDENTITIES_MAX: usize = 32;
/// How long a container outlives its last child. ZooKeeper looks for empty ones once a minute.
pub const CONTAINER_END_MS: u64 = 60_000;
/// Bytes of the reason for a forced release: a few sentences.
pub const REASON_BYTES_MAX: usize = 1024;

/// The limits that levels changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelLimits {
    /// See [`VALUE_BYTES_MAX`].
    pub value_bytes_max: usize,
    /// See [`TTL_MS_MAX`].
    pub ttl_ms_max: u64,
    /// See [`RETRY_BYTES_MAX`]: a value, and half a mebibyte.
    pub retry_bytes_max: usize,
    /// See [`PATH_BYTES_MAX`].
    pub path_bytes_max: usize,
    /// Bytes of a node's data. With its key, it fits into the answer to a range read.
    pub node_data_bytes_max: usize,
    /// See [`TREE_OPS_MAX`].
    pub tree_ops_max: usize,
    /// Bytes of one command on the tree.
    pub tree_bytes_max: usize,
    /// Bytes of the stored ACLs that one command's operations check or delete, each time anew:
    /// bounds the time of one `apply`.
    pub tree_acl_bytes_max: usize,
    /// See [`ACL_ID_BYTES_MAX`].
    pub acl_id_bytes_max: usize,
    /// Ephemeral nodes of an attached session. More than [`DELETE_KEYS_MAX`] end in parts.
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
    if level >= LEVEL_DOORS {
        // What etcd takes.
        limits.value_bytes_max = 3 << 19;
        limits.ttl_ms_max = 9_000_000_000_000;
        limits.retry_bytes_max = limits.value_bytes_max + 512 * 1024;
        limits.node_data_bytes_max = limits.value_bytes_max;
    }
    if level >= LEVEL_LARGE_TREE {
        // A key has two bytes more than its path, and the start of the next page another one.
        limits.path_bytes_max = NODE_KEY_BYTES_MAX - 3;
        limits.node_data_bytes_max = RANGE_BYTES_MAX - 2 * NODE_KEY_BYTES_MAX;
        // More than fit into ZooKeeper's default request of 1 MiB.
        limits.tree_ops_max = 1 << 16;
        limits.tree_bytes_max = (4 << 20) + 64 * 1024;
        limits.tree_acl_bytes_max = 32 << 20;
        limits.acl_id_bytes_max = ACL_ID_BYTES_MAX;
        limits.ephemerals_max = 250_000;
    }
    limits
}

/// Returns how long this key may be where a request reads, compares or deletes it. Only nodes have
/// keys above [`KEY_BYTES_MAX`].
pub fn key_bytes_max(key: &[u8]) -> usize {
    key_bytes_max_at(key, LEVEL_NEWEST)
}

pub(crate) fn key_bytes_max_at(key: &[u8], level: u32) -> usize {
    if level >= LEVEL_LARGE_TREE && key.starts_with(b"zk/") { NODE_KEY_BYTES_MAX } else { KEY_BYTES_MAX }
}
