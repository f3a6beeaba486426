//! Tracks a leader's bytes in flight, and its notices. The policy uses the bytes to tell a slow
//! member from a stuck one, and a read index covers the notices.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;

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
    streams: Mutex<Streams>,
}

#[derive(Default)]
struct Streams {
    open: Vec<(Weak<InFlight>, Announced)>,
    /// The newest entry that a stream announced before it ended.
    announced: Option<LogId>,
}

/// The newest entry that the member may commit because of one stream's notices.
type Announced = Arc<Mutex<Option<LogId>>>;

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
        let in_flight = Arc::new(InFlight { to, ..InFlight::default() });
        let Streams { open, announced } = &mut *self.streams.lock();
        for (_, ended) in open.extract_if(.., |(stream, _)| stream.strong_count() == 0) {
            *announced = (*announced).max(*ended.lock());
        }
        open.push((Arc::downgrade(&in_flight), in_flight.announced.clone()));
        in_flight
    }

    pub fn sending(&self) -> BTreeMap<u64, Sending> {
        let mut all = BTreeMap::<u64, Sending>::new();
        for stream in self.streams.lock().open.iter().filter_map(|(stream, _)| stream.upgrade()) {
            let sending = all.entry(stream.to).or_default();
            sending.largest_bytes =
                stream.requests.lock().iter().fold(sending.largest_bytes, |most, it| most.max(it.bytes));
            sending.snapshot_bytes += stream.snapshot_bytes.load(Ordering::Relaxed);
        }
        all
    }

    /// The newest entry of any notice, perhaps from an earlier term.
    pub fn announced(&self) -> Option<LogId> {
        let streams = self.streams.lock();
        streams.open.iter().fold(streams.announced, |newest, (_, entry)| newest.max(*entry.lock()))
    }
}

/// The unanswered requests of one stream or call.
#[derive(Default)]
pub struct InFlight {
    pub to: u64,
    /// The oldest is first.
    requests: Mutex<VecDeque<Sent>>,
    snapshot_bytes: AtomicU64,
    announced: Announced,
}

struct Sent {
    /// When the request was sent, or the one before it was answered.
    since: Instant,
    bytes: usize,
    is_notice: bool,
}

impl InFlight {
    pub fn add(&self, bytes: usize) {
        self.requests.lock().push_back(Sent { since: Instant::now(), bytes, is_notice: false });
    }

    /// Adds a notice of this entry. Call it before the notice leaves, so that reads cover the entry
    /// before the member can commit it.
    pub fn add_notice(&self, bytes: usize, entry: Option<LogId>) {
        *self.announced.lock() = entry;
        self.requests.lock().push_back(Sent { since: Instant::now(), bytes, is_notice: true });
    }

    /// Records that the member won't sync anything after `last` from this stream, and so can't
    /// commit it either.
    pub fn withdraw_after(&self, last: Option<LogId>) {
        let mut announced = self.announced.lock();
        *announced = announced.min(last);
    }

    pub fn bytes(&self) -> usize {
        self.requests.lock().iter().map(|sent| sent.bytes).sum()
    }

    /// Records that the transport has taken more bytes of a snapshot.
    pub fn advance(&self, bytes: usize) {
        self.snapshot_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Records the answer to the oldest request, and returns whether that was a notice.
    pub fn settle(&self) -> bool {
        let mut requests = self.requests.lock();
        let answered = requests.pop_front();
        if let Some(next) = requests.front_mut() {
            next.since = Instant::now();
        }
        answered.is_some_and(|sent| sent.is_notice)
    }

    /// Whether the oldest request has had `timeout`, and the time for its bytes.
    pub fn is_overdue(&self, timeout: Duration) -> bool {
        self.requests.lock().front().is_some_and(|sent| sent.since.elapsed() >= timeout + transfer_time(sent.bytes))
    }
}
