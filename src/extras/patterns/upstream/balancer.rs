//! Picks the instance for a call. Instances are grouped by preference. Within the best non-empty
//! group, the balancer takes the next two instances in round-robin order, and picks the less busy
//! of the two.

use std::{
    collections::BTreeMap,
    fmt,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_client::{KeyValue, Token};
use tokio::time::Instant;

use crate::service::{Health, Instance, TTL_DEFAULT};

/// After this many failures in a row, an instance is ejected: it gets calls only if no other
/// instance is available.
const FAILURES_MAX: u32 = 3;
/// An ejected instance gets one call at this interval, to test whether it has recovered.
const EJECTION: Duration = Duration::from_secs(5);

/// The address of an instance, as it was registered. It dereferences to `str`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address(Arc<str>);

impl Address {
    /// Returns the address as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Deref for Address {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// An instance, with this process's counts of calls in flight and of failures.
pub(super) struct Target {
    pub address: Address,
    pub in_flight: AtomicU32,
    failures: AtomicU32,
    ejected_until: Mutex<Option<Instant>>,
}

impl Target {
    fn new(address: &str) -> Arc<Self> {
        let address = Address(address.into());
        Arc::new(Self { address, in_flight: 0.into(), failures: 0.into(), ejected_until: Mutex::new(None) })
    }

    pub fn begin(&self, now: Instant) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        self.eject_if_failing(now);
    }

    pub fn record(&self, succeeded: bool, now: Instant) {
        let failures = if succeeded { 0 } else { self.failures.load(Ordering::Relaxed).saturating_add(1) };
        self.failures.store(failures, Ordering::Relaxed);
        self.eject_if_failing(now);
    }

    fn is_failing(&self) -> bool {
        self.failures.load(Ordering::Relaxed) >= FAILURES_MAX
    }

    fn eject_if_failing(&self, now: Instant) {
        if self.is_failing() {
            *self.ejected_until.lock() = Some(now + EJECTION);
        }
    }

    fn is_ejected(&self, now: Instant) -> bool {
        self.is_failing() && self.ejected_until.lock().is_some_and(|until| now < until)
    }
}

struct Entry {
    instance: Instance,
    token: Token,
    target: Arc<Target>,
    /// If the instance's claim has vanished, the instance is kept as a last resort until this time.
    kept_until: Option<Instant>,
}

/// Identifies a target by its group, and by its index within that group.
#[derive(Clone, Copy)]
pub(super) struct Choice(usize, usize);

pub(super) struct Balancer {
    zone: Option<String>,
    /// The instances, keyed by their claim's key.
    entries: BTreeMap<Bytes, Entry>,
    /// The groups in order of preference: ready instances in this zone, ready instances in other
    /// zones, and instances whose claims vanished without draining.
    groups: [Vec<Arc<Target>>; 3],
    next: [usize; 3],
}

impl Balancer {
    pub fn new(zone: Option<String>, fixed: &[String]) -> Self {
        let groups = [fixed.iter().map(|address| Target::new(address)).collect(), Vec::new(), Vec::new()];
        Self { zone, entries: BTreeMap::new(), groups, next: [0; 3] }
    }

    pub fn put(&mut self, kv: &KeyValue) {
        let before = self.entries.remove(&kv.key).map(|entry| entry.target);
        let Some(instance) = Instance::read(kv) else { return };
        let is_new = before.is_none();
        let target = before.filter(|target| *target.address == instance.address);
        let target = target.unwrap_or_else(|| Target::new(&instance.address));
        // Forget vanished entries with this address. Otherwise the instance would remain a last
        // resort even after it has drained.
        if is_new {
            self.entries.retain(|_, entry| entry.kept_until.is_none() || entry.instance.address != instance.address);
        }
        self.entries.insert(kv.key.clone(), Entry { instance, token: kv.create_revision, target, kept_until: None });
    }

    /// Handles a vanished claim. A ready instance is kept for one more TTL, because the instance
    /// may still work and just be cut off from the cluster.
    pub fn remove(&mut self, key: &[u8], now: Instant) {
        let Some(Entry { instance, kept_until, .. }) = self.entries.get_mut(key) else { return };
        let ttl = instance.ttl_ms.map_or(TTL_DEFAULT, |ms| Duration::from_millis(ms.into()));
        kept_until.get_or_insert(if instance.health == Health::Ready { now + ttl } else { now });
    }

    pub fn replace(&mut self, kvs: &[KeyValue], now: Instant) {
        for key in self.entries.keys().cloned().collect::<Vec<_>>() {
            self.remove(&key, now);
        }
        kvs.iter().for_each(|kv| self.put(kv));
    }

    /// Rebuilds the groups, and drops expired entries. Called only when a message from the cluster
    /// arrives, so nothing expires during an outage.
    pub fn regroup(&mut self, now: Instant) {
        self.entries.retain(|_, entry| entry.kept_until.is_none_or(|until| now < until));
        // If an address has several claims, use the newest one, and prefer live claims to vanished
        // ones.
        let mut entries: Vec<_> = self.entries.values().collect();
        entries.sort_by_key(|entry| (entry.kept_until.is_none(), entry.token));
        let newest: BTreeMap<_, _> = entries.into_iter().map(|entry| (&entry.instance.address, entry)).collect();
        self.groups = Default::default();
        for entry in newest.into_values().filter(|entry| entry.instance.health == Health::Ready) {
            let is_elsewhere = self.zone.is_some() && entry.instance.zone != self.zone;
            let group = if entry.kept_until.is_some() { 2 } else { usize::from(is_elsewhere) };
            self.groups[group].push(entry.target.clone());
        }
    }

    pub fn addresses(&self) -> Vec<Address> {
        let (ready, vanished) = self.groups.split_at(2);
        let groups = if ready.iter().all(Vec::is_empty) { vanished } else { ready };
        groups.iter().flatten().map(|target| target.address.clone()).collect()
    }

    pub fn choose(&self, tried: &[Address], now: Instant) -> Option<Choice> {
        let is_new = |target: &Target| !tried.contains(&target.address);
        self.first_of(|target| is_new(target) && !target.is_ejected(now)).or_else(|| self.first_of(is_new))
    }

    fn first_of(&self, fits: impl Fn(&Target) -> bool) -> Option<Choice> {
        self.groups.iter().enumerate().find_map(|(group, targets)| {
            let next = self.next[group].min(targets.len());
            let two = (next..targets.len()).chain(0..next).filter(|index| fits(&targets[*index])).take(2);
            two.min_by_key(|index| targets[*index].in_flight.load(Ordering::Relaxed)).map(|index| Choice(group, index))
        })
    }

    /// Takes the chosen target, and advances the group's round-robin position past it.
    pub fn take(&mut self, Choice(group, index): Choice) -> Arc<Target> {
        self.next[group] = index + 1;
        self.groups[group][index].clone()
    }
}
