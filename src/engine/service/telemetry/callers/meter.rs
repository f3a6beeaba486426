//! The counters that one caller's requests add to.

use std::{
    collections::BTreeSet,
    mem,
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_core::SessionId;
use ringfence_metrics::{Outcome, Requests};
use ringfence_proto::v1::{CallCount, CallerLoad, PrefixCount};
use tokio::time::Instant;

use super::{
    prefixes::{add_prefix, prefix_of},
    sums::add_call,
};

/// After each reading, the calls and keys of this many requests are all recorded. Of the later
/// ones, one in this many is recorded, and stands for the others.
const SAMPLE: u64 = 16;
/// The shortest time between two checks of rejected credentials, since each may verify a signature.
const SEARCH_EVERY: Duration = Duration::from_secs(1);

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
pub struct Meter {
    counts: Option<Arc<Counts>>,
    successor: Option<Arc<Successor>>,
}

/// The counts that take over from those for rejected credentials.
struct Successor {
    counts: OnceLock<Arc<Counts>>,
    find: Box<dyn Fn() -> Meter + Send + Sync>,
    searched: Mutex<Instant>,
}

impl Successor {
    #[cold]
    fn counts(&self) -> Option<&Arc<Counts>> {
        if self.counts.get().is_none()
            && let Some(mut searched) = self.searched.try_lock()
            && searched.elapsed() >= SEARCH_EVERY
        {
            *searched = Instant::now();
            let valid = (self.find)().counts.filter(|counts| counts.caller.identity != Identity::Rejected)?;
            return Some(self.counts.get_or_init(|| valid));
        }
        self.counts.get()
    }
}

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
pub struct OpenWatch(Option<Arc<Counts>>);

impl Meter {
    pub(super) fn of(counts: Arc<Counts>) -> Self {
        Self { counts: Some(counts), successor: None }
    }

    /// Returns a meter that changes over to the result of `find`, once that is no longer the meter
    /// for rejected credentials.
    #[must_use]
    pub(crate) fn until_accepted(self, find: impl Fn() -> Self + Send + Sync + 'static) -> Self {
        let successor = Successor { counts: OnceLock::new(), find: Box::new(find), searched: Instant::now().into() };
        Self { successor: Some(Arc::new(successor)), ..self }
    }

    fn counts(&self) -> Option<&Arc<Counts>> {
        self.successor.as_ref().and_then(|successor| successor.counts()).or(self.counts.as_ref())
    }

    /// Counts a request that has ended. The method's name must not come from the client.
    pub fn count(&self, protocol: &Requests, method: &str, outcome: Outcome) {
        let Some(counts) = self.counts() else { return };
        if matches!(outcome, Outcome::Refused | Outcome::Failed) {
            counts.refusals.fetch_add(1, Relaxed);
        }
        if let Some(requests) = sample(&counts.requests) {
            add_call(&mut counts.details.lock().calls, protocol.door(), method, requests);
        }
    }

    /// Counts a request's first key or lock name. Calls `key` only for a sample of the requests.
    pub fn count_key<K: AsRef<[u8]>>(&self, key: impl FnOnce() -> Option<K>) {
        if let Some(counts) = self.counts()
            && let Some(requests) = sample(&counts.keys)
            && let Some(key) = key()
        {
            add_prefix(&mut counts.details.lock().prefixes, prefix_of(key.as_ref()), requests);
        }
    }

    pub fn received(&self, bytes: usize) {
        if let Some(counts) = self.counts() {
            counts.bytes_in.fetch_add(bytes as u64, Relaxed);
        }
    }

    pub fn sent(&self, bytes: usize) {
        if let Some(counts) = self.counts() {
            counts.bytes_out.fetch_add(bytes as u64, Relaxed);
        }
    }

    #[must_use]
    pub fn open_watch(&self) -> OpenWatch {
        let counts = self.counts().cloned();
        if let Some(counts) = &counts {
            counts.watches.fetch_add(1, Relaxed);
        }
        OpenWatch(counts)
    }

    /// Notes that the caller has opened or renewed these sessions.
    pub(crate) fn note_sessions(&self, ids: impl IntoIterator<Item = SessionId>) {
        if let Some(counts) = self.counts() {
            counts.details.lock().sessions.extend(ids);
        }
    }

    /// Whether this is the meter for invalid credentials.
    pub fn is_for_rejected(&self) -> bool {
        self.counts().is_some_and(|counts| counts.caller.identity == Identity::Rejected)
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        if let Some(counts) = &self.0 {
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
