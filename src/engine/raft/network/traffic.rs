//! Tracks a leader's bytes in flight, and its newest notice. The policy uses the bytes to tell a
//! slow member from a stuck one, and a read index covers the notice.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ringfence_proto::peer::Motive;

use crate::types::LogId;

/// The slowest link on which no transfer is abandoned: 0.5 Mbit/s. A sender can't see bytes arrive
/// behind a proxy, so deadlines follow from sizes. The kernel ends a dead connection sooner.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// The time that this many bytes may take to reach a member.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1000 / BYTES_PER_SECOND_MIN)
}

/// A leader's outgoing requests.
#[derive(Default)]
pub struct Traffic {
    streams: Mutex<Vec<(u64, Weak<InFlight>)>>,
    is_muted: AtomicBool,
    motive: Mutex<Option<(u64, Motive)>>,
    announced: Mutex<Option<LogId>>,
}

/// The bytes on their way to one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sending {
    /// The size of the largest unanswered request.
    pub largest_bytes: usize,
    /// The bytes of a snapshot that the transport has taken so far.
    pub snapshot_bytes: u64,
}

impl Traffic {
    /// Begins a stream or a call to this member. Its requests count until the result is dropped.
    pub fn begin(&self, to: u64) -> Arc<InFlight> {
        let (in_flight, mut streams) = (Arc::default(), self.streams.lock());
        streams.retain(|(_, stream)| stream.strong_count() > 0);
        streams.push((to, Arc::downgrade(&in_flight)));
        in_flight
    }

    pub fn sending(&self) -> BTreeMap<u64, Sending> {
        let mut all = BTreeMap::<u64, Sending>::new();
        for (to, stream) in self.streams.lock().iter().filter_map(|(to, it)| Some((*to, it.upgrade()?))) {
            let sending = all.entry(to).or_default();
            sending.largest_bytes =
                stream.requests.lock().iter().fold(sending.largest_bytes, |most, it| most.max(it.1));
            sending.snapshot_bytes += stream.snapshot_bytes.load(Ordering::Relaxed);
        }
        all
    }

    /// Records that a follower is about to get a notice of this entry.
    pub fn announce(&self, entry: LogId) {
        let mut announced = self.announced.lock();
        *announced = announced.max(Some(entry));
    }

    /// The newest entry of any notice, perhaps from an earlier term.
    pub fn announced(&self) -> Option<LogId> {
        *self.announced.lock()
    }

    /// Stops or resumes heartbeats and new replication streams. Open streams go on.
    pub fn set_muted(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }

    /// Whether this leader lets the others hold an election.
    pub fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Relaxed)
    }

    /// Records the term in which this member gives up leading, and why.
    pub fn set_motive(&self, motive: Option<(u64, Motive)>) {
        *self.motive.lock() = motive;
    }

    /// The last term in which this member gave up leading, and why.
    pub fn motive(&self) -> Option<(u64, Motive)> {
        *self.motive.lock()
    }
}

/// The unanswered requests of one stream or call.
#[derive(Default)]
pub struct InFlight {
    /// For each request, the oldest first: when it was sent or the one before it was answered, and
    /// its size.
    requests: Mutex<VecDeque<(Instant, usize)>>,
    snapshot_bytes: AtomicU64,
}

impl InFlight {
    pub fn add(&self, bytes: usize) {
        self.requests.lock().push_back((Instant::now(), bytes));
    }

    /// Records that the transport has taken more bytes of a snapshot.
    pub fn advance(&self, bytes: usize) {
        self.snapshot_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Records the answer to the oldest request.
    pub fn settle(&self) {
        let mut requests = self.requests.lock();
        requests.pop_front();
        if let Some((since, _)) = requests.front_mut() {
            *since = Instant::now();
        }
    }

    /// Whether the oldest request has had `timeout`, and the time for its bytes.
    pub fn is_overdue(&self, timeout: Duration) -> bool {
        self.requests.lock().front().is_some_and(|(since, bytes)| since.elapsed() >= timeout + transfer_time(*bytes))
    }
}
