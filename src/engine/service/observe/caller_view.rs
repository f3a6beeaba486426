//! The part of this member's state and [history](crate::observe::timeline) that one caller may see.
//!
//! An ordinary query is refused if it touches data that the caller may not see. A search through
//! [`Visible`] leaves such data out instead. The search needs no leader. It runs on a blocking
//! thread, against a clone of the state.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_core::{
    KeyVersion, SessionId, SessionKind, Span, State,
    access::{Access, ActsFor, GrantsOf, MayClose, Rights},
    inspect::{ClaimRef, QueueRef, SessionRef},
    query::{ClaimByKey, EndOf, Queue, QueueAnswer, Stats, StatsAnswer},
    tree::NodeCount,
};
use ringfence_proto::v1::{Period, RecordedHold};

pub use super::keyset::KeySet;
use super::needle::Needle;
use super::timeline::{ElectionNames, History, HoldsSnapshot, Load, LockHistory, Roster};
use crate::{
    ServiceError,
    access::authorization::{self, Need, Principal, everything, tree_keys},
    calls::service::Service,
    errors::Result,
};

/// A caller's effective rights. Callers with equal rights see the same data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    pub admin: bool,
    pub read: KeySet,
    pub write: KeySet,
    pub lock: KeySet,
    /// The lock names whose owners and waiters the caller may see.
    pub(super) see: KeySet,
    /// Like `read`, but with the ZooKeeper nodes whose values only their ACLs may show. The caller
    /// may see who holds them, unless an ACL hides their names.
    pub(super) listed: KeySet,
    user: String,
}

impl Permissions {
    fn of(principal: &Principal, state: &State) -> Self {
        let (access, user) = (state.read(&Access).unwrap_or_default(), principal.name().to_owned());
        let may_all = !access.enforced || principal.has_the_machine();
        let own = access.users.iter().find(|known| known.name == user);
        let roles = access.roles.iter().filter(|role| own.is_some_and(|own| own.roles.contains(&role.name)));
        let keys = |has: fn(Rights) -> bool| {
            let rules = roles.clone().flat_map(|role| &role.rules).filter(|rule| has(rule.rights));
            if may_all { KeySet::of([&everything()]) } else { KeySet::of(rules.map(|rule| &rule.span)) }
        };
        let has_tree = state.read(&NodeCount) != Ok(0);
        let past_acls = |keys: KeySet| match has_tree && !keys.is_everything() {
            true => tree_keys().iter().fold(keys, |keys, nodes| keys.without(nodes)),
            false => keys,
        };
        let grants = state.read(&GrantsOf(&user)).unwrap_or_default();
        Self {
            admin: may_all || grants.allow(&everything(), Rights { admin: true, ..Rights::default() }),
            read: past_acls(keys(|rights| rights.read)),
            write: past_acls(keys(|rights| rights.write)),
            listed: keys(|rights| rights.read),
            lock: keys(|rights| rights.lock),
            see: keys(|rights| rights.read || rights.lock),
            user,
        }
    }
}

impl Service {
    /// Returns the caller's rights by the locally applied rules.
    pub fn permissions(&self) -> Result<Permissions> {
        authorization::check(self.member(), self.principal(), &Vec::new())?;
        Ok(Permissions::of(self.principal(), &self.member().replica.state().1))
    }

    /// Counts a request against the caller's rate limit, and runs a search under the limits for
    /// long reads.
    pub async fn browse<T: Send + 'static>(&self, search: impl FnOnce(&Visible) -> T + Send + 'static) -> Result<T> {
        self.count().await?;
        self.survey(search).await
    }

    /// Runs a search like [`Service::browse`], but doesn't count it against the caller's rate. Use
    /// it for summaries that the protocol caches.
    pub async fn survey<T: Send + 'static>(&self, search: impl FnOnce(&Visible) -> T + Send + 'static) -> Result<T> {
        let service = self.clone();
        self.read_long(move || Visible::to(&service).map(|visible| search(&visible))).await?
    }

    pub fn roster(&self) -> Roster {
        self.member().history.roster.lock().clone()
    }

    /// Lists the cluster's outages that ended at this time or later, oldest first.
    pub fn outages(&self, since_wall_ms: u64) -> Vec<Period> {
        self.member().history.outages.lock().since(since_wall_ms).collect()
    }

    /// Whether ZooKeeper's tree exists, and so reserves the keys of its nodes.
    pub fn has_tree(&self) -> bool {
        crate::access::authorization::has_tree(&self.member().replica)
    }

    /// Marks a name as an election, so that operators see it listed as one. Does nothing unless the
    /// caller may campaign for that name.
    pub fn note_election(&self, name: &Bytes) {
        if self.is_allowed(&Need::Lock(Span::Key(name.clone()))) {
            self.member().history.elections.mark(name);
        }
    }
}

/// One state and its history, filtered by one caller's rights.
pub struct Visible {
    pub(super) state: State,
    stats: StatsAnswer,
    may: Permissions,
    holds: HoldsSnapshot,
    elections: ElectionNames,
    history: Arc<History>,
}

/// A claim or key that is bound to a session, and that the caller may see.
#[derive(Clone, Debug)]
pub enum Bond {
    /// A claim that owns this lock.
    Holds(Bytes),
    /// A claim that waits for this lock.
    Waits(Bytes),
    Key,
}

impl Visible {
    fn to(service: &Service) -> Result<Self> {
        let history = service.member().history.clone();
        // Read the history before the state, so that the rules are at least as new as the history
        // that they filter.
        let (holds, elections) = (history.holds.snapshot(), history.elections.names());
        let (_, state) = service.member().replica.state();
        service.check_locally(&Vec::new())?;
        let (may, stats) = (Permissions::of(service.principal(), &state), state.read(&Stats)?);
        Ok(Self { state, stats, may, holds, elections, history })
    }

    pub fn permissions(&self) -> &Permissions {
        &self.may
    }

    pub fn revision(&self) -> u64 {
        self.stats.revision
    }

    /// The numbers of all locks and of all sessions, which a search may have to visit. They include
    /// those that the caller may not see, so never show them.
    pub fn sizes(&self) -> (u64, u64) {
        (self.stats.queues, self.stats.sessions)
    }

    /// Visits the locks and elections, in the order of their names.
    pub fn locks(&self) -> impl Iterator<Item = QueueRef<'_>> {
        self.may.see.spans().flat_map(|names| self.state.queues_in(&names))
    }

    /// Like [`Visible::locks`], for these names.
    pub fn locks_in(&self, names: &Span) -> impl Iterator<Item = QueueRef<'_>> + use<'_> {
        self.may.see.within(names).flat_map(|names| self.state.queues_in(&names))
    }

    /// Visits the locks and elections that have waiters, in the order of their names.
    pub fn contended_locks(&self) -> impl Iterator<Item = QueueRef<'_>> {
        self.may.see.spans().flat_map(|names| self.state.contended_queues_in(&names))
    }

    /// Reads up to `limit` owners and up to `limit` waiters of a lock.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`], or a refusal if the name is invalid.
    pub fn queue(&self, name: &Bytes, limit: usize) -> Result<QueueAnswer> {
        if !self.may.see.contains(name) {
            let what = Need::See(Span::Key(name.clone())).to_string();
            return Err(ServiceError::Forbidden { principal: self.may.user.clone(), what });
        }
        Ok(self.state.read(&Queue { name: name.clone(), limit })?)
    }

    pub fn is_election(&self, name: &[u8]) -> bool {
        self.elections.contains(name)
    }

    /// Returns the description of a claim's session. The claim must come from [`Visible::locks`].
    pub fn owner_of(&self, claim: &ClaimRef<'_>) -> &str {
        self.state.session_ref(claim.session).map_or("", |session| session.owner)
    }

    /// The value of a claim from [`Visible::locks`].
    pub fn value_of(&self, claim: &ClaimRef<'_>) -> &[u8] {
        self.state.key_ref(claim.key).filter(|version| version.claim).map_or(&[], |version| version.value)
    }

    pub fn history_of(&self, name: &[u8]) -> LockHistory<'_> {
        if self.may.see.contains(name) { self.holds.of(name) } else { LockHistory::default() }
    }

    /// Visits the keys in a span in order, claims included.
    pub fn keys(&self, keys: &Span) -> impl Iterator<Item = KeyVersion<&[u8]>> + use<'_> {
        self.may.read.within(keys).flat_map(|keys| self.state.keys_in(&keys))
    }

    /// Visits the deleted keys that still have a history, in order.
    pub fn deleted_keys(&self) -> impl Iterator<Item = KeyVersion<&[u8]>> {
        self.may.read.spans().flat_map(|keys| self.state.deleted_keys_in(&keys))
    }

    /// Finds up to `limit` locks that nobody holds now, and returns the last hold of each, newest
    /// first, but an exact name before all. It asks no other member.
    pub fn past_locks(&self, needle: &Needle, limit: usize) -> Vec<RecordedHold> {
        let is_free = |name: &[u8]| self.state.queues_in(&Span::Key(Bytes::copy_from_slice(name))).next().is_none();
        let find = |is_exact: bool| {
            let matches = |name: &[u8]| needle.is_in(name) && needle.is_all_of(name) == is_exact;
            let is_wanted = |name: &[u8]| matches(name) && self.may.see.contains(name) && is_free(name);
            self.history.last_holds(&self.holds, &is_wanted, limit)
        };
        [true, false].into_iter().flat_map(find).take(limit).collect()
    }

    /// Counts the keys that aren't claims.
    pub fn count_keys(&self) -> usize {
        if self.may.read.is_everything() {
            return (self.stats.keys as usize).saturating_sub(self.state.claim_count());
        }
        self.keys(&everything()).filter(|version| !version.claim).count()
    }

    /// Iterates over the caller's own sessions. Also includes another user's session if the caller
    /// may read all of that session's keys.
    pub fn sessions(&self) -> impl Iterator<Item = SessionRef<'_>> {
        self.state.session_refs().filter(|session| self.shows(*session))
    }

    /// Counts the sessions that [`Visible::sessions`] visits.
    pub fn count_sessions(&self) -> usize {
        if self.may.read.is_everything() { self.stats.sessions as usize } else { self.sessions().count() }
    }

    /// Finds a session by its id, if [`Visible::sessions`] includes it.
    pub fn session(&self, id: SessionId) -> Option<SessionRef<'_>> {
        self.state.session_ref(id).filter(|session| self.shows(*session))
    }

    fn shows(&self, session: SessionRef<'_>) -> bool {
        let Permissions { read, user, .. } = &self.may;
        read.is_everything()
            || (session.keys().next().is_some() && session.keys().all(|key| read.contains(key)))
            || (!user.is_empty() && session.principal() == user.as_str())
    }

    /// Visits a session's claims and keys.
    pub fn bonds<'a>(&'a self, session: SessionRef<'a>) -> impl Iterator<Item = Bond> {
        session.keys().filter_map(|key| match self.state.read(&ClaimByKey { key: key.clone() }).ok()? {
            Some(claim) if !self.may.see.contains(&claim.name) => None,
            Some(claim) if claim.owner => Some(Bond::Holds(claim.name)),
            Some(claim) => Some(Bond::Waits(claim.name)),
            None => self.may.read.contains(key).then_some(Bond::Key),
        })
    }

    /// The time since a session's last renewal, by the state's clock.
    pub fn renewed_ms_ago(&self, session: SessionRef<'_>) -> u64 {
        self.stats.clock_ms.saturating_sub(session.renewed_ms)
    }

    /// The time until a key from [`Visible::keys`] expires, by the state's clock.
    pub fn remaining_ms(&self, key: &[u8]) -> Option<u64> {
        let end_ms = self.state.read(&EndOf(Bytes::copy_from_slice(key))).ok()??;
        Some(end_ms.saturating_sub(self.stats.clock_ms))
    }

    pub fn may_close(&self, session: SessionId) -> bool {
        if self.state.session_ref(session).is_some_and(|session| session.kind() == SessionKind::Attached) {
            return self.may.admin;
        }
        let is_machine = self.may.admin && self.may.user.is_empty();
        is_machine || self.state.read(&MayClose(ActsFor { principal: &self.may.user, session })).unwrap_or(false)
    }

    /// The time at which this member started, and so began taking samples.
    pub fn started_wall_ms(&self) -> u64 {
        self.history.started_wall_ms
    }

    /// Returns the time between two samples, and the samples of the load, oldest first.
    pub fn load(&self, from_wall_ms: u64, to_wall_ms: u64) -> (Duration, Vec<Load>) {
        self.history.samples.lock().between(from_wall_ms, to_wall_ms, &self.may.see)
    }
}
