//! Builds the JSON for one lock: its row in a list, and its details with the queue and the history.

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_core::{ClaimView, Mode, SessionId, query::QueueAnswer};
use ringfence_proto::v1::{LockHistoryResponse, LockKey, RecordedHold};
use ringfence_service::{
    ServiceError,
    caller_view::{Bond, Visible},
    lock_keys,
    timeline::Hold,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{client::Client, holds::PastHold, search::preview, timeline::Outage};
use crate::shapes::{KeyName, Name, mode_name};

/// How many bytes of a claim's value are shown and searched.
pub const NOTE_BYTES: usize = 200;

/// A holder or a waiter.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ClaimRow {
    #[serde(flatten)]
    pub client: Client,
    token: u64,
    /// `exclusive`, `shared` or `semaphore`.
    mode: &'static str,
    /// The first 200 bytes of the claim's value; null if it isn't text.
    note: Option<String>,
    claimed_wall_ms: u64,
    granted_wall_ms: Option<u64>,
}

impl From<&ClaimView> for ClaimRow {
    fn from(claim: &ClaimView) -> Self {
        Self {
            client: Client::new(claim.session, &claim.session_owner),
            token: claim.token,
            mode: mode_name(claim.mode),
            note: preview(&claim.value, NOTE_BYTES),
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: claim.owner.then_some(claim.granted_wall_ms),
        }
    }
}

/// A lock's name, kind and counts.
#[derive(Clone, Debug, Serialize, JsonSchema)]
struct LockHead {
    #[serde(flatten)]
    name: Name,
    /// Whether a client has campaigned for this name, which makes it an election.
    election: bool,
    /// The number of permits; null unless the lock is a semaphore.
    permits: Option<u32>,
    owning: u64,
    waiting: u64,
}

impl LockHead {
    fn new(visible: &Visible, name: &[u8], queue: &QueueAnswer) -> Self {
        let permits = match queue.owners.first().map(|holder| holder.mode) {
            Some(Mode::Semaphore(named)) => queue.permits.or(Some(named)),
            Some(_) => None,
            None => queue.permits,
        };
        let (owning, waiting) = (queue.owning, queue.waiting);
        Self { name: name.into(), election: visible.is_election(name), permits, owning, waiting }
    }
}

/// A lock in a list.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LockRow {
    #[serde(flatten)]
    head: LockHead,
    /// When the first waiter joined the queue.
    waiting_since_wall_ms: Option<u64>,
    /// The oldest holder.
    pub holder: ClaimRow,
}

impl LockRow {
    pub fn find(visible: &Visible, name: &Bytes) -> Option<Self> {
        let queue = visible.queue(name, 1).ok()?;
        Some(Self {
            head: LockHead::new(visible, name, &queue),
            waiting_since_wall_ms: queue.waiters.first().map(|waiter| waiter.claimed_wall_ms),
            holder: queue.owners.first()?.into(),
        })
    }
}

/// A lock with its queue and its history.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LockStory")]
pub struct LockDetails {
    #[serde(flatten)]
    head: LockHead,
    holders: Vec<Holder>,
    /// The waiters, in the order in which they will get the lock.
    waiters: Vec<ClaimRow>,
    /// The median duration of the holds in `history`.
    usual_hold_ms: Option<u64>,
    /// The time from which `history` is complete. Holds that ended earlier may be missing.
    history_since_wall_ms: u64,
    /// The last 100 holds that have ended, and then earlier ones that were lost. Newest first.
    history: Vec<PastHold>,
    /// The cluster's outages, oldest first.
    outages: Vec<Outage>,
    /// The last 100 waits that ended without the lock, newest first.
    gave_up: Vec<PastWait>,
    /// ZooKeeper's ephemeral nodes or Redis' keys under this name, oldest first.
    keys: Vec<HeldKey>,
    /// The number of such keys, including those beyond the limit.
    key_count: u64,
    /// Whether the caller may not read all such keys.
    keys_partial: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
struct HeldKey {
    #[serde(flatten)]
    key: KeyName,
    /// The start of the value; empty if it isn't text.
    note: String,
    token: u64,
    since_wall_ms: u64,
    /// The time until the key or its session expires; null if it never does.
    remaining_ms: Option<u64>,
    /// The node's owner; null for a Redis key.
    client: Option<Client>,
}

impl From<LockKey> for HeldKey {
    fn from(key: LockKey) -> Self {
        Self {
            key: key.key[..].into(),
            note: key.value,
            token: key.token,
            since_wall_ms: key.since_wall_ms,
            remaining_ms: (key.remaining_ms > 0).then_some(key.remaining_ms),
            client: (key.session_id != 0).then(|| Client::new(SessionId(key.session_id), &key.session_owner)),
        }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
struct Holder {
    #[serde(flatten)]
    claim: ClaimRow,
    /// The holder's lease; null if the caller may not see the holder's session.
    lease: Option<Lease>,
}

#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
struct Lease {
    ttl_ms: u64,
    renewed_ms_ago: u64,
    /// The number of locks that the session holds.
    locks: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
struct PastWait {
    claimed_wall_ms: u64,
    to_wall_ms: u64,
}

impl LockDetails {
    /// Reads a lock with up to `limit` holders and up to `limit` waiters.
    pub fn find(visible: &Visible, name: &Bytes, limit: usize) -> Result<Self, ServiceError> {
        let (queue, past, mut leases) = (visible.queue(name, limit)?, visible.history_of(name), BTreeMap::new());
        let holder = |claim: &ClaimView| Holder {
            claim: claim.into(),
            lease: *leases.entry(claim.session).or_insert_with(|| lease(visible, claim.session)),
        };
        let wait = |wait: &Hold<_>| PastWait { claimed_wall_ms: wait.claimed_wall_ms, to_wall_ms: wait.ended_wall_ms };
        let found = lock_keys::find(visible, name, limit);
        Ok(Self {
            head: LockHead::new(visible, name, &queue),
            keys: found.keys.into_iter().map(HeldKey::from).collect(),
            key_count: found.count,
            keys_partial: found.partial,
            holders: queue.owners.iter().map(holder).collect(),
            waiters: queue.waiters.iter().map(ClaimRow::from).collect(),
            usual_hold_ms: past.usual_hold_ms(),
            history_since_wall_ms: past.since_wall_ms,
            history: Vec::new(),
            outages: Vec::new(),
            gave_up: past.gave_up.iter().map(wait).collect(),
        })
    }

    /// Adds the holds that have ended, except those that the queue still showed.
    pub fn with_history(self, ended: &LockHistoryResponse) -> Self {
        let is_past = |hold: &&RecordedHold| self.holders.iter().all(|holder| holder.claim.token != hold.token);
        Self {
            history_since_wall_ms: ended.all_since_wall_ms,
            history: ended.holds.iter().filter(is_past).map(PastHold::from).collect(),
            outages: ended.outages.iter().map(Outage::from).collect(),
            ..self
        }
    }
}

fn lease(visible: &Visible, id: SessionId) -> Option<Lease> {
    let session = visible.session(id)?;
    let locks = visible.bonds(session).filter(|bond| matches!(bond, Bond::Holds(_))).count();
    Some(Lease { ttl_ms: session.ttl_ms, renewed_ms_ago: visible.renewed_ms_ago(session), locks })
}
