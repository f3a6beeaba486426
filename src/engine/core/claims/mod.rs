//! Claims on names: the one primitive behind locks, elections and semaphores.
//!
//! A claim consists of a key and a position in the name's queue. The key is `<name>/<session>`,
//! with the session id as sixteen hex digits, and an optional `-<suffix>`. The revision that
//! creates the key is the fencing token. Granting a claim creates no revision, because earlier
//! revisions already determine the owners.
//!
//! A put can create a claim too, which is how clients of other protocols take locks. Such a client
//! chooses the part of the key after the last slash. A key that merely looks like a claim's key
//! isn't a claim.

pub mod calls;
pub(crate) mod keys;
pub(crate) mod queues;
pub mod remark;
pub(crate) mod withdrawal;

use bytes::Bytes;

use self::calls::Call;
use self::keys::{claim_key, split_claim_key};
use self::queues::QueuedClaim;
use crate::check::check_limit;
use crate::command::{ATTEMPT_DRAWN, Claim, Mode, SessionId, SessionKind, Token, Which};
use crate::keyspace::span::below;
use crate::keyspace::{KeyWrite, PackedVersion, name as readable};
use crate::levels::LEVEL_CALLS;
use crate::limits::{PERMITS_SET_MAX, SESSION_KEYS_MAX};
use crate::outcome::{ClaimView, Reply};
use crate::refusal::Refusal;
use crate::state::State;
use crate::step::Step;

/// The lowest session id that has sixteen hex digits without leading zeros.
const FULL_LENGTH: u64 = 1 << 60;

/// Tags that identify this module's effects in the running hash. [`Step`] defines further tags.
mod tag {
    pub const JOIN: u8 = 30;
    pub const ATTEMPT: u8 = 31;
    pub const PERMITS: u8 = 32;
    pub const CALLS: u8 = 33;
}

impl Step<'_> {
    pub fn claim(&mut self, claim: &Claim) -> Result<Reply, Refusal> {
        let session = self.state.sessions.alive(claim.session, self.state.clock_ms)?;
        let keys = session.keys.len();
        let key = self.state.own_claim_key(&claim.name, claim.session, &claim.suffix);
        if let Some(version) = self.state.keyspace.get(&key) {
            if !version.is_claim() {
                return Err(Refusal::KeyNotClaim(readable(&key)));
            }
            let token = version.create_revision();
            return self.claim_again(claim, token);
        }
        self.state.refuse_node(&key)?;
        self.admit(claim)?;
        check_limit("session keys", keys + 1, SESSION_KEYS_MAX)?;
        let token = self.join(claim, &key);
        if claim.call != 0 {
            self.set_calls(&claim.name, token, vec![Call { id: claim.call, attempt: claim.attempt }]);
        }
        self.claimed(&claim.name, token)
    }

    /// Handles a repeated request for an existing claim. The claim keeps its position in the queue.
    fn claim_again(&mut self, claim: &Claim, token: Token) -> Result<Reply, Refusal> {
        let queue = self.state.queues.get(&claim.name).ok_or(Refusal::TokenStale { token })?;
        let queued = queue.get(token).ok_or(Refusal::TokenStale { token })?;
        if !queue.is_alike(queued.mode, claim.mode) {
            return Err(Refusal::ModeMismatch);
        }
        if claim.only_if_free && !queue.is_owner(token) {
            let (in_front, queued) = queue.iter().next().unwrap_or((token, queued));
            return Err(Refusal::LockHeld { owner: queued.session, token: in_front });
        }
        #[cfg(madsim)]
        if claim.attempt < queued.attempt && queued.attempt < ATTEMPT_DRAWN {
            ringfence_probes::hit(ringfence_probes::marks::ATTEMPT_OVERTAKEN);
        }
        let is_latest = claim.attempt > queued.attempt || claim.attempt >= ATTEMPT_DRAWN;
        if self.keeps_calls() {
            let mut calls = queued.all_calls();
            Call { id: claim.call, attempt: claim.attempt }.join(&mut calls);
            self.set_calls(&claim.name, token, calls);
        }
        if is_latest && let Some(queued) = self.state.queues.claim_mut(&claim.name, token) {
            queued.attempt = claim.attempt;
            self.digest.tag(tag::ATTEMPT).number(token).number(claim.attempt);
        }
        self.claimed(&claim.name, token)
    }

    fn keeps_calls(&self) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(LastCallTakesClaim => return false);
        self.state.level >= LEVEL_CALLS
    }

    pub fn set_calls(&mut self, name: &[u8], token: Token, calls: Vec<Call>) {
        self.digest.tag(tag::CALLS).number(token).number(calls.len() as u64);
        for call in &calls {
            self.digest.number(call.id).number(call.attempt);
        }
        if let Some(queued) = self.state.queues.claim_mut(name, token) {
            queued.calls = calls.into();
        }
    }

    fn claimed(&self, name: &Bytes, token: Token) -> Result<Reply, Refusal> {
        self.state.claim_view(name, token).map(Reply::Claimed).ok_or(Refusal::TokenStale { token })
    }

    /// Checks that the queue accepts a new claim.
    fn admit(&self, claim: &Claim) -> Result<(), Refusal> {
        let Some(queue) = self.state.queues.get(&claim.name) else {
            return Ok(());
        };
        if let Mode::Semaphore(actual) = claim.mode
            && let Some(expected) = queue.named_permits().filter(|expected| *expected != actual)
        {
            return Err(Refusal::PermitsMismatch { expected, actual });
        }
        match queue.obstacle(claim.mode).filter(|_| claim.only_if_free) {
            Some((token, queued)) => Err(Refusal::LockHeld { owner: queued.session, token }),
            None => Ok(()),
        }
    }

    pub fn join(&mut self, claim: &Claim, key: &Bytes) -> Token {
        let mut draft = self.draft();
        let token = draft.revision;
        let written = KeyWrite { key, value: &claim.value, session: Some(claim.session), claim: true, anew: false };
        self.put(&mut draft, &written);
        let name = key.slice(..claim.name.len());
        let queued = QueuedClaim {
            key: key.clone(),
            session: claim.session,
            suffix: key.slice(key.len() - claim.suffix.len()..),
            mode: claim.mode,
            attempt: claim.attempt,
            calls: Box::default(),
            claimed_wall_ms: self.wall_ms,
            granted_wall_ms: 0,
        };
        self.join_queue(&name, token, queued);
        self.commit(draft);
        self.settle(&name);
        token
    }

    fn join_queue(&mut self, name: &Bytes, token: Token, queued: QueuedClaim) {
        self.digest.tag(tag::JOIN).number(token).mode(queued.mode).number(queued.attempt);
        let state = &mut *self.state;
        if state.queues.get(name).is_none() {
            // Check whether any other key begins with `<name>/`. The scan also finds the new
            // claim's own key, so take two keys from it.
            let is_mixed = state.keyspace.scan(&below(name)).take(2).any(|version| version.key() != &queued.key[..]);
            state.queues.join(name, token, queued);
            state.queues.set_mixed(name, is_mixed);
        } else {
            state.queues.join(name, token, queued);
        }
    }

    /// Turns a key that was just put into a claim, and returns the queue's name. The caller must
    /// then call `settle` for that queue.
    pub fn join_by_put(&mut self, key: &Bytes, session: SessionId, token: Token) -> Option<Bytes> {
        let (name, _) = split_claim_key(key)?;
        let name = key.slice(..name.len());
        let queued = QueuedClaim {
            key: key.clone(),
            session,
            suffix: Bytes::new(),
            mode: Mode::Exclusive,
            attempt: 0,
            calls: Box::default(),
            claimed_wall_ms: self.wall_ms,
            granted_wall_ms: 0,
        };
        self.join_queue(&name, token, queued);
        Some(name)
    }

    pub fn release(&mut self, name: &Bytes, session: SessionId, which: &Which) -> Result<Reply, Refusal> {
        #[cfg(madsim)]
        ringfence_probes::plant!(ReleaseFreesSuccessor if self.is_gone(name, which) => return self.free_first(name));
        let token = match which {
            Which::Token(token) => *token,
            Which::Suffix(suffix) | Which::Attempt { suffix, .. } => {
                let key = self.state.own_claim_key(name, session, suffix);
                let claim = self.state.keyspace.get(&key).filter(|version| version.is_claim());
                claim.ok_or(Refusal::TokenStale { token: 0 })?.create_revision()
            }
        };
        #[cfg(madsim)]
        if self.state.queued(name, token).is_none() {
            ringfence_probes::hit(ringfence_probes::marks::RELEASED_TOO_LATE);
        }
        let queued = self.state.queued(name, token).ok_or(Refusal::TokenStale { token })?;
        if queued.session != session {
            return Err(Refusal::NotOwner("the claim belongs to another session".to_owned()));
        }
        let stale = Refusal::TokenStale { token: 0 };
        let may_be_shared =
            || self.keeps_calls() && (self.state.is_owner(name, token) || queued.calls.iter().any(|call| call.id != 0));
        if matches!(which, Which::Attempt { attempt, .. } if *attempt != queued.attempt || may_be_shared()) {
            return Err(stale);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(CancelledWaiterStays if !self.state.is_owner(name, token) => return Err(stale));
        self.force_release(name, token)
    }

    pub fn force_release(&mut self, name: &Bytes, token: Token) -> Result<Reply, Refusal> {
        let view = self.state.claim_view(name, token).ok_or(Refusal::TokenStale { token })?;
        let mut draft = self.draft();
        self.end_claims(&mut draft, &[(view.name.clone(), token)]);
        self.commit(draft);
        Ok(Reply::Released(view))
    }

    pub fn set_permits(&mut self, name: &Bytes, permits: u32) -> Result<Reply, Refusal> {
        let before = self.state.queues.set_permits_of(name);
        let is_counted = self.state.queues.get(name).is_some_and(|queue| queue.permits().is_some());
        if permits == 0 && before.is_some() && is_counted {
            let why = "the semaphore's permits can't be unset while it has claims; release them first";
            return Err(Refusal::InvalidArgument(why.to_owned()));
        }
        if before.is_none() {
            check_limit("names with permits", self.state.queues.set_permits_len() + 1, PERMITS_SET_MAX)?;
        }
        // Copy the name: a slice of a message would keep the whole message in memory.
        let name = Bytes::copy_from_slice(name);
        self.state.queues.set_permits(&name, (permits > 0).then_some(permits));
        self.digest.tag(tag::PERMITS).bytes(&name).number(permits.into());
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| effects.permits.push((name.to_vec(), permits)));
        #[cfg(madsim)]
        if self.state.queues.get(&name).is_some_and(|queue| queue.owners() > permits as usize && queue.is_semaphore()) {
            ringfence_probes::hit(ringfence_probes::marks::OWNERS_ABOVE_PERMITS);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(PermitsGrantNobody => return Ok(Reply::PermitsSet));
        self.settle(&name);
        Ok(Reply::PermitsSet)
    }

    pub fn proclaim(
        &mut self,
        name: &Bytes,
        session: SessionId,
        token: Token,
        value: &Bytes,
    ) -> Result<Reply, Refusal> {
        let queued = self.state.queued(name, token).ok_or(Refusal::TokenStale { token })?;
        if queued.session != session {
            return Err(Refusal::NotOwner("the claim belongs to another session".to_owned()));
        }
        self.state.sessions.alive(session, self.state.clock_ms)?;
        if !self.state.is_owner(name, token) {
            return Err(Refusal::NotOwner("the claim still waits".to_owned()));
        }
        let key = queued.key.clone();
        let mut draft = self.draft();
        self.put(&mut draft, &KeyWrite { key: &key, value, session: Some(session), claim: true, anew: false });
        self.commit(draft);
        self.queue_changed(&key.slice(..name.len()));
        Ok(Reply::Proclaimed)
    }
}

impl State {
    pub(crate) fn queued(&self, name: &[u8], token: Token) -> Option<&QueuedClaim> {
        self.queues.get(name)?.get(token)
    }

    /// Whether the claim with this token currently owns the named lock.
    pub(crate) fn is_owner(&self, name: &[u8], token: Token) -> bool {
        self.queues.get(name).is_some_and(|queue| queue.is_owner(token))
    }

    /// Returns the key of a session's claim on a name, whether or not the claim exists yet. If the
    /// session is an etcd lease, the key omits the session id's leading zeros, as etcd clients do.
    pub(crate) fn own_claim_key(&self, name: &[u8], session: SessionId, suffix: &[u8]) -> Bytes {
        let key = claim_key(name, session, suffix);
        if session.0 >= FULL_LENGTH || !suffix.is_empty() {
            return key;
        }
        let short = Bytes::from([name, format!("/{:x}", session.0).as_bytes()].concat());
        let is_own = |version: &PackedVersion| version.is_claim() && version.session() == Some(session);
        let has_claim = |key: &[u8]| self.keyspace.get(key).is_some_and(is_own);
        let is_lease = || self.sessions.get(session).is_some_and(|session| session.kind == SessionKind::Lease);
        if has_claim(&short) || (is_lease() && !has_claim(&key)) { short } else { key }
    }

    /// Returns the queue's name and the token, if this key is a claim.
    pub(crate) fn claim_of(&self, key: &[u8]) -> Option<(Bytes, Token)> {
        let version = self.keyspace.get(key).filter(|version| version.is_claim())?;
        let (name, _) = split_claim_key(key)?;
        Some((Bytes::copy_from_slice(name), version.create_revision()))
    }

    /// Builds the view of a claim that replies and queries return.
    pub(crate) fn claim_view(&self, name: &[u8], token: Token) -> Option<ClaimView> {
        let queue = self.queues.get(name)?;
        let queued = queue.get(token)?;
        let version = self.keyspace.get(&queued.key)?;
        let session = self.sessions.get(queued.session)?;
        Some(ClaimView {
            name: queued.key.slice(..name.len()),
            key: queued.key.clone(),
            session: queued.session,
            session_owner: session.owner.to_string(),
            suffix: queued.suffix.clone(),
            token,
            mode: queued.mode,
            owner: queue.is_owner(token),
            value: version.unpack().value,
            claimed_wall_ms: queued.claimed_wall_ms,
            granted_wall_ms: queued.granted_wall_ms,
            mod_revision: version.mod_revision(),
        })
    }
}
