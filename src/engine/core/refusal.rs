//! The reasons why the state machine rejects a request. A refusal is part of the request's reply,
//! and is the same on every replica.

use crate::command::{Revision, SessionId};

/// The reason why a well-formed request was rejected. The request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A size or a count is over its limit.
    #[error("{what} is {actual}, and {limit} is the limit")]
    LimitExceeded {
        /// The quantity that is too large, for example "value bytes". Programs decide by these
        /// names, so none may change.
        what: String,
        limit: u64,
        /// The request's size or count.
        actual: u64,
    },
    /// The key is invalid.
    #[error("key is not acceptable: {0}")]
    InvalidKey(String),
    /// The name or suffix is invalid.
    #[error("name is not acceptable: {0}")]
    InvalidName(String),
    /// A range that is empty, inverted or contradictory.
    #[error("range is not acceptable: {0}")]
    InvalidRange(String),
    /// The request is invalid for another reason.
    #[error("request is not acceptable: {0}")]
    InvalidArgument(String),
    /// Two operations of a transaction write the same key.
    #[error("the transaction writes a key twice: {0}")]
    DuplicateKey(String),
    /// The request needs a higher feature [level](crate::levels) than the cluster has, because a
    /// member still runs an older release.
    #[error("the cluster is at feature level {level}, and this needs {needed}: upgrade all members")]
    LevelTooLow {
        /// The level that the request needs.
        needed: u32,
        /// The cluster's level.
        level: u32,
    },
    /// The put asks to keep the key's value or session, but the key doesn't exist.
    #[error("key {0} does not exist")]
    KeyAbsent(String),
    /// Users, roles or rules changed after the request was authorized. The request must be
    /// authorized again.
    #[error("the rules were changed meanwhile; their revision is {rules}")]
    RulesChanged {
        /// The rules' current revision.
        rules: u64,
    },
    /// The cluster was restored, and the request could take a lock that an unknown holder has.
    #[error(
        "the cluster was restored, and accepts no new locks or values for another {} s, because locks that its backup \
         lacks may still be held; nothing was done",
        .left_ms.div_ceil(1000)
    )]
    AfterRestore {
        /// The rest of the wait.
        left_ms: u64,
    },
    /// No such user.
    #[error("there is no user {0}")]
    UserUnknown(String),
    /// No such role.
    #[error("there is no role {0}")]
    RoleUnknown(String),
    /// The change would lock the caller out under the enforced rules, or would leave the cluster
    /// without an admin.
    #[error("this change would remove your own or the last admin's right to change the rules")]
    LocksOut,
    /// The TTL is out of its range.
    #[error("TTL is {actual_ms} ms, and must be {min_ms} to {max_ms} ms")]
    TtlOutOfRange {
        /// Smallest TTL.
        min_ms: u64,
        /// Largest TTL.
        max_ms: u64,
        /// The requested TTL.
        actual_ms: u64,
    },
    /// No such session: closed, expired and removed, or never opened.
    #[error("session {0} is unknown: it was closed, has expired, or never existed")]
    SessionUnknown(SessionId),
    /// The session's deadline has passed.
    #[error("session {0} has expired")]
    SessionExpired(SessionId),
    /// The session is attached to another connection, and accepts requests only over that
    /// connection.
    #[error("session {0} is attached to another connection")]
    AttachedElsewhere(SessionId),
    /// An earlier write on this connection wasn't applied, so later writes are refused.
    #[error("write {sequence} doesn't follow write {last}, the last one that was applied")]
    PredecessorMissing {
        /// The request's sequence number.
        sequence: u64,
        /// The sequence number of the last applied write.
        last: u64,
    },
    /// The password is wrong, or the session has no password.
    #[error("session {0} can't be attached: the password is wrong, or it has none")]
    PasswordWrong(SessionId),
    /// The caller may not act for the session.
    #[error("session {0} belongs to another user")]
    SessionForeign(SessionId),
    /// Another session has this id.
    #[error("session {0} exists already")]
    SessionExists(SessionId),
    /// The revision was compacted. Keys can still be read at the revision `compacted`, but the
    /// changes up to and including that revision are gone.
    #[error(
        "revision {requested} was compacted away; keys can be read as of {compacted} or later, and changes after {compacted}"
    )]
    RevisionCompacted {
        /// The requested revision.
        requested: Revision,
        /// The compacted revision.
        compacted: Revision,
    },
    /// The revision doesn't exist yet.
    #[error("revision {requested} is in the future; the newest is {newest}")]
    RevisionFuture {
        /// The requested revision.
        requested: Revision,
        /// The newest revision.
        newest: Revision,
    },
    /// The key is a claim, so only lock and election commands may change it.
    #[error("key {0} is a claim; change it through the lock or election calls")]
    KeyIsClaim(String),
    /// An ordinary key already exists where the claim's key would be.
    #[error("key {0} exists and is not a claim")]
    KeyNotClaim(String),
    /// The lock isn't free, and the request asked not to wait.
    #[error("the lock is held, by session {owner} with token {token}")]
    LockHeld {
        /// The session whose claim blocks the request. That claim is either an owner or the first
        /// waiter.
        owner: SessionId,
        /// The token of that session's claim.
        token: u64,
    },
    /// The claim's number of permits differs from the queue's.
    #[error(
        "the queue has {expected} permits, and the claim names {actual}; `ringfence lock permits NAME N` changes the number"
    )]
    PermitsMismatch {
        /// The queue's number of permits.
        expected: u32,
        /// The claim's number of permits.
        actual: u32,
    },
    /// The claim exists with another mode.
    #[error("the same claim exists with another mode")]
    ModeMismatch,
    /// The claim doesn't exist, or no longer does.
    #[error("no claim with token {token} exists under this name now")]
    TokenStale {
        /// The requested token; 0 if the request named the claim by its suffix.
        token: u64,
    },
    /// The claim belongs to another session, or is still waiting.
    #[error("not the owner: {0}")]
    NotOwner(String),
    /// The request's sequence number is too old to be in the session's retry table.
    #[error("sequence {sequence} is too old; the oldest that is remembered is {oldest}")]
    SequenceTooOld {
        /// The request's sequence number.
        sequence: u64,
        /// The oldest sequence number in the retry table.
        oldest: u64,
    },
    /// The request is a retry. The original request was applied, but its reply was too large to
    /// keep; see [`crate::limits::RETRY_BYTES_MAX`]. The request isn't applied again.
    #[error("the request was applied once, at revision {revision}, but its reply was too large to keep")]
    ReplyNotKept {
        /// The state's revision right after the original request; 0 if the original reply had no
        /// revision.
        revision: Revision,
        /// For a transaction, whether all comparisons held. True for other requests.
        succeeded: bool,
    },
    /// The sequence number was used by another request.
    #[error("sequence {sequence} was used by another request")]
    SequenceReused {
        /// The request's sequence number.
        sequence: u64,
    },
}
