//! Borrowed views of a state, for searches that visit every lock, session or key. Unlike queries,
//! these views copy nothing.

use std::ops::Bound;

use bytes::Bytes;

use crate::claims::keys::split_claim_key;
use crate::claims::queues::{Queue, QueuedClaim};
use crate::command::{SessionId, SessionKind, Span, Token};
use crate::keyspace::PackedVersion;
use crate::keyspace::span::Interval;
use crate::keyspace::version::KeyVersion;
use crate::sessions::Session;
use crate::sessions::bound_keys::BoundKeys;
use crate::state::State;
use crate::tree::acl::Acl;

/// The queue of a lock or an election.
#[derive(Clone, Copy, Debug)]
pub struct QueueRef<'a> {
    /// The lock's name.
    pub name: &'a Bytes,
    queue: &'a Queue,
}

/// A claim in a queue.
#[derive(Clone, Copy, Debug)]
pub struct ClaimRef<'a> {
    /// The claim's fencing token.
    pub token: Token,
    /// The claim's key.
    pub key: &'a Bytes,
    /// The claim's session.
    pub session: SessionId,
    /// The leader's wall clock when the claim was made.
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim was granted; `None` while it waits.
    pub granted_wall_ms: Option<u64>,
}

/// A session.
#[derive(Clone, Copy, Debug)]
pub struct SessionRef<'a> {
    /// The session's id.
    pub id: SessionId,
    /// The client's description of itself.
    pub owner: &'a str,
    /// The session's TTL.
    pub ttl_ms: u64,
    /// The state's clock at the last renewal.
    pub renewed_ms: u64,
    /// The leader's wall clock when the session was opened.
    pub opened_wall_ms: u64,
    session: &'a Session,
}

impl State {
    /// Iterates over the queues with these names, in order.
    pub fn queues_in(&self, names: &Span) -> impl Iterator<Item = QueueRef<'_>> + use<'_> {
        let names = Interval::from(names);
        let queues = self.queues.from(Bound::Included(&names.start[..]));
        queues.take_while(move |(name, _)| names.contains(name)).map(|(name, queue)| QueueRef { name, queue })
    }

    /// Iterates like [`State::queues_in`], but visits only the queues that have waiters.
    pub fn contended_queues_in(&self, names: &Span) -> impl Iterator<Item = QueueRef<'_>> + use<'_> {
        let names = Interval::from(names);
        let queues = self.queues.contended_from(&names.start);
        queues.take_while(move |(name, _)| names.contains(name)).map(|(name, queue)| QueueRef { name, queue })
    }

    /// The number of claims in all queues.
    pub fn claim_count(&self) -> usize {
        self.queues.claims()
    }

    /// Finds the claim that has this key.
    pub fn claim_ref(&self, key: &[u8]) -> Option<ClaimRef<'_>> {
        let (name, _) = split_claim_key(key)?;
        let queue = self.queues.get(name)?;
        // Most claims are the first of their queue. Finding those needs no search among all keys.
        if let Some((token, first)) = queue.iter().next().filter(|(_, first)| first.key == key) {
            return Some(ClaimRef::new(queue, token, first));
        }
        let (_, token) = self.claim_of(key)?;
        Some(ClaimRef::new(queue, token, queue.get(token)?))
    }

    /// Iterates over these live keys, in order.
    pub fn keys_in(&self, keys: &Span) -> impl Iterator<Item = KeyVersion<&[u8]>> + use<'_> {
        self.keyspace.scan(&Interval::from(keys)).map(PackedVersion::fields)
    }

    /// Iterates over the deletions of these keys that no compaction has removed, and that no later
    /// write has undone. Leaves out claims.
    pub fn deleted_keys_in(&self, keys: &Span) -> impl Iterator<Item = KeyVersion<&[u8]>> + use<'_> {
        self.keyspace.deleted(&Interval::from(keys)).map(PackedVersion::fields)
    }

    /// Finds a live key.
    pub fn key_ref(&self, key: &[u8]) -> Option<KeyVersion<&[u8]>> {
        self.keyspace.get(key).map(PackedVersion::fields)
    }

    /// Iterates over the nodes whose ACL restricts access, and yields each node's key and ACL.
    pub fn node_acls(&self) -> impl Iterator<Item = (&Bytes, &Acl)> {
        self.nodes.iter().map(|(key, node)| (key, &node.record.acl)).filter(|(_, acl)| !acl.is_open())
    }

    /// Iterates over all sessions, in the order of their ids.
    pub fn session_refs(&self) -> impl Iterator<Item = SessionRef<'_>> {
        self.sessions.with_deadlines().map(|(id, session, deadline_ms)| SessionRef::new(id, session, deadline_ms))
    }

    /// Finds a session.
    pub fn session_ref(&self, id: SessionId) -> Option<SessionRef<'_>> {
        self.sessions.with_deadline(id).map(|(session, deadline_ms)| SessionRef::new(id, session, deadline_ms))
    }

    /// Returns the number of a session's keys, and its claims in the order of their keys. Each
    /// claim is a token, and whether it owns its lock. An unknown session has neither.
    pub fn claims_of(&self, id: SessionId) -> (usize, impl Iterator<Item = (Token, bool)>) {
        let keys = self.sessions.get(id).map(|session| &session.keys);
        let claims = keys.into_iter().flat_map(BoundKeys::with_tokens).filter_map(|(key, token)| Some((key, token?)));
        (keys.map_or(0, BoundKeys::len), claims.map(|(key, token)| (token, !self.queues.waits(key, token))))
    }

    /// Whether any session is attached to a connection.
    pub fn has_attached_sessions(&self) -> bool {
        self.sessions.attached > 0
    }
}

impl<'a> QueueRef<'a> {
    /// Number of owners.
    pub fn owning(self) -> usize {
        self.queue.owners()
    }

    /// Number of waiters.
    pub fn waiting(self) -> usize {
        self.queue.waiting()
    }

    /// Iterates over the owners, then the waiters.
    pub fn claims(self) -> impl Iterator<Item = ClaimRef<'a>> {
        self.queue.iter().map(move |(token, claim)| ClaimRef::new(self.queue, token, claim))
    }
}

impl<'a> ClaimRef<'a> {
    fn new(queue: &Queue, token: Token, claim: &'a QueuedClaim) -> Self {
        Self {
            token,
            key: &claim.key,
            session: claim.session,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: (token <= queue.frontier()).then_some(claim.granted_wall_ms),
        }
    }
}

impl<'a> SessionRef<'a> {
    fn new(id: SessionId, session: &'a Session, deadline_ms: u64) -> Self {
        let Session { ttl_ms, opened_wall_ms, .. } = *session;
        let renewed_ms = deadline_ms.saturating_sub(ttl_ms);
        Self { id, owner: &session.owner, ttl_ms, renewed_ms, opened_wall_ms, session }
    }

    /// Returns the session's kind, which determines which callers may act for it.
    pub fn kind(self) -> SessionKind {
        self.session.kind
    }

    /// The user that opened the session; empty for the anonymous user.
    pub fn principal(self) -> &'a str {
        &self.session.principal
    }

    /// The connection that was last attached to the session; 0 if it isn't an attached session.
    pub fn connection(self) -> u64 {
        self.session.connection
    }

    /// The hash of an attached session's password.
    pub fn password(self) -> &'a [u8] {
        &self.session.password
    }

    /// The highest sequence number among the session's writes; 0 for none.
    pub fn sequence(self) -> u64 {
        self.session.retries.highest
    }

    /// Number of the session's keys, claims included.
    pub fn key_count(self) -> usize {
        self.session.keys.len()
    }

    /// Iterates over the session's keys, claims included.
    pub fn keys(self) -> impl Iterator<Item = &'a Bytes> {
        self.session.keys.iter()
    }
}
