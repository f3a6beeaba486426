//! The queue of claims for each name. A queue is ordered by token, and tracks which of its claims
//! are owners.
//!
//! Invariants:
//!
//! - The owners are the longest run of compatible claims at the front of the queue: one exclusive
//!   claim, or consecutive shared claims, or at most one semaphore claim per permit.
//!   [`Queues::settle`] restores this invariant after every change. That takes only O(log n) per
//!   granted claim, because the remaining owners stay compatible when a claim leaves.
//! - All semaphore claims in a queue specify the same number of permits, unless the permits were
//!   set explicitly. An explicit setting overrides the number in the claims. After the setting is
//!   lowered, there may be more owners than permits until enough owners have left.
//! - A queue is never empty, so it always has an owner.
//! - An owner stays an owner until it leaves, because new claims always join at the back.
//! - The index of contended names lists exactly the queues that have waiters.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use super::calls::Call;
use super::keys::split_claim_key;
use crate::command::{Mode, SessionId, Token};

/// All queues, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Queues {
    by_name: OrdMap<Bytes, Arc<Queue>>,
    /// The explicitly set permits, by name. A name stays here even when it has no claims.
    permits: OrdMap<Bytes, u32>,
    /// The names whose queues have waiters, so that a search for waiters visits no other queue.
    contended: OrdSet<Bytes>,
    /// The number of claims in all queues.
    claims: usize,
}

/// The claims of one name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Queue {
    claims: OrdMap<Token, Arc<QueuedClaim>>,
    /// The number of owners.
    owners: usize,
    /// The highest token among the owners, 0 if there are none.
    frontier: Token,
    /// Whether keys that aren't this queue's claims may exist under `<name>/`; see
    /// [`Self::is_mixed`].
    mixed: bool,
    /// Whether [`Queues::contended`] has the queue's name.
    is_listed: bool,
    /// If the queue has semaphore claims: the number of permits, and the number of those claims.
    semaphores: Option<(u32, u64)>,
    /// The explicitly set permits, which override the number in the claims.
    set_permits: Option<u32>,
}

/// A claim's record in its queue. The claim's value and mod revision are stored with its key, in
/// the keyspace.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QueuedClaim {
    pub key: Bytes,
    pub session: SessionId,
    pub suffix: Bytes,
    pub mode: Mode,
    pub attempt: u64,
    /// The calls that asked for the claim. Empty if they are unknown: the claim is older than
    /// level 5, or comes from a put or a backup.
    pub calls: Box<[Call]>,
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim got the lock; 0 while it waits.
    pub granted_wall_ms: u64,
}

impl QueuedClaim {
    /// Returns the claim's calls, with a stand-in if they are unknown.
    pub fn all_calls(&self) -> Vec<Call> {
        if self.calls.is_empty() { vec![Call { id: 0, attempt: self.attempt }] } else { self.calls.to_vec() }
    }
}

impl Queues {
    pub fn get(&self, name: &[u8]) -> Option<&Queue> {
        self.by_name.get(name).map(|queue| &**queue)
    }

    fn get_mut(&mut self, name: &[u8]) -> Option<&mut Queue> {
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    /// How many names have a queue.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns the queues in name order.
    pub fn iter(&self) -> impl Iterator<Item = &Queue> {
        self.by_name.values().map(|queue| &**queue)
    }

    /// Returns the queues from `start` on, in name order.
    pub fn from(&self, start: Bound<&[u8]>) -> impl Iterator<Item = (&Bytes, &Queue)> + Send + use<'_> {
        let names = self.by_name.range::<_, [u8]>((start, Bound::Unbounded));
        names.map(|(name, queue)| (name, &**queue))
    }

    /// Returns the queues that have waiters, from `start` on, in name order.
    pub fn contended_from(&self, start: &[u8]) -> impl Iterator<Item = (&Bytes, &Queue)> + use<'_> {
        let names = self.contended.range::<_, [u8]>((Bound::Included(start), Bound::Unbounded));
        names.filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Whether the existing claim with this key and token waits. Visits no queue without waiters.
    pub fn waits(&self, key: &[u8], token: Token) -> bool {
        if self.contended.is_empty() {
            return false;
        }
        let name = split_claim_key(key).map(|(name, _)| name).filter(|name| self.contended.contains(*name));
        name.and_then(|name| self.get(name)).is_some_and(|queue| token > queue.frontier)
    }

    /// The number of claims in all queues.
    pub fn claims(&self) -> usize {
        self.claims
    }

    /// Puts a claim at the end of a queue. The caller must then call [`Self::settle`].
    pub fn join(&mut self, name: &Bytes, token: Token, queued: QueuedClaim) {
        let set_permits = self.permits.get(name).copied();
        let queue = Arc::make_mut(self.by_name.entry(name.clone()).or_default());
        queue.set_permits = set_permits;
        debug_assert!(queue.claims.get_max().is_none_or(|(last, _)| *last < token), "tokens only grow");
        queue.count(queued.mode, 1);
        queue.claims.insert(token, Arc::new(queued));
        self.claims += 1;
    }

    /// Records that a key was created: marks a queue as mixed (see `Queue::is_mixed`) if the key
    /// begins with the queue's name and a slash. If the key is a claim, `own` names the claim's
    /// queue, and that queue isn't marked.
    pub fn note_key(&mut self, key: &[u8], own: Option<&[u8]>) {
        if self.by_name.is_empty() {
            return;
        }
        let names = key.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(slash, _)| &key[..slash]);
        for name in names.filter(|name| Some(*name) != own) {
            if self.get(name).is_some_and(|queue| !queue.mixed) {
                self.set_mixed(name, true);
            }
        }
    }

    /// See [`Queue::is_mixed`].
    pub fn set_mixed(&mut self, name: &[u8], is_mixed: bool) {
        if let Some(queue) = self.get_mut(name) {
            queue.mixed = is_mixed;
        }
    }

    /// Removes a claim. Returns the claim, and whether it was an owner. The caller must then call
    /// [`Self::settle`].
    pub fn leave(&mut self, name: &[u8], token: Token) -> Option<(Arc<QueuedClaim>, bool)> {
        let queue = Arc::make_mut(self.by_name.get_mut(name)?);
        let owner = queue.is_owner(token);
        let queued = queue.claims.remove(&token)?;
        self.claims -= 1;
        queue.count(queued.mode, -1);
        #[cfg(madsim)]
        ringfence_probes::plant!(ReaderOvertakesWriter if token > queue.frontier => return Some((queued, owner)));
        if owner {
            queue.owners -= 1;
            if queue.frontier == token {
                queue.frontier = queue.claims.get_prev(&token).map_or(0, |(before, _)| *before);
            }
        }
        Some((queued, owner))
    }

    /// Grants all claims that can now be owners, and returns their tokens in order. Removes the
    /// queue if it is empty.
    pub fn settle(&mut self, name: &[u8], wall_ms: u64) -> Vec<Token> {
        let mut granted = Vec::new();
        let Some((name_kept, queue)) = self.by_name.get_key_value_mut(name) else {
            return granted;
        };
        let queue = Arc::make_mut(queue);
        while let Some((token, queued)) = queue.next() {
            if !queue.admits(queued.mode) {
                break;
            }
            if let Some(queued) = queue.claims.get_mut(&token) {
                Arc::make_mut(queued).granted_wall_ms = wall_ms;
            }
            queue.owners += 1;
            queue.frontier = token;
            granted.push(token);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(ReaderOvertakesWriter => granted.extend(queue.overtakers()));
        queue.update_listing(name_kept, &mut self.contended);
        if queue.claims.is_empty() {
            self.by_name.remove(name);
        }
        granted
    }

    /// The permits that were set for a name.
    pub fn set_permits_of(&self, name: &[u8]) -> Option<u32> {
        self.permits.get(name).copied()
    }

    /// Returns all explicitly set permits, ordered by name.
    pub fn all_set_permits(&self) -> impl Iterator<Item = (&Bytes, u32)> + Send {
        self.permits.iter().map(|(name, permits)| (name, *permits))
    }

    /// The number of names with explicitly set permits.
    pub fn set_permits_len(&self) -> usize {
        self.permits.len()
    }

    /// Sets a name's number of permits. `None` removes the setting, so that the claims specify the
    /// number. The caller must then call [`Self::settle`].
    pub fn set_permits(&mut self, name: &Bytes, permits: Option<u32>) {
        match permits {
            Some(permits) => drop(self.permits.insert(name.clone(), permits)),
            None => drop(self.permits.remove(name)),
        }
        if let Some(queue) = self.get_mut(name) {
            queue.set_permits = permits;
            if let (Some((counted, _)), Some(permits)) = (&mut queue.semaphores, permits) {
                *counted = permits;
            }
        }
    }

    /// Returns a claim, for a change of its attempt number or its calls.
    pub fn claim_mut(&mut self, name: &[u8], token: Token) -> Option<&mut QueuedClaim> {
        self.get_mut(name)?.claims.get_mut(&token).map(Arc::make_mut)
    }

    /// Restores a claim from a snapshot, which lists claims by name and token. The claim keeps its
    /// stored grant time, but its position in the queue decides whether it is an owner. A semaphore
    /// gets at least `owners_min` owners, because it can have more owners than permits after the
    /// permits were lowered.
    ///
    /// # Errors
    /// A description of the problem with the claim.
    pub fn restore(
        &mut self,
        name: &Bytes,
        token: Token,
        queued: QueuedClaim,
        owners_min: usize,
    ) -> Result<(), String> {
        if self.get(name).and_then(|queue| queue.claims.get_max()).is_some_and(|(last, _)| *last >= token) {
            return Err(format!("claim {token} is out of order"));
        }
        let granted_wall_ms = queued.granted_wall_ms;
        let is_semaphore = matches!(queued.mode, Mode::Semaphore(_));
        self.join(name, token, queued);
        if !self.settle(name, granted_wall_ms).is_empty() {
            return Ok(());
        }
        if let Some(queue) = self.by_name.get_mut(name).map(Arc::make_mut)
            && queue.owners < owners_min
            && queue.waiting() == 1
            && is_semaphore
            && queue.is_semaphore()
        {
            (queue.owners, queue.frontier) = (queue.owners + 1, token);
            queue.update_listing(name, &mut self.contended);
            return Ok(());
        }
        if granted_wall_ms == 0 {
            return Ok(());
        }
        Err(format!("claim {token} waits and was granted"))
    }

    /// Checks the module's invariants. O(n).
    ///
    /// # Errors
    /// A description of the broken invariant.
    pub fn verify(&self) -> Result<(), String> {
        let (mut claims, mut contended) = (0, Vec::new());
        for (name, queue) in &self.by_name {
            queue.verify().map_err(|broken| format!("queue {}: {broken}", String::from_utf8_lossy(name)))?;
            claims += queue.claims.len();
            contended.extend((queue.waiting() > 0).then_some(name));
        }
        if claims != self.claims || !self.contended.iter().eq(contended) {
            return Err("the count of claims or the contended names don't match the queues".to_owned());
        }
        Ok(())
    }
}

impl Queue {
    pub fn get(&self, token: Token) -> Option<&QueuedClaim> {
        self.claims.get(&token).map(|queued| &**queued)
    }

    pub fn is_owner(&self, token: Token) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(ReaderOvertakesWriter if self.overtakers().any(|it| it == token) => return true);
        token <= self.frontier && self.claims.contains_key(&token)
    }

    /// Whether keys that aren't this queue's claims may exist under `<name>/`. If false, a range
    /// read of that prefix can be answered from the queue alone. Once the flag is true, it stays
    /// true until the queue is empty. The flag affects only speed, never results.
    pub fn is_mixed(&self) -> bool {
        self.mixed
    }

    /// The highest token among the owners, 0 if there are none.
    pub fn frontier(&self) -> Token {
        self.frontier
    }

    pub fn owners(&self) -> usize {
        self.owners
    }

    pub fn waiting(&self) -> usize {
        self.claims.len() - self.owners
    }

    /// All claims in order: the owners, then the waiters.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (Token, &QueuedClaim)> + Send + '_ {
        self.claims.iter().map(|(token, queued)| (*token, &**queued))
    }

    /// Returns the claims with tokens from `min` to `max` inclusive, in order.
    pub fn between(&self, min: Token, max: Token) -> impl DoubleEndedIterator<Item = (Token, &QueuedClaim)> {
        let claims = (min <= max).then(|| self.claims.range(min..=max));
        claims.into_iter().flatten().map(|(token, queued)| (*token, &**queued))
    }

    /// The claims that wait, in order.
    pub fn waiters(&self) -> impl Iterator<Item = (Token, &QueuedClaim)> {
        let behind = (Bound::Excluded(self.frontier), Bound::Unbounded);
        self.claims.range(behind).map(|(token, queued)| (*token, &**queued))
    }

    /// Whether the owners are semaphore claims.
    pub fn is_semaphore(&self) -> bool {
        self.claims.get_min().is_some_and(|(_, first)| matches!(first.mode, Mode::Semaphore(_)))
    }

    /// Whether two modes count as equal. If the permits were set explicitly, all semaphore modes
    /// count as equal.
    pub fn is_alike(&self, mode: Mode, other: Mode) -> bool {
        mode == other
            || (self.set_permits.is_some() && matches!((mode, other), (Mode::Semaphore(_), Mode::Semaphore(_))))
    }

    /// Returns the number of permits that the existing semaphore claims specify, and that a new
    /// claim must therefore specify too. `None` if the queue has no semaphore claims, or if the
    /// permits were set explicitly.
    pub fn named_permits(&self) -> Option<u32> {
        self.permits().filter(|_| self.set_permits.is_none())
    }

    /// The number of permits, if there is a semaphore claim.
    pub fn permits(&self) -> Option<u32> {
        self.semaphores.map(|(permits, _)| permits)
    }

    /// Returns the claim, if any, that would block a new claim of this mode. If the mode is
    /// compatible with the owners, that is the first waiter. Otherwise it is the oldest owner.
    pub fn obstacle(&self, mode: Mode) -> Option<(Token, &QueuedClaim)> {
        if self.admits(mode) { self.next() } else { self.iter().next() }
    }

    /// Returns the first waiter.
    fn next(&self) -> Option<(Token, &QueuedClaim)> {
        self.waiters().next()
    }

    /// Whether a new claim of this mode is compatible with all current owners.
    fn admits(&self, mode: Mode) -> bool {
        let Some((_, first)) = self.claims.get_min().filter(|_| self.owners > 0) else {
            return true;
        };
        match (first.mode, mode) {
            (Mode::Shared, Mode::Shared) => true,
            (Mode::Semaphore(permits), Mode::Semaphore(_)) => {
                let permits = self.permits().unwrap_or(permits) as usize;
                #[cfg(madsim)]
                ringfence_probes::plant!(SemaphoreOneTooMany => return self.owners <= permits);
                self.owners < permits
            }
            _ => false,
        }
    }

    fn verify(&self) -> Result<(), String> {
        let mut expected = Queue { set_permits: self.set_permits, ..Queue::default() };
        for (token, queued) in &self.claims {
            if let Mode::Semaphore(permits) = queued.mode
                && self.named_permits().is_some_and(|named| named != permits)
            {
                return Err(format!("claim {token} names {permits} permits"));
            }
            expected.count(queued.mode, 1);
            expected.claims.insert(*token, queued.clone());
            // An existing owner keeps the semaphore when the number of permits is lowered.
            let stays = self.set_permits.is_some() && *token <= self.frontier && self.is_semaphore();
            let admitted = expected.admits(queued.mode) || (stays && matches!(queued.mode, Mode::Semaphore(_)));
            if expected.owners + 1 == expected.claims.len() && admitted {
                expected.owners += 1;
                expected.frontier = *token;
            }
        }
        let figures = |queue: &Queue| (queue.owners, queue.frontier, queue.semaphores);
        if self.owners == 0 || figures(self) != figures(&expected) {
            return Err(format!("owners are {:?} and should be {:?}", figures(self), figures(&expected)));
        }
        Ok(())
    }

    /// Adds the queue's name to `contended` if the queue has waiters, and otherwise removes it.
    fn update_listing(&mut self, name: &Bytes, contended: &mut OrdSet<Bytes>) {
        match (self.is_listed, self.waiting() > 0) {
            (false, true) => drop(contended.insert(name.clone())),
            (true, false) => drop(contended.remove(name)),
            _ => return,
        }
        self.is_listed = !self.is_listed;
    }

    /// Adjusts the count of semaphore claims.
    fn count(&mut self, mode: Mode, change: i64) {
        if let Mode::Semaphore(permits) = mode {
            let before = self.semaphores.map_or(0, |(_, claims)| claims);
            let claims = before.saturating_add_signed(change);
            self.semaphores = (claims > 0).then_some((self.set_permits.unwrap_or(permits), claims));
        }
    }
}
