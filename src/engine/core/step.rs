//! The context for applying one entry, and the helpers that all commands share.
//!
//! Every change to the state goes through this module. That ensures that each change is recorded in
//! the outcome and in the running hash, and that keys, sessions, queues, expiry times and nodes
//! stay consistent with each other.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::author::Author;
use crate::claims::keys::split_claim_key;
use crate::command::{Revision, SessionId, Token};
use crate::hash::Digest;
use crate::keyspace::{Draft, KeyWrite, PackedVersion};
use crate::levels::LEVEL_AUTHORS;
use crate::outcome::{EndedBy, Event, Grant, Outcome, Tenure};
use crate::sessions::holders::key_holder_ttl_ms;
use crate::state::State;

/// The context for applying one entry: the state, and the entry's effects so far.
pub(crate) struct Step<'a> {
    pub state: &'a mut State,
    pub wall_ms: u64,
    pub outcome: Outcome,
    /// The part of the entry that is being applied.
    pub part: EndedBy,
    /// The author of the revisions that this part creates.
    author: Option<Author>,
    /// The queues in which the set of owners, or an owner's value, changed.
    queues: BTreeSet<Bytes>,
    /// The first sequence number that each attached session used in this entry.
    pub first_numbers: BTreeMap<SessionId, u64>,
    pub digest: Digest,
}

/// Tags that identify each kind of effect in the running hash.
pub(crate) mod tag {
    pub const CLOCK: u8 = 1;
    pub const PUT: u8 = 2;
    pub const DELETE: u8 = 3;
    pub const GRANT: u8 = 4;
    pub const SESSION_END: u8 = 5;
    pub const REMEMBER: u8 = 6;
    pub const SINGLE_WRITE: u8 = 7;
    pub const AUTHOR: u8 = 8;
    pub const LEVEL: u8 = 23;
    pub const END: u8 = 60;
    pub const INSTANCE: u8 = 90;
}

impl<'a> Step<'a> {
    pub fn new(state: &'a mut State, wall_ms: u64) -> Self {
        Self {
            state,
            wall_ms,
            outcome: Outcome::default(),
            part: EndedBy::Expiry,
            author: None,
            queues: BTreeSet::new(),
            first_numbers: BTreeMap::new(),
            digest: Digest::default(),
        }
    }

    /// Advances the state's clock. It never goes backwards.
    pub fn advance(&mut self, clock_ms: u64) {
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| effects.stamp_ms = clock_ms);
        self.state.clock_ms = self.state.clock_ms.max(clock_ms);
        self.digest.tag(tag::CLOCK).number(self.state.clock_ms);
    }

    /// Sets a key to expire `after_ms` from now by the state's clock. `None` clears its expiry
    /// time.
    #[inline]
    pub fn set_end(&mut self, key: &[u8], after_ms: Option<u64>) {
        if after_ms.is_none() && self.state.ends.len() == 0 {
            return;
        }
        self.note_holder(after_ms.map_or(0, key_holder_ttl_ms));
        let end_ms = after_ms.map(|after_ms| self.state.clock_ms.saturating_add(after_ms));
        if self.state.ends.set(key, end_ms) != end_ms {
            self.digest.tag(tag::END).bytes(key).number(end_ms.unwrap_or(0));
        }
    }

    /// Updates the running hash, and returns the outcome.
    pub fn finish(self) -> Outcome {
        let Self { state, mut outcome, queues, digest, .. } = self;
        state.hash = digest.chain(state.hash);
        outcome.queues = queues.into_iter().collect();
        outcome.revision = state.keyspace.revision;
        outcome
    }

    /// Sets the author of the following revisions. Below its level, authors stay unknown.
    pub fn write_as(&mut self, author: Option<Author>) {
        self.author = author.filter(|_| self.state.level >= LEVEL_AUTHORS);
    }

    /// Begins a revision.
    pub fn draft(&self) -> Draft {
        self.state.keyspace.draft(self.wall_ms, self.author.as_ref())
    }

    /// Writes a key, and updates the key lists of its old and new session.
    pub fn put(&mut self, draft: &mut Draft, written: &KeyWrite<'_>) {
        let before = self.state.keyspace.get(written.key).cloned();
        self.put_over(draft, written, before.as_ref());
    }

    /// Like `put`, for a caller that already has the key's live version, `before`.
    pub fn put_over(&mut self, draft: &mut Draft, written: &KeyWrite<'_>, before: Option<&PackedVersion>) {
        self.state.keyspace.put(draft, written, before);
        self.note_end(draft, written.key);
        if before.is_none() {
            let own = if written.claim { split_claim_key(written.key) } else { None };
            self.state.queues.note_key(written.key, own.map(|(name, _)| name));
        }
        let bound = before.and_then(PackedVersion::session);
        let continued = before.filter(|_| !written.anew);
        let token = written.claim.then(|| continued.map_or(draft.revision, PackedVersion::create_revision));
        if bound != written.session || token != before.and_then(PackedVersion::token) {
            self.unbind(bound, written.key);
            if let Some(session) = written.session.and_then(|id| self.state.sessions.get_mut(id)) {
                // Copy the key: a slice of a message would keep the whole message in memory.
                session.keys.insert(Bytes::copy_from_slice(written.key), token);
                let ttl_ms = session.holder_ttl_ms(written.claim);
                self.note_holder(ttl_ms);
            }
        }
    }

    /// Deletes a key, together with its session binding, its expiry time and its record in the
    /// tree.
    pub fn delete(&mut self, draft: &mut Draft, key: &[u8]) -> Option<PackedVersion> {
        let before = self.state.keyspace.delete(draft, key)?;
        self.note_end(draft, key);
        self.unbind(before.session(), key);
        self.set_end(key, None);
        if self.state.nodes.reserves(key) {
            self.node_deleted(key, draft.revision);
        }
        Some(before)
    }

    /// Tells observers if the key that was just written or deleted had an expiry time.
    fn note_end(&self, draft: &mut Draft, key: &[u8]) {
        if self.state.ends.len() > 0 && self.state.ends.get(key).is_some() {
            draft.note_end();
        }
    }

    fn unbind(&mut self, session: Option<SessionId>, key: &[u8]) {
        if let Some(session) = session.and_then(|id| self.state.sessions.get_mut(id)) {
            session.keys.remove(key);
        }
    }

    /// Commits the draft unless it is empty, and returns the newest revision.
    pub fn commit(&mut self, draft: Draft) -> Revision {
        if let Some(change) = self.state.keyspace.commit(draft, self.author.as_ref()) {
            if let Some(author) = &self.author {
                self.digest.tag(tag::AUTHOR).author(author);
            }
            for Event { version, .. } in &change.events {
                let version = version.fields();
                let kind = if version.deleted { tag::DELETE } else { tag::PUT };
                self.digest.tag(kind).number(version.mod_revision).bytes(version.key).bytes(version.value);
                self.digest.number(version.create_revision).number(version.version).session(version.session);
                self.digest.number(version.wall_ms).flag(version.claim);
            }
            self.outcome.changes.push(change);
        }
        self.state.keyspace.revision
    }

    /// Deletes a key. If the key is a claim, releases the claim and adds its queue's name to
    /// `queues`. The caller must then call `settle` for each queue in `queues`.
    pub fn delete_or_release(
        &mut self,
        draft: &mut Draft,
        key: &[u8],
        queues: &mut BTreeSet<Bytes>,
    ) -> Option<PackedVersion> {
        let Some((name, token)) = self.state.claim_of(key) else { return self.delete(draft, key) };
        let before = self.leave_queue(draft, &name, token);
        queues.insert(name);
        before
    }

    /// Returns the name of the queue to which a claim's key belongs.
    pub fn name_of_claim(key: &[u8]) -> Option<Bytes> {
        split_claim_key(key).map(|(name, _)| Bytes::copy_from_slice(name))
    }

    /// Deletes a claim. The caller must then call `settle` for its queue.
    fn leave_queue(&mut self, draft: &mut Draft, name: &Bytes, token: Token) -> Option<PackedVersion> {
        let (queued, owner) = self.state.queues.leave(name, token)?;
        let before = self.delete(draft, &queued.key);
        let ended = Grant { name: name.clone(), key: queued.key.clone(), session: queued.session, token };
        self.outcome.ended.push(ended);
        let session = self.state.sessions.get(queued.session);
        self.outcome.tenures.push(Tenure {
            session_owner: session.map(|session| session.owner.clone()).unwrap_or_default(),
            claimed_wall_ms: queued.claimed_wall_ms,
            granted_wall_ms: owner.then_some(queued.granted_wall_ms),
            session_user: session.map(|session| session.principal.clone()).unwrap_or_default(),
            ttl_ms: session.map_or(0, |session| session.ttl_ms),
            ended_by: self.part,
            value: before.as_ref().map(|before| Tenure::start_of(before.value())).unwrap_or_default(),
            is_name_public: false,
        });
        if owner {
            self.queues.insert(name.clone());
        }
        before
    }

    /// Deletes claims in the draft's revision, and grants the lock to the waiters that those claims
    /// blocked.
    pub fn end_claims(&mut self, draft: &mut Draft, claims: &[(Bytes, Token)]) {
        let mut left = BTreeSet::new();
        for (name, token) in claims {
            if self.leave_queue(draft, name, *token).is_some() {
                left.insert(name);
            }
        }
        for name in left {
            self.settle(name);
        }
    }

    /// Grants all claims of a queue that can now be owners.
    pub fn settle(&mut self, name: &Bytes) {
        let tokens = self.state.queues.settle(name, self.wall_ms);
        if tokens.is_empty() {
            return;
        }
        self.queue_changed(name);
        let Some(queue) = self.state.queues.get(name) else {
            return;
        };
        for token in tokens {
            let Some(queued) = queue.get(token) else {
                continue;
            };
            self.digest.tag(tag::GRANT).number(token).number(self.wall_ms);
            let granted = Grant { name: name.clone(), key: queued.key.clone(), session: queued.session, token };
            self.outcome.granted.push(granted);
        }
    }

    /// Notes that a queue's owners, or an owner's value, changed.
    pub fn queue_changed(&mut self, name: &Bytes) {
        if !self.queues.contains(name) {
            self.queues.insert(name.clone());
        }
    }
}
