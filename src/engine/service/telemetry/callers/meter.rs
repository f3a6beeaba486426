//! The counters that one caller's requests add to.

use std::{
    collections::BTreeSet,
    mem,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use ringfence_core::SessionId;
use ringfence_metrics::{Outcome, Requests};
use ringfence_proto::v1::{CallCount, CallerLoad, PrefixCount};

use super::{
    prefixes::{add_prefix, prefix_of},
    sums::add_call,
};

/// After each reading, the calls and keys of this many requests are all recorded. Of the later
/// ones, one in this many is recorded, and stands for the others.
const SAMPLE: u64 = 16;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Caller {
    pub address: IpAddr,
    pub identity: Identity,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Identity {
    User(String),
    Anonymous,
    Machine,
    /// The credentials are invalid, so the name in them proves nothing.
    Rejected,
}

/// Counts one caller's load. Clones share their counts. The default counts nothing, and is for the
/// member's own requests.
#[derive(Clone, Default)]
pub struct Meter(pub(super) Option<Arc<Counts>>);

pub(super) struct Counts {
    pub caller: Arc<Caller>,
    requests: AtomicU64,
    refusals: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    keys: AtomicU64,
    pub watches: AtomicU64,
    details: Mutex<Details>,
}

#[derive(Default)]
struct Details {
    calls: Vec<CallCount>,
    prefixes: Vec<PrefixCount>,
    sessions: BTreeSet<SessionId>,
}

/// Counts a watch as open until this guard is dropped.
pub struct OpenWatch(Meter);

impl Meter {
    /// Counts a request that has ended. The method's name must not come from the client.
    pub fn count(&self, protocol: &Requests, method: &str, outcome: Outcome) {
        let Some(counts) = &self.0 else { return };
        if matches!(outcome, Outcome::Refused | Outcome::Failed) {
            counts.refusals.fetch_add(1, Relaxed);
        }
        if let Some(requests) = sample(&counts.requests) {
            add_call(&mut counts.details.lock().calls, protocol.door(), method, requests);
        }
    }

    /// Counts a request's first key or lock name. Calls `key` only for a sample of the requests.
    pub fn count_key<K: AsRef<[u8]>>(&self, key: impl FnOnce() -> Option<K>) {
        if let Some(counts) = &self.0
            && let Some(requests) = sample(&counts.keys)
            && let Some(key) = key()
        {
            add_prefix(&mut counts.details.lock().prefixes, prefix_of(key.as_ref()), requests);
        }
    }

    pub fn received(&self, bytes: usize) {
        if let Some(counts) = &self.0 {
            counts.bytes_in.fetch_add(bytes as u64, Relaxed);
        }
    }

    pub fn sent(&self, bytes: usize) {
        if let Some(counts) = &self.0 {
            counts.bytes_out.fetch_add(bytes as u64, Relaxed);
        }
    }

    #[must_use]
    pub fn open_watch(&self) -> OpenWatch {
        if let Some(counts) = &self.0 {
            counts.watches.fetch_add(1, Relaxed);
        }
        OpenWatch(self.clone())
    }

    /// Notes that the caller has opened or renewed these sessions.
    pub(crate) fn note_sessions(&self, ids: impl IntoIterator<Item = SessionId>) {
        if let Some(counts) = &self.0 {
            counts.details.lock().sessions.extend(ids);
        }
    }

    /// Whether this is the meter for invalid credentials.
    pub fn is_for_rejected(&self) -> bool {
        self.0.as_ref().is_some_and(|counts| counts.caller.identity == Identity::Rejected)
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        if let Some(counts) = &self.0.0 {
            counts.watches.fetch_sub(1, Relaxed);
        }
    }
}

/// Counts an event. If it belongs to the sample, returns the number of events that it stands for.
fn sample(counter: &AtomicU64) -> Option<u64> {
    /// The multiples of the golden ratio spread evenly, so the sample doesn't follow a client's
    /// rhythm, such as a lock and then an unlock.
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    match counter.fetch_add(1, Relaxed) {
        ..SAMPLE => Some(1),
        number => (number.wrapping_mul(GOLDEN_RATIO) <= u64::MAX / SAMPLE).then_some(SAMPLE),
    }
}

impl Counts {
    pub fn new(caller: Arc<Caller>) -> Self {
        let [requests, refusals, bytes_in, bytes_out, keys, watches] = Default::default();
        Self { caller, requests, refusals, bytes_in, bytes_out, keys, watches, details: Mutex::default() }
    }

    /// Returns the load and the sessions since the last reading.
    pub fn take(&self) -> (CallerLoad, BTreeSet<SessionId>) {
        let Details { calls, prefixes, sessions } = mem::take(&mut *self.details.lock());
        self.keys.store(0, Relaxed);
        let load = CallerLoad {
            requests: self.requests.swap(0, Relaxed),
            refusals: self.refusals.swap(0, Relaxed),
            bytes_in: self.bytes_in.swap(0, Relaxed),
            bytes_out: self.bytes_out.swap(0, Relaxed),
            calls,
            prefixes,
            ..CallerLoad::default()
        };
        (load, sessions)
    }
}
