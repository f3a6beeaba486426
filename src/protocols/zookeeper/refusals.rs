//! The limits that a request can exceed. Each limit has an error code for the client, and a log
//! message for the operator.

use std::fmt;

use ringfence_core::{
    Refusal,
    limits::{ACL_ENTRIES_MAX, ACL_ID_BYTES_MAX, IDENTITIES_MAX},
};
use ringfence_service::{ServiceError, proposer::WriteError};
use ringfence_zookeeper_wire::code;

use crate::limits::{MULTI_READ_BYTES_MAX, USER_BYTES_MAX, WATCH_BYTES_EACH, WATCH_BYTES_SHARED};

const FIXED: &str = "no setting changes this limit";

/// A limit that a request has exceeded. A number in a variant is the limit's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Limit {
    RequestBytes(u64),
    PathBytes(usize),
    Operations(usize),
    AclEntries,
    AclIdBytes,
    AclBytesOfMulti(usize),
    Identities,
    UserBytes,
    WatchesOfConnection,
    WatchesOfMember,
    WatchesOfUser,
    MultiReadBytes,
    /// The path of a subtree, and its hard quota.
    Quota(String, String),
}

impl Limit {
    pub fn code(&self) -> i32 {
        match self {
            Self::PathBytes(_) => code::BAD_ARGUMENTS,
            Self::AclEntries | Self::AclIdBytes => code::INVALID_ACL,
            Self::Identities | Self::UserBytes => code::AUTH_FAILED,
            Self::Quota(..) => code::QUOTA_EXCEEDED,
            Self::RequestBytes(_)
            | Self::Operations(_)
            | Self::AclBytesOfMulti(_)
            | Self::WatchesOfConnection
            | Self::WatchesOfMember
            | Self::WatchesOfUser
            | Self::MultiReadBytes => code::SYSTEM,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, limit) = match self {
            Self::RequestBytes(limit) => {
                return write!(f, "it is over the limit of {limit} bytes; raise zookeeper_request_bytes_max");
            }
            Self::WatchesOfUser => {
                return write!(f, "its user's watches are at their limit; raise watches_each, or its role's quota");
            }
            Self::Quota(path, quota) => {
                return write!(f, "{path:.200} would pass its hard quota of {quota}; raise it with zkCli's setquota");
            }
            Self::PathBytes(limit) => ("bytes in a path", *limit),
            Self::Operations(limit) => ("operations in a multi", *limit),
            Self::AclEntries => ("entries in an ACL", ACL_ENTRIES_MAX),
            Self::AclIdBytes => ("bytes in an ACL's id", ACL_ID_BYTES_MAX),
            Self::AclBytesOfMulti(limit) => ("bytes of ACLs in a multi", *limit),
            Self::Identities => ("identities of a connection", IDENTITIES_MAX),
            Self::UserBytes => ("bytes in a user's name", USER_BYTES_MAX),
            Self::WatchesOfConnection => ("bytes of a connection's watches", WATCH_BYTES_EACH),
            Self::WatchesOfMember => {
                let limit = *WATCH_BYTES_SHARED;
                return write!(f, "it is over the limit of {limit} bytes of a member's watches; add memory or members");
            }
            Self::MultiReadBytes => ("bytes in the reply to a multiRead", MULTI_READ_BYTES_MAX),
        };
        write!(f, "it is over the limit of {limit} {what}; {FIXED}")
    }
}

/// Why the protocol refuses a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// An error code that needs no further explanation.
    Code(i32),
    /// The request exceeds a limit. The member logs this for the operator.
    Over(Limit),
}

impl Refused {
    pub fn code(&self) -> i32 {
        match self {
            Self::Code(code) => *code,
            Self::Over(limit) => limit.code(),
        }
    }
}

impl From<i32> for Refused {
    fn from(code: i32) -> Self {
        Self::Code(code)
    }
}

impl From<Limit> for Refused {
    fn from(limit: Limit) -> Self {
        Self::Over(limit)
    }
}

/// If the error reports an exceeded limit of the service or the state, returns a hint that names
/// the setting for that limit.
pub fn setting_of(error: &ServiceError) -> Option<&'static str> {
    match error {
        ServiceError::Full { what: "keys", .. } => Some("the setting is keys_each, or a role's quota"),
        ServiceError::Full { .. } => Some("the setting is bytes_each, or a role's quota"),
        ServiceError::Write(WriteError::StateFull { .. }) => Some("the setting is state_bytes_max"),
        ServiceError::Refused(Refusal::LimitExceeded { .. }) => Some(FIXED),
        _ => None,
    }
}
