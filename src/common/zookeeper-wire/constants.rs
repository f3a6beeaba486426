//! The numeric constants of ZooKeeper's protocol.

/// Operation codes.
pub mod op {
    pub const CLOSE_SESSION: i32 = -11;
    pub const ERROR: i32 = -1;
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const GET_ALL_CHILDREN_NUMBER: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
}

/// Error codes.
pub mod code {
    pub const OK: i32 = 0;
    pub const SYSTEM: i32 = -1;
    pub const ROLLED_BACK: i32 = -2;
    pub const MARSHALLING: i32 = -5;
    pub const UNIMPLEMENTED: i32 = -6;
    pub const BAD_ARGUMENTS: i32 = -8;
    pub const NO_NODE: i32 = -101;
    pub const NO_AUTH: i32 = -102;
    pub const BAD_VERSION: i32 = -103;
    pub const EPHEMERAL_PARENT: i32 = -108;
    pub const NODE_EXISTS: i32 = -110;
    pub const NOT_EMPTY: i32 = -111;
    pub const SESSION_EXPIRED: i32 = -112;
    pub const INVALID_ACL: i32 = -114;
    pub const AUTH_FAILED: i32 = -115;
    pub const SESSION_MOVED: i32 = -118;
    pub const READ_ONLY: i32 = -119;
    pub const NO_WATCHER: i32 = -121;
    pub const QUOTA_EXCEEDED: i32 = -125;

    /// Describes a code in a few words.
    pub fn describe(code: i32) -> &'static str {
        match code {
            OK => "ok",
            SYSTEM => "system error",
            ROLLED_BACK => "an earlier operation failed",
            MARSHALLING => "malformed request",
            UNIMPLEMENTED => "operation not supported",
            BAD_ARGUMENTS => "invalid arguments",
            NO_NODE => "node does not exist",
            NO_AUTH => "permission denied",
            BAD_VERSION => "version does not match",
            EPHEMERAL_PARENT => "ephemeral nodes have no children",
            NODE_EXISTS => "node exists",
            NOT_EMPTY => "node has children",
            SESSION_EXPIRED => "session expired",
            INVALID_ACL => "invalid ACL",
            AUTH_FAILED => "authentication failed",
            SESSION_MOVED => "session moved",
            READ_ONLY => "server is read-only",
            NO_WATCHER => "no such watch",
            QUOTA_EXCEEDED => "quota exceeded",
            _ => "unknown error",
        }
    }
}

/// Reserved request ids (xids).
pub mod xid {
    pub const EVENT: i32 = -1;
    pub const PING: i32 = -2;
    pub const AUTH: i32 = -4;
    pub const SET_WATCHES: i32 = -8;
}

/// Kinds of events.
pub mod event {
    pub const CREATED: i32 = 1;
    pub const DELETED: i32 = 2;
    pub const DATA: i32 = 3;
    pub const CHILDREN: i32 = 4;
}

/// The kinds of node that a `create` request can ask for. Despite the name, these are plain values,
/// not bit flags.
pub mod flags {
    pub const PERSISTENT: i32 = 0;
    pub const EPHEMERAL: i32 = 1;
    pub const SEQUENTIAL: i32 = 2;
    pub const EPHEMERAL_SEQUENTIAL: i32 = 3;
    pub const CONTAINER: i32 = 4;
    pub const TTL: i32 = 5;
    pub const TTL_SEQUENTIAL: i32 = 6;
}

/// Permission bits of an ACL entry.
pub mod perms {
    pub const READ: i32 = 1;
    pub const WRITE: i32 = 2;
    pub const CREATE: i32 = 4;
    pub const DELETE: i32 = 8;
    pub const ADMIN: i32 = 16;
    pub const ALL: i32 = 31;
}

/// Modes of `addWatch`.
pub mod watch_mode {
    pub const PERSISTENT: i32 = 0;
    pub const RECURSIVE: i32 = 1;
}

/// Kinds of watches in `checkWatches` and `removeWatches`.
pub mod watch_type {
    pub const CHILDREN: i32 = 1;
    pub const DATA: i32 = 2;
    pub const ANY: i32 = 3;
    pub const PERSISTENT: i32 = 4;
    pub const RECURSIVE: i32 = 5;
}
