//! The state machine's inputs: entries, requests and commands.
//!
//! An [`Entry`] is the payload of one raft log entry: the leader's timestamp and a batch of
//! [`Request`]s. The timestamp is the state machine's only source of time.

use bytes::Bytes;

use crate::access::{AccessChange, Caller};
use crate::author::Writer;
pub use crate::claims::calls::{ATTEMPT_DRAWN, CallClaims};
use crate::claims::remark::Remark;
use crate::keyspace::selection::Range;
use crate::tree::command::Tree;

pub use crate::ids::{Revision, SessionId, Token, WriteId};
pub use crate::keyspace::selection::Span;

/// One log entry: a timestamp, and requests that are applied in order.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Entry {
    /// The state's logical clock as the leader read it, in milliseconds. Applying the entry
    /// advances the clock to this value, but never moves the clock back.
    pub clock_ms: u64,
    /// The leader's wall clock in milliseconds since 1970. For display only; no decision depends on
    /// it.
    pub wall_ms: u64,
    /// The requests, in order. An entry without requests is a tick: it only advances the clock,
    /// which may cause sessions and keys to expire.
    pub requests: Vec<Request>,
}

/// A command, together with its caller and the id by which retries are recognised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Present if the command must be applied at most once, no matter how often the client retries.
    pub id: Option<RequestId>,
    /// Takes the place of `id` for a caller without a session. It is ignored beside an `id`.
    pub write_id: Option<WriteId>,
    /// The id of the connection that sent the request, if the session is
    /// [attached](SessionKind::Attached); otherwise 0. An attached session's writes are numbered
    /// and run in order: a write is refused if the previous write didn't run.
    pub connection: u64,
    /// The caller, if identified. A request that a member makes on its own behalf has no caller.
    pub by: Option<Caller>,
    /// The author of the versions that the request writes. From level 6 on.
    pub writer: Option<Writer>,
    /// How the work ended under the claims that the request ends. From level 6 on. It changes no
    /// state: the members read it for their lock history.
    pub outcome: Option<JobOutcome>,
    /// Why the request ends them. From level 7 on. It changes no state either.
    pub remark: Option<Box<Remark>>,
    /// The command to run.
    pub command: Command,
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { id: None, write_id: None, connection: 0, by: None, writer: None, outcome: None, remark: None, command }
    }
}

/// How the work under a lock ended, as its holder reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobOutcome {
    /// Whether work without an exit code succeeded.
    Succeeded(bool),
    /// A command exited with this code.
    ExitCode(u32),
    /// This signal ended a command.
    Signal(u32),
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
    /// Evaluate comparisons, then run one of two lists of operations. A plain put or delete is a
    /// transaction with one operation.
    Txn(Txn),
    /// Change nodes of the [tree](crate::tree).
    Tree(Tree),
    /// Discard the versions that were replaced or deleted up to this revision.
    Compact {
        /// The revision to compact to, from 1 to the newest revision.
        revision: Revision,
    },
    /// Open a session. If a live session has the same id and parameters, the command is a retry and
    /// returns that session.
    OpenSession(OpenSession),
    /// Renew these sessions: each deadline becomes the current clock plus the session's TTL.
    RenewSessions {
        /// The sessions to renew. The reply reports unknown and expired sessions as not alive.
        ids: Vec<SessionId>,
    },
    /// Move an [attached](SessionKind::Attached) session to another connection, and renew the
    /// session.
    AttachSession {
        /// The session.
        id: SessionId,
        /// The hash of the session's password.
        password: Bytes,
        /// The new connection's id, chosen at random by the member that accepted the connection.
        /// The session's requests over older connections are refused from now on.
        connection: u64,
    },
    /// Give an [attached](SessionKind::Attached) session another owner, because its client has
    /// logged in after the handshake.
    AdoptSession {
        /// The session.
        id: SessionId,
        /// The connection that has the session.
        connection: u64,
        /// The new owner; empty for the anonymous user.
        principal: String,
    },
    /// End a session, and delete its keys and claims in one revision.
    CloseSession {
        /// The session.
        id: SessionId,
    },
    /// Add a claim to a queue. If the session already has this claim, return the existing claim.
    Claim(Claim),
    /// Remove an abandoned call from its claims, and end those that no other call needs.
    Withdraw(CallClaims),
    /// Move a call's claims to the back of their queues, unless they have been granted.
    Requeue(CallClaims),
    /// Remove a session's claim from a lock's queue.
    Release {
        /// Name of the queue.
        name: Bytes,
        /// The requesting session, which must be the session that made the claim.
        session: SessionId,
        /// Selects which of the session's claims to release.
        which: Which,
    },
    /// Remove a claim, regardless of which session made it.
    ForceRelease {
        /// Name of the queue.
        name: Bytes,
        /// The claim's token.
        token: Token,
        /// The operator's reason, for the lock's history. May be empty.
        reason: String,
    },
    /// Set a semaphore's number of permits, overriding the number that its claims specify. The
    /// setting persists even while the semaphore has no claims. Lowering the number evicts no
    /// owner.
    SetPermits {
        /// Name of the queue.
        name: Bytes,
        /// The number of permits, from 1 to 1048576, or 0 to remove the setting so that the claims
        /// specify the number again. Removing the setting is refused while the queue has semaphore
        /// claims.
        permits: u32,
    },
    /// Change the value of an owner's claim.
    Proclaim {
        /// Name of the queue.
        name: Bytes,
        /// The requesting session, which must be the session that made the claim.
        session: SessionId,
        /// The claim's token. The claim must own the lock.
        token: Token,
        /// The new value.
        value: Bytes,
    },
    /// Advance the revision without changing a key, either by one or to a given number. For
    /// example, this can make future revisions exceed those of another cluster.
    AdvanceRevision {
        /// The target revision, or 0 to advance by one. The command does nothing if the state has
        /// already reached the target.
        to: Revision,
    },
    /// Change users, roles or rules.
    ChangeAccess(AccessChange),
    /// Enable the features of this [level](crate::levels). Clients never send this command.
    RaiseLevel {
        /// A level that every member supports.
        level: u32,
    },
    /// Raise the level to [`LEVEL_INSTANCE`](crate::levels::LEVEL_INSTANCE), and set the cluster's
    /// instance id unless that id is already set. Clients never send this command.
    SetInstance {
        /// A random number from the leader, never 0.
        instance: u64,
    },
}

/// A session to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenSession {
    /// The session's id, which the proposer chooses at random.
    pub id: SessionId,
    /// The session's TTL. See [`crate::limits`] for the allowed range.
    pub ttl_ms: u64,
    /// A description of the client, for display.
    pub owner: String,
    /// The principal that opens the session; empty if anonymous.
    pub principal: String,
    /// The owner of a session without a principal, if it has one. From level 7 on.
    pub opener: Option<Opener>,
    /// The session's kind, which determines which callers may act for it.
    pub kind: SessionKind,
    /// The password's hash, for an [attached](SessionKind::Attached) session.
    pub password: Bytes,
    /// For an attached session, the id of the connection that opens the session; otherwise 0.
    pub connection: u64,
}

impl OpenSession {
    /// Creates a request for a session without a principal.
    pub fn new(id: SessionId, ttl_ms: u64, owner: impl Into<String>) -> Self {
        let (principal, kind, password, connection) = (String::new(), SessionKind::Own, Bytes::new(), 0);
        Self { id, ttl_ms, owner: owner.into(), principal, opener: None, kind, password, connection }
    }
}

/// A session's owner that has no name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opener {
    /// The anonymous user, while rules are enforced.
    Anonymous,
    /// A caller with a member's machine token.
    Machine,
}

/// Determines which callers may act for a session. Knowing a session's id grants no rights, since
/// every reader can see the id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionKind {
    /// Only an admin or the session's owner may act for it. If the session has no owner, any caller
    /// may act for it.
    #[default]
    Own,
    /// A caller may act for the session if the caller has write permission on all of the session's
    /// keys. Only an admin or the owner may renew or close an empty one.
    Lease,
    /// Only one connection may act for the session: the last connection that attached with the
    /// session's password.
    Attached,
}

/// Selects which of a session's claims a release removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Which {
    /// The claim with this token.
    Token(Token),
    /// The claim with this suffix, whatever its token.
    Suffix(Bytes),
    /// The claim with this suffix, but only if `attempt` is the claim's latest attempt number.
    /// Members before level 5 withdraw claims this way. From level 5 on, it selects only a waiting
    /// claim whose calls are unknown.
    Attempt {
        /// The claim's suffix.
        suffix: Bytes,
        /// The attempt to withdraw; see [`Claim::attempt`].
        attempt: u64,
    },
}

/// A claim on a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Name of the queue.
    pub name: Bytes,
    /// The claim's session. The claim ends when the session does.
    pub session: SessionId,
    /// Distinguishes between claims that the same session makes on the same name. Usually empty.
    pub suffix: Bytes,
    /// How the claim shares the lock with other claims.
    pub mode: Mode,
    /// A value that readers see with the claim.
    pub value: Bytes,
    /// The number of the client's attempt to make this claim. If the claim already exists, a
    /// greater number replaces the stored number, and a smaller number is ignored because it comes
    /// from a delayed request. Numbers at or above [`ATTEMPT_DRAWN`] are random, and always replace
    /// the stored number.
    pub attempt: u64,
    /// The id of the [call](crate::claims::calls), from level 5 on; otherwise 0. The service sets
    /// it.
    pub call: u64,
    /// If the lock isn't free, refuse with [`crate::Refusal::LockHeld`] instead of joining the
    /// queue.
    pub only_if_free: bool,
}

impl Claim {
    /// The first attempt at an exclusive claim that waits, without a suffix, a value or a call.
    pub fn new(name: impl Into<Bytes>, session: SessionId) -> Self {
        let (name, suffix, value) = (name.into(), Bytes::new(), Bytes::new());
        Self { name, session, suffix, mode: Mode::Exclusive, value, attempt: 1, call: 0, only_if_free: false }
    }
}

/// How claims share a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The lock has only one owner at a time.
    Exclusive,
    /// Any number of shared claims may own the lock together.
    Shared,
    /// The lock may have up to this many owners, from 1 to 1048576. All claims in a queue must
    /// specify the same number, unless the queue's permits were [set
    /// explicitly](Command::SetPermits).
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

    /// Whether the transaction begins with [`Compare::lock_upkeep`].
    pub fn is_lock_upkeep(&self) -> bool {
        matches!(self.compare.first(), Some(Compare { target: Target::Clock(u64::MAX), .. }))
    }

    /// If the transaction only deletes one key, which may be a claim, returns that key. etcd's
    /// clients release locks that way.
    pub fn released_key(&self) -> Option<&Bytes> {
        match (&self.then[..], &self.otherwise[..]) {
            ([Op::Delete(Delete { span: Span::Key(key), release_claims: true, .. })], []) => Some(key),
            _ => None,
        }
    }
}

/// A comparison. All comparisons in a transaction and in its nested transactions see the state as
/// it was before the transaction wrote anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys to compare. Every key must satisfy the comparison. If no key exists in the span,
    /// the comparison is evaluated as for an absent key. For [`Target::Holds`], the span is a
    /// single key: the queue's name.
    pub span: Span,
    /// The operator. Ignored by [`Target::Holds`].
    pub relation: Relation,
    /// The field to compare, and the operand.
    pub target: Target,
    /// Decides how an absent key's value compares. If true, the comparison always fails. If false,
    /// the comparison holds only for `NotEqual`.
    pub value_required: bool,
}

impl Compare {
    /// Creates a comparison for one key or queue.
    pub fn new(key: Bytes, relation: Relation, target: Target) -> Self {
        Self { span: Span::Key(key), relation, target, value_required: false }
    }

    /// Marks a transaction that only renews or releases locks which are stored as keys, as Redis'
    /// are. The mark must be its first comparison, and its caller must be allowed to read `key`.
    ///
    /// An unlock can leave a message or a small key behind. So a marked transaction may pass the
    /// quotas and the state's bound, and it shares the lane of the claims.
    ///
    /// The comparison always holds, so it reaches a leader of any version. No client can send a
    /// comparison with the clock.
    pub fn lock_upkeep(key: Bytes) -> Self {
        Self::new(key, Relation::Less, Target::Clock(u64::MAX))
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

/// The field to compare, with the operand. If the key is absent, its numeric fields count as 0, and
/// a comparison of its value holds only for `NotEqual`.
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
    /// The comparison is true if the claim with this token currently owns the lock.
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
    /// Read keys. The read sees the writes of the transaction's earlier operations. The range's
    /// `revision` must be 0.
    Range(Range),
    /// Run a nested transaction.
    Txn(Txn),
    /// Set or clear a key's expiry time. This creates neither a revision nor an event.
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
    /// The key. If `sequential` is true, the prefix to which the counter is appended.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Bind the key to this session.
    pub session: Option<SessionId>,
    /// Append a counter to the key, as twenty decimal digits. The counter never decreases.
    pub sequential: bool,
    /// Return the previous version in the reply.
    pub prev: bool,
    /// Keep the key's current value. The key must exist, and `value` must be empty.
    pub keep_value: bool,
    /// Keep the key's current session. The key must exist, and `session` must be `None`.
    pub keep_session: bool,
    /// Whether the put may change or create a claim.
    pub claim: PutClaim,
    /// Recreate the key as if it had just been deleted: the put's revision becomes the key's create
    /// revision, and the key's version restarts at 1.
    pub anew: bool,
    /// When the key expires.
    pub end: PutEnd,
}

/// How a put treats claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutClaim {
    /// Refuses to overwrite a claim. Only lock and election commands may change the claim.
    #[default]
    Refuse,
    /// Allows changing the value of a claim, granted or waiting, that is bound to the put's
    /// session.
    Change,
    /// Like `Change`, but if the key is absent, the put creates it as an exclusive claim for the
    /// put's session. The queue's name is the part of the key before the last slash.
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
    /// Decides what happens if some of the keys are claims. If true, those claims are released. If
    /// false, the deletion is refused.
    pub release_claims: bool,
}

impl Delete {
    /// Deletes all keys in the span, without returning their previous versions.
    pub fn new(span: Span) -> Self {
        Self { span, prev: false, release_claims: false }
    }
}
