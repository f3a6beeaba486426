//! The state's inputs: entries, requests, commands.
//!
//! An [`Entry`] is what one raft log entry carries: the leader's stamp and a batch of [`Request`]s.
//! The stamp is all that the state ever learns of time.

use bytes::Bytes;

use crate::access::{AccessChange, Caller};
use crate::selection::Range;
use crate::tree::command::Tree;

pub use crate::ids::{Revision, SessionId, Token};
pub use crate::selection::Span;

/// One log entry: a stamp, and requests that are applied one after the other.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Entry {
    /// The leader's reading of the state's clock, in milliseconds. The clock moves here if this is
    /// later, never back.
    pub clock_ms: u64,
    /// The leader's wall clock in milliseconds since 1970. For display only; no decision depends on
    /// it.
    pub wall_ms: u64,
    /// In order. An entry without requests is a tick: it moves the clock and expires what is due.
    pub requests: Vec<Request>,
}

/// A command, and the number under which a retry of it is recognised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Present where the client wants exactly one effect over its retries.
    pub id: Option<RequestId>,
    /// The request's connection, if its session is [attached](SessionKind::Attached) to one;
    /// otherwise 0. Such writes are numbered and run in order: the state refuses one whose
    /// predecessor didn't run.
    pub connection: u64,
    /// The caller, if one was identified. Requests that members make themselves have none.
    pub by: Option<Caller>,
    /// The command to run.
    pub command: Command,
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { id: None, connection: 0, by: None, command }
    }
}

/// A write's number within its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The session that sends the write.
    pub session: SessionId,
    /// 1, 2, 3, … One number, one request.
    pub sequence: u64,
}

/// Everything that can change the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Compare, then do one list of operations or the other. A plain put or delete is a transaction
    /// of one.
    Txn(Txn),
    /// Change nodes of the [tree](crate::tree).
    Tree(Tree),
    /// Forget versions that are not the newest at this revision.
    Compact {
        /// 1 to the newest revision.
        revision: Revision,
    },
    /// Open a session. A retry, with the id and parameters of a live session, returns that session.
    OpenSession(OpenSession),
    /// Move the deadlines of these sessions to the clock plus their TTL.
    RenewSessions {
        /// Unknown and expired ones are answered as not alive.
        ids: Vec<SessionId>,
    },
    /// Hand an [attached](SessionKind::Attached) session over to another connection, and renew it.
    AttachSession {
        /// The session.
        id: SessionId,
        /// Hash of its password.
        password: Bytes,
        /// Drawn at random by the member that has the connection. Requests over an older connection
        /// are refused from now on.
        connection: u64,
    },
    /// End a session and delete all that is bound to it in one revision.
    CloseSession {
        /// The session.
        id: SessionId,
    },
    /// Join a queue, or find one's claim there.
    Claim(Claim),
    /// Leave a queue.
    Release {
        /// Name of the queue.
        name: Bytes,
        /// The requesting session, which must be the claim's.
        session: SessionId,
        /// Which of the session's claims.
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
        /// 1 to 1048576; 0 to let claims decide again, which requires a queue without semaphore
        /// claims.
        permits: u32,
    },
    /// Change the value of an owner's claim.
    Proclaim {
        /// Name of the queue.
        name: Bytes,
        /// Must be the claim's session.
        session: SessionId,
        /// The claim's token; it must be an owner.
        token: Token,
        /// The new value.
        value: Bytes,
    },
    /// Create an empty revision: the next one, or a later one so that future revisions exceed
    /// another cluster's.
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
    /// Drawn at random by the proposer.
    pub id: SessionId,
    /// See [`crate::limits`].
    pub ttl_ms: u64,
    /// A description of the client, for display.
    pub owner: String,
    /// The principal that opens it; empty if anonymous.
    pub principal: String,
    /// Determines which callers may act for the session.
    pub kind: SessionKind,
    /// Hash of the password, of an [attached](SessionKind::Attached) one.
    pub password: Bytes,
    /// The connection that opens it, for an attached session.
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
    /// Its principal; everybody, if it has none.
    #[default]
    Own,
    /// Any caller that may write all keys bound to the session.
    Lease,
    /// The connection that was attached last, by the password.
    Attached,
}

/// Which claim of a session a release means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Which {
    /// The one with this token.
    Token(Token),
    /// The one with this suffix, whatever its token.
    Suffix(Bytes),
    /// The one with this suffix, if it was last claimed by this attempt: how a wait that was given
    /// up is withdrawn.
    ///
    /// A client whose connection breaks asks another member for the same claim, to keep its place.
    /// The first member notices the break perhaps seconds later, and must not withdraw what the
    /// client waits for elsewhere, or holds by then. If the withdrawal comes into the log first,
    /// the client's next claim goes to the end of the queue: unfair, but safe.
    Attempt {
        /// The claim's suffix.
        suffix: Bytes,
        /// As in [`Claim::attempt`].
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
    /// The claim lives as long as this session at most.
    pub session: SessionId,
    /// Distinguishes claims of one session on one name. Empty for the only one.
    pub suffix: Bytes,
    /// How the claim shares the name.
    pub mode: Mode,
    /// Published with the claim.
    pub value: Bytes,
    /// Number of this attempt at waiting. Claiming again with a greater one replaces it; a smaller
    /// one comes from a request that was overtaken, and leaves it. One of [`ATTEMPT_DRAWN`] or
    /// above has no order, and always replaces it.
    pub attempt: u64,
    /// Refuse with [`crate::Refusal::LockHeld`] instead of waiting, leaving nothing behind.
    pub only_if_free: bool,
}

/// How claims share a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// One owner.
    Exclusive,
    /// Any number of shared owners.
    Shared,
    /// Up to this many owners, 1 to 1048576; the same number for all claims of a queue, unless one
    /// was [set](Command::SetPermits).
    Semaphore(u32),
}

/// A transaction.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Txn {
    /// All must hold for `then`.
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
    /// A comparison with the value of an absent key fails, whatever the relation. Otherwise such a
    /// value is unequal to any.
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

/// The field to compare, with the operand. Numbers of an absent key are 0; its value is unequal to
/// any, neither less nor greater.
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
    /// This token is a current owner of the queue.
    Holds(Token),
    /// The key's end by the state's clock, in milliseconds; 0 for none.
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
    /// Read; sees what operations before it wrote. `revision` must be 0.
    Range(Range),
    /// Run a nested transaction.
    Txn(Txn),
    /// Move or clear a key's end, without a revision or an event.
    End(SetEnd),
}

/// Moves or clears the end of a key, which must exist and have no session. A transaction can't also
/// put or delete that key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetEnd {
    /// The key.
    pub key: Bytes,
    /// Milliseconds from the state's clock, at least 1; `None` clears the end.
    pub after_ms: Option<u64>,
}

/// When a key expires. Claims and keys with a session can't have an end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutEnd {
    /// Never: the put clears an earlier end.
    #[default]
    Never,
    /// At its earlier end, if it has one.
    Keep,
    /// So many milliseconds from the state's clock, at least 1.
    AfterMs(u64),
}

/// Writes one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The key, or the prefix of a sequential one.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Bind to this session.
    pub session: Option<SessionId>,
    /// Append twenty decimal digits of a counter that never goes back.
    pub sequential: bool,
    /// Answer with the version replaced.
    pub prev: bool,
    /// The key must exist, and keeps its value; `value` must be empty.
    pub keep_value: bool,
    /// The key must exist, and stays bound as it is; `session` must be absent.
    pub keep_session: bool,
    /// Whether the key may be a claim.
    pub claim: PutClaim,
    /// The key begins anew, as if it had been deleted just before: this revision creates it, and
    /// its version is 1.
    pub anew: bool,
    /// When the key expires.
    pub end: PutEnd,
}

/// How a put treats claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutClaim {
    /// Refuses them: they change through locks and elections.
    #[default]
    Refuse,
    /// Changes the value of a claim, owner or not, if it is bound to the session of the put.
    Change,
    /// The same; and an absent key becomes an exclusive claim of that session, in the queue whose
    /// name stands before the key's last slash.
    Join,
}

impl Put {
    /// An ordinary key, bound to no session.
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
    /// Answer with what was deleted.
    pub prev: bool,
    /// Claims among the keys are released. Otherwise a claim causes the deletion to be refused.
    pub release_claims: bool,
}

impl Delete {
    /// Deletes all keys in the span, without returning their previous versions.
    pub fn new(span: Span) -> Self {
        Self { span, prev: false, release_claims: false }
    }
}
