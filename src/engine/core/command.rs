//! The state machine's inputs: entries, requests and commands.
//!
//! An [`Entry`] is the payload of one raft log entry: the leader's timestamp and a batch of
//! [`Request`]s. The timestamp is the state machine's only source of time.

use bytes::Bytes;

use crate::access::{AccessChange, Caller};
use crate::selection::Range;
use crate::tree::command::Tree;

pub use crate::ids::{Revision, SessionId, Token};
pub use crate::selection::Span;

/// One log entry: a timestamp, and requests that are applied in order.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Entry {
    /// The leader's reading of the state's logical clock, in milliseconds. Applying the entry
    /// advances the clock to this value, but never moves it back.
    pub clock_ms: u64,
    /// The leader's wall clock in milliseconds since 1970. For display only; no decision depends on
    /// it.
    pub wall_ms: u64,
    /// The requests, in order. An entry without any is a tick, which only advances the clock and
    /// expires sessions and keys.
    pub requests: Vec<Request>,
}

/// A command, with its caller and the id that identifies retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Set if the client wants the command applied at most once, however often it retries.
    pub id: Option<RequestId>,
    /// The request's connection, if its session is [attached](SessionKind::Attached) to one;
    /// otherwise 0. An attached session's writes are numbered and run in order: the state refuses a
    /// write whose predecessor didn't run.
    pub connection: u64,
    /// The caller, if one was identified. Requests that members make themselves have no caller.
    pub by: Option<Caller>,
    /// The command to run.
    pub command: Command,
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { id: None, connection: 0, by: None, command }
    }
}

/// Identifies a write by its session and sequence number, so that retries can be recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The session that sends the write.
    pub session: SessionId,
    /// The sequence number, counted from 1. Each number identifies one request.
    pub sequence: u64,
}

/// Everything that can change the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Check comparisons, then run one of two lists of operations. A plain put or delete is a
    /// transaction with one operation.
    Txn(Txn),
    /// Change nodes of the [tree](crate::tree).
    Tree(Tree),
    /// Discard the versions that were replaced or deleted up to this revision.
    Compact {
        /// The revision to compact to, from 1 to the newest revision.
        revision: Revision,
    },
    /// Open a session. A retry, with the id and parameters of a live session, returns that session.
    OpenSession(OpenSession),
    /// Move the deadlines of these sessions to the clock plus their TTL.
    RenewSessions {
        /// The sessions to renew. The reply marks unknown and expired ones as not alive.
        ids: Vec<SessionId>,
    },
    /// Hand an [attached](SessionKind::Attached) session over to another connection, and renew it.
    AttachSession {
        /// The session.
        id: SessionId,
        /// The hash of the session's password.
        password: Bytes,
        /// The new connection's id, which the member that accepted it chooses at random. Requests
        /// over an older connection are refused from now on.
        connection: u64,
    },
    /// End a session, and delete its keys and claims in one revision.
    CloseSession {
        /// The session.
        id: SessionId,
    },
    /// Join a queue, or return the session's existing claim in it.
    Claim(Claim),
    /// Remove a session's claim from a lock's queue.
    Release {
        /// Name of the queue.
        name: Bytes,
        /// The requesting session, which must be the claim's.
        session: SessionId,
        /// Selects which of the session's claims to release.
        which: Which,
    },
    /// Remove a claim, regardless of its session.
    ForceRelease {
        /// Name of the queue.
        name: Bytes,
        /// The claim's token.
        token: Token,
        /// The operator's reason, for the lock's history. May be empty.
        reason: String,
    },
    /// Set a semaphore's number of permits, overriding the number in its claims. The setting
    /// persists even without claims. If the number shrinks, excess owners stay until they leave.
    SetPermits {
        /// Name of the queue.
        name: Bytes,
        /// The number of permits, from 1 to 1048576. 0 removes the setting, so that the claims
        /// decide again; that is refused while the queue has semaphore claims.
        permits: u32,
    },
    /// Change the value of an owner's claim.
    Proclaim {
        /// Name of the queue.
        name: Bytes,
        /// The requesting session, which must be the claim's.
        session: SessionId,
        /// The claim's token. The claim must own the lock.
        token: Token,
        /// The new value.
        value: Bytes,
    },
    /// Advance the revision without changing a key: by one, or to a given number, for example so
    /// that future revisions exceed another cluster's.
    AdvanceRevision {
        /// The new revision; 0 for the next one. Does nothing if the state has already reached it.
        to: Revision,
    },
    /// Change users, roles or rules.
    ChangeAccess(AccessChange),
    /// Enable the features of this [level](crate::levels). Clients never send this command.
    RaiseLevel {
        /// A level that every member supports.
        level: u32,
    },
    /// Raise the level to [`LEVEL_INSTANCE`](crate::levels::LEVEL_INSTANCE), and give the cluster
    /// its instance id unless it has one. Clients never send this command.
    SetInstance {
        /// A random number from the leader, never 0.
        instance: u64,
    },
}

/// A session to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenSession {
    /// The session's id, which the proposer draws at random.
    pub id: SessionId,
    /// The session's TTL. [`crate::limits`] has its range.
    pub ttl_ms: u64,
    /// A description of the client, for display.
    pub owner: String,
    /// The principal that opens the session; empty if anonymous.
    pub principal: String,
    /// The session's kind, which determines which callers may act for it.
    pub kind: SessionKind,
    /// The password's hash, for an [attached](SessionKind::Attached) session.
    pub password: Bytes,
    /// For an attached session, the connection that opens it; otherwise 0.
    pub connection: u64,
}

impl OpenSession {
    /// Creates a request for a session without a principal.
    pub fn new(id: SessionId, ttl_ms: u64, owner: impl Into<String>) -> Self {
        let (principal, kind, password, connection) = (String::new(), SessionKind::Own, Bytes::new(), 0);
        Self { id, ttl_ms, owner: owner.into(), principal, kind, password, connection }
    }
}

/// Determines which callers may act for a session. Its id grants no rights, since every reader can
/// see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionKind {
    /// Only the principal that opened the session, or an admin, may act for it. If the session has
    /// no principal, any caller may.
    #[default]
    Own,
    /// Any caller that may write all keys bound to the session may act for it.
    Lease,
    /// Only the connection that last attached with the session's password may act for it.
    Attached,
}

/// Selects the claim of a session that a release removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Which {
    /// The claim with this token.
    Token(Token),
    /// The claim with this suffix, whatever its token.
    Suffix(Bytes),
    /// The claim with this suffix, only if this attempt was the last to request it. Members use it
    /// to withdraw an abandoned wait.
    ///
    /// A client whose connection breaks asks another member for the same claim, to keep its
    /// position. The first member may notice the break seconds later, and must not withdraw a claim
    /// that the client now waits for elsewhere, or already holds. If the withdrawal enters the log
    /// first, the client's next claim goes to the end of the queue: unfair, but safe.
    Attempt {
        /// The claim's suffix.
        suffix: Bytes,
        /// The attempt to withdraw; see [`Claim::attempt`].
        attempt: u64,
    },
}

/// Attempt numbers from this one up are random, for clients that don't number their attempts.
pub const ATTEMPT_DRAWN: u64 = 1 << 63;

/// A claim on a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Name of the queue.
    pub name: Bytes,
    /// The claim's session. The claim ends when the session does.
    pub session: SessionId,
    /// Distinguishes several claims of one session on one name. Usually empty.
    pub suffix: Bytes,
    /// How the claim shares the lock with other claims.
    pub mode: Mode,
    /// A value that readers see with the claim.
    pub value: Bytes,
    /// Numbers the client's attempts to make this claim. If the claim already exists, a greater
    /// number replaces the stored one, and a smaller one is ignored as coming from a delayed
    /// request. Numbers from [`ATTEMPT_DRAWN`] up are random, and always replace the stored one.
    pub attempt: u64,
    /// If the lock isn't free, refuse with [`crate::Refusal::LockHeld`] instead of joining the
    /// queue.
    pub only_if_free: bool,
}

/// How claims share a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The lock has only one owner at a time.
    Exclusive,
    /// Any number of shared claims may own the lock together.
    Shared,
    /// Up to this many owners, 1 to 1048576. All claims of a queue must name the same number,
    /// unless one was [set](Command::SetPermits) for the queue.
    Semaphore(u32),
}

/// A transaction.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Txn {
    /// The comparisons. `then` runs only if all of them hold.
    pub compare: Vec<Compare>,
    /// Runs if all comparisons hold.
    pub then: Vec<Op>,
    /// Runs if any comparison fails.
    pub otherwise: Vec<Op>,
}

impl Txn {
    /// Whether the transaction may create a claim: see [`PutClaim::Join`].
    pub fn joins_queue(&self) -> bool {
        self.then.iter().chain(&self.otherwise).any(|op| match op {
            Op::Put(put) => put.claim == PutClaim::Join,
            Op::Txn(inner) => inner.joins_queue(),
            Op::Delete(_) | Op::Range(_) | Op::End(_) => false,
        })
    }
}

/// A comparison. All comparisons of a transaction, including nested ones, see the state before any
/// write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys to compare; each must satisfy the comparison. If the span has no keys, an absent
    /// key is compared. For [`Target::Holds`], the queue's name as a single key.
    pub span: Span,
    /// The operator. Ignored by [`Target::Holds`].
    pub relation: Relation,
    /// The field to compare, and the operand.
    pub target: Target,
    /// If true, every comparison of an absent key's value fails. If false, `NotEqual` holds for it.
    pub value_required: bool,
}

impl Compare {
    /// Creates a comparison for one key or queue.
    pub fn new(key: Bytes, relation: Relation, target: Target) -> Self {
        Self { span: Span::Key(key), relation, target, value_required: false }
    }
}

/// How a target compares with its operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// `target == operand`
    Equal,
    /// `target != operand`
    NotEqual,
    /// `target < operand`
    Less,
    /// `target > operand`
    Greater,
}

/// The field to compare, with the operand. For an absent key, all numeric fields are 0, and a
/// comparison of its value holds only for `NotEqual`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The key's value.
    Value(Bytes),
    /// The revision in which the key was created.
    CreateRevision(Revision),
    /// The revision of the key's last change.
    ModRevision(Revision),
    /// How often the key changed since it was created, counting the creation.
    Version(u64),
    /// The session the key is bound to, 0 for none.
    Session(u64),
    /// Holds if the claim with this token currently owns the lock.
    Holds(Token),
    /// The key's expiry time by the state's clock, in milliseconds; 0 for none.
    End(u64),
    /// The state's clock in milliseconds, regardless of the key.
    Clock(u64),
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Write one key.
    Put(Put),
    /// Delete keys.
    Delete(Delete),
    /// Read keys, including the writes of earlier operations. `revision` must be 0.
    Range(Range),
    /// Run a nested transaction.
    Txn(Txn),
    /// Set or clear a key's expiry time, without a revision or an event.
    End(SetEnd),
}

/// Sets or clears the expiry time of a key, which must exist and have no session. The same
/// transaction can't also put or delete that key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetEnd {
    /// The key.
    pub key: Bytes,
    /// The time until the key expires, in milliseconds, at least 1; `None` for never.
    pub after_ms: Option<u64>,
}

/// When a key expires. Claims and keys with a session can't have their own expiry time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutEnd {
    /// The key never expires: the put clears any earlier expiry time.
    #[default]
    Never,
    /// The key keeps its current expiry time, if it has one.
    Keep,
    /// The key expires after this many milliseconds by the state's clock, at least 1.
    AfterMs(u64),
}

/// Writes one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The key, or the prefix of a sequential one.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Bind the key to this session.
    pub session: Option<SessionId>,
    /// Append a counter to the key, as twenty decimal digits. The counter never goes back.
    pub sequential: bool,
    /// Return the previous version in the reply.
    pub prev: bool,
    /// The key must exist, and keeps its value; `value` must be empty.
    pub keep_value: bool,
    /// The key must exist, and keeps its session; `session` must be absent.
    pub keep_session: bool,
    /// Whether the put may change or create a claim.
    pub claim: PutClaim,
    /// Recreate the key, as if it had just been deleted: its create revision is the put's, and its
    /// version is 1.
    pub anew: bool,
    /// When the key expires.
    pub end: PutEnd,
}

/// How a put treats claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutClaim {
    /// Refuses to overwrite a claim: claims change through locks and elections.
    #[default]
    Refuse,
    /// Allows changing a claim's value, whether it owns or waits, if the claim is bound to the
    /// put's session.
    Change,
    /// Like `Change`, but an absent key becomes an exclusive claim of the put's session. The part
    /// of the key before its last slash names the queue.
    Join,
}

impl Put {
    /// Creates a put of an ordinary key without a session.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: value.into(),
            session: None,
            sequential: false,
            prev: false,
            keep_value: false,
            keep_session: false,
            claim: PutClaim::Refuse,
            anew: false,
            end: PutEnd::Never,
        }
    }
}

/// Deletes keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    /// The keys to delete.
    pub span: Span,
    /// Return the deleted versions in the reply.
    pub prev: bool,
    /// Whether to release the claims among the keys. If false, a claim among them causes the
    /// deletion to be refused.
    pub release_claims: bool,
}

impl Delete {
    /// Deletes all keys in the span, without returning their previous versions.
    pub fn new(span: Span) -> Self {
        Self { span, prev: false, release_claims: false }
    }
}
