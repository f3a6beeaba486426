//! The state that all fake members share.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use ringfence_proto::v1;
use tokio::sync::Notify;
use tonic::{Code, Status};

use super::status;

#[derive(Default)]
pub struct FakeCluster {
    inner: Mutex<Inner>,
    pub changed: Notify,
}

#[derive(Default)]
struct Inner {
    revision: u64,
    compacted: u64,
    keys: BTreeMap<Bytes, v1::KeyValue>,
    history: Vec<v1::Event>,
    sessions: HashMap<u64, u64>,
    opened: u64,
    done: HashMap<(u64, u64), u64>,
    queues: HashMap<Bytes, Vec<v1::Claim>>,
    members: BTreeMap<u64, SocketAddr>,
    leader: u64,
    term: u64,
    level: u32,
    name: Option<u64>,
    instance: u64,
    causes: Vec<String>,
}

impl FakeCluster {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap()
    }

    pub fn joined(&self, id: u64, address: SocketAddr) {
        self.inner().members.insert(id, address);
    }

    /// Makes this member the leader, in a new term.
    pub fn lead(&self, id: u64) {
        let mut inner = self.inner();
        inner.leader = id;
        inner.term += 1;
    }

    /// Sets the cluster's feature level.
    pub fn raise_level(&self, level: u32) {
        self.inner().level = level;
    }

    /// Sets the cluster id and the instance id that response headers carry.
    pub fn identify(&self, name: u64, instance: u64) {
        let mut inner = self.inner();
        (inner.name, inner.instance) = (Some(name), instance);
    }

    pub(crate) fn note_cause<Q>(&self, request: &tonic::Request<Q>) {
        let cause = request.metadata().get(ringfence_proto::GAVE_UP).map_or("", |cause| cause.to_str().unwrap());
        self.inner().causes.push(cause.to_owned());
    }

    /// The cause of each close and release so far; empty for an ordinary one.
    pub fn causes(&self) -> Vec<String> {
        self.inner().causes.clone()
    }

    pub fn level(&self) -> u32 {
        self.inner().level
    }

    pub fn leader(&self) -> u64 {
        self.inner().leader
    }

    pub fn term(&self) -> u64 {
        self.inner().term
    }

    pub fn revision(&self) -> u64 {
        self.inner().revision
    }

    pub fn members(&self) -> Vec<v1::Member> {
        let inner = self.inner();
        let member = |(id, address): (&u64, &SocketAddr)| v1::Member {
            node_id: *id,
            client_address: address.to_string(),
            peer_address: String::new(),
            voter: true,
        };
        inner.members.iter().map(member).collect()
    }

    /// Writes a key and returns the revision. A retry with the same request id changes nothing.
    pub fn put(&self, key: &Bytes, value: &Bytes, id: Option<v1::RequestId>) -> u64 {
        let mut inner = self.inner();
        if let Some(id) = id
            && let Some(revision) = inner.done.get(&(id.session_id, id.sequence))
        {
            return *revision;
        }
        let revision = inner.put(key.clone(), value.clone(), 0);
        if let Some(id) = id {
            inner.done.insert((id.session_id, id.sequence), revision);
        }
        drop(inner);
        self.changed.notify_waiters();
        revision
    }

    pub fn get(&self, key: &[u8]) -> Option<v1::KeyValue> {
        self.inner().keys.get(key).cloned()
    }

    pub fn all(&self) -> (u64, Vec<v1::KeyValue>) {
        let inner = self.inner();
        (inner.revision, inner.keys.values().cloned().collect())
    }

    /// Returns the events of revision `from` and later, and the cluster's next revision. If `from`
    /// was compacted, the error holds the revision up to which history is compacted.
    pub fn since(&self, from: u64) -> Result<(Vec<v1::Event>, u64), u64> {
        let inner = self.inner();
        if from <= inner.compacted {
            return Err(inner.compacted);
        }
        let revision = |event: &&v1::Event| event.kv.as_ref().unwrap().mod_revision >= from;
        let events = inner.history.iter().filter(revision).cloned().collect();
        Ok((events, inner.revision + 1))
    }

    pub fn compact(&self, revision: u64) {
        self.inner().compacted = revision;
    }

    pub fn open(&self, ttl_ms: u64) -> u64 {
        let mut inner = self.inner();
        inner.opened += 1;
        let id = inner.opened;
        inner.sessions.insert(id, ttl_ms);
        id
    }

    pub fn open_as(&self, id: u64, ttl_ms: u64) {
        self.inner().sessions.insert(id, ttl_ms);
    }

    pub fn ttl(&self, id: u64) -> Option<u64> {
        self.inner().sessions.get(&id).copied()
    }

    pub(crate) fn renewal(&self, session_id: u64) -> v1::SessionRenewal {
        let inner = self.inner();
        let ttl = inner.sessions.get(&session_id);
        let ttl_ms = ttl.copied().unwrap_or_default();
        let mut renewal = v1::SessionRenewal { session_id, alive: ttl.is_some(), ttl_ms, ..Default::default() };
        renewal.set_claims(v1::ClaimsReport::Complete);
        for claim in inner.queues.values().flatten().filter(|claim| claim.session_id == session_id) {
            let tokens = if claim.owner { &mut renewal.held_tokens } else { &mut renewal.waiting_tokens };
            tokens.push(claim.token);
        }
        renewal
    }

    pub fn sessions(&self) -> usize {
        self.inner().sessions.len()
    }

    /// Ends a session and its claims; returns the number of claims.
    pub fn close(&self, id: u64) -> Result<u64, Status> {
        self.inner().sessions.remove(&id).ok_or_else(|| status(Code::NotFound, "SESSION_UNKNOWN"))?;
        let gone: Vec<v1::Claim> =
            self.inner().queues.values().flatten().filter(|claim| claim.session_id == id).cloned().collect();
        for own in &gone {
            self.release(&own.name, |claim| claim.token == own.token);
        }
        self.changed.notify_waiters();
        Ok(gone.len() as u64)
    }

    /// Adds a claim to a lock's queue, or returns the existing claim with this session and suffix.
    pub fn claim(&self, name: &Bytes, session: u64, suffix: &Bytes, value: &Bytes) -> Result<v1::Claim, Status> {
        let mut inner = self.inner();
        if !inner.sessions.contains_key(&session) {
            return Err(status(Code::FailedPrecondition, "SESSION_UNKNOWN"));
        }
        let queue = inner.queues.entry(name.clone()).or_default();
        let mine = |claim: &&v1::Claim| claim.session_id == session && claim.suffix == *suffix;
        if let Some(claim) = queue.iter().find(mine) {
            return Ok(claim.clone());
        }
        let first = queue.is_empty();
        let key = [name, &b"/"[..], format!("{session:016x}-").as_bytes(), suffix].concat();
        let token = inner.put(Bytes::from(key.clone()), value.clone(), session);
        let claim = v1::Claim {
            name: name.clone(),
            key: Bytes::from(key),
            session_id: session,
            suffix: suffix.clone(),
            token,
            owner: first,
            value: value.clone(),
            ..Default::default()
        };
        inner.queues.entry(name.clone()).or_default().push(claim.clone());
        drop(inner);
        self.changed.notify_waiters();
        Ok(claim)
    }

    pub fn queue(&self, name: &[u8]) -> Vec<v1::Claim> {
        self.inner().queues.get(name).cloned().unwrap_or_default()
    }

    /// Removes the first matching claim from its queue.
    pub fn release(&self, name: &Bytes, fits: impl Fn(&v1::Claim) -> bool) -> Option<v1::Claim> {
        let mut inner = self.inner();
        let queue = inner.queues.get_mut(name)?;
        let place = queue.iter().position(fits)?;
        let claim = queue.remove(place);
        if let Some(first) = queue.first_mut() {
            first.owner = true;
        }
        inner.delete(&claim.key);
        drop(inner);
        self.changed.notify_waiters();
        Some(claim)
    }

    pub fn proclaim(&self, name: &[u8], token: u64, value: &Bytes) -> bool {
        let mut inner = self.inner();
        let claims = inner.queues.get_mut(name).into_iter().flatten();
        let mut found = false;
        for claim in claims.filter(|claim| claim.token == token && claim.owner) {
            claim.value = value.clone();
            found = true;
        }
        inner.revision += 1;
        drop(inner);
        self.changed.notify_waiters();
        found
    }
}

impl Inner {
    fn put(&mut self, key: Bytes, value: Bytes, session: u64) -> u64 {
        self.revision += 1;
        let before = self.keys.get(&key);
        let kv = v1::KeyValue {
            create_revision: before.map_or(self.revision, |kv| kv.create_revision),
            version: before.map_or(1, |kv| kv.version + 1),
            mod_revision: self.revision,
            session_id: session,
            key: key.clone(),
            value,
            ..Default::default()
        };
        self.keys.insert(key, kv.clone());
        self.history.push(v1::Event { kind: v1::event::Kind::Put.into(), kv: Some(kv), prev_kv: None });
        self.revision
    }

    fn delete(&mut self, key: &Bytes) {
        self.revision += 1;
        self.keys.remove(key);
        self.history.push(v1::Event {
            kind: v1::event::Kind::Delete.into(),
            kv: Some(v1::KeyValue { key: key.clone(), mod_revision: self.revision, ..Default::default() }),
            prev_kv: None,
        });
    }
}

pub fn header(cluster: &FakeCluster, id: u64) -> Option<v1::ResponseHeader> {
    let Inner { name, instance, revision, term, .. } = *cluster.inner();
    Some(v1::ResponseHeader { cluster_id: name.unwrap_or(77), instance_id: instance, node_id: id, revision, term })
}
