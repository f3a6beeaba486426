//! Quotas on subtrees. Exceeding a soft quota logs a warning, and a hard quota refuses the write.
//!
//! For a quota on `/a`, clients create the nodes `zookeeper_limits` and `zookeeper_stats` below
//! `/zookeeper/quota/a`. The server computes the data of `zookeeper_stats` whenever a client reads
//! that node.
//!
//! Each member tracks the limits, and adds every change of a node to the usage of the quotas above
//! that node. The member counts a whole subtree only once, when a write first needs the subtree's
//! usage. As in ZooKeeper, a write is checked against the nearest quota before the write enters the
//! log. So several concurrent writes can together exceed a quota.

mod check;

use std::{fmt, ops, sync::Arc};

use parking_lot::Mutex;
use ringfence_core::{
    Event, EventKind, Outcome, Span, State,
    tree::{key_of, path_of},
};
use ringfence_replica::{Observer, Replica};

pub use self::check::{Check, Verdict};
use crate::ancestors::{Ancestors, PathMap};

/// The parent of all quotas.
pub const ROOT: &str = "/zookeeper/quota";

/// If this path is a quota's `zookeeper_stats` node, returns the subtree that the node measures.
pub fn measured_by(path: &str) -> Option<&str> {
    path.strip_prefix(ROOT)?.strip_suffix("/zookeeper_stats").filter(|subtree| subtree.starts_with('/'))
}

/// If this key is a quota's `zookeeper_limits` node, returns the subtree that the node limits.
fn limited_by(key: &[u8]) -> Option<&[u8]> {
    let subtree = path_of(key)?.strip_prefix(ROOT.as_bytes())?.strip_suffix(b"/zookeeper_limits")?;
    subtree.starts_with(b"/").then_some(subtree)
}

fn keys_below(path: &[u8]) -> Span {
    Span::Prefix([&key_of(path)[..], b"/"].concat().into())
}

/// The number of nodes in a subtree, including its root, and the bytes of their data. It can also
/// be the difference between two usages, and so be negative.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    count: i64,
    bytes: i64,
}

impl Usage {
    /// Counts a subtree's usage by visiting every node.
    pub fn of(state: &State, top: &[u8]) -> Self {
        let nodes = state.key_ref(&key_of(top)).into_iter().chain(state.keys_in(&keys_below(top)));
        nodes.fold(Self::default(), |sum, node| sum + Self { count: 1, bytes: node.value.len() as i64 })
    }

    fn added_by(event: &Event) -> Self {
        let count = i64::from(event.kind() == EventKind::Put) - i64::from(event.prev().is_some());
        Self { count, bytes: event.value_bytes() as i64 - event.prev_value_bytes() as i64 }
    }
}

impl ops::Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { count: self.count + other.count, bytes: self.bytes + other.bytes }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count, self.bytes)
    }
}

/// Maximum numbers of nodes and bytes.
#[derive(Clone, Copy, Default, PartialEq)]
struct Limits {
    count: Option<i64>,
    bytes: Option<i64>,
}

struct Quota {
    soft: Limits,
    hard: Limits,
    counter: Arc<Counter>,
}

/// Parses `count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=9` into soft and hard limits.
fn parse(data: &[u8]) -> (Limits, Limits) {
    /// Maximum bytes to parse, far more than the four limits need. The cap bounds how long parsing
    /// can delay applying a log entry.
    const BYTES_MAX: usize = 1024;
    let (mut soft, mut hard) = (Limits::default(), Limits::default());
    let text = String::from_utf8_lossy(&data[..data.len().min(BYTES_MAX)]);
    for (name, value) in text.split([',', ';']).filter_map(|part| part.split_once('=')) {
        let limit = value.trim_end_matches('=').trim().parse().ok().filter(|limit| *limit >= 0);
        match name.trim() {
            "count" => soft.count = limit,
            "bytes" => soft.bytes = limit,
            "countHardLimit" => hard.count = limit,
            "byteHardLimit" => hard.bytes = limit,
            _ => {}
        }
    }
    (soft, hard)
}

/// The usage of one subtree.
pub struct Counter {
    path: Arc<[u8]>,
    tally: Mutex<Tally>,
}

#[derive(Default)]
struct Tally {
    /// The subtree's usage when the counter was created; `since` holds the changes after that.
    /// `None` until the subtree is counted.
    first: Option<Usage>,
    since: Usage,
    /// A warning that the subtree is over its quota has been logged.
    is_reported: bool,
}

impl Counter {
    /// Counts the subtree, unless it was counted before. Call it on a blocking thread.
    pub fn count(&self, replica: &Replica) {
        if self.usage().is_some() {
            return;
        }
        let (state, since) = replica.between_entries(|state, _| (state, self.tally.lock().since));
        let now = Usage::of(&state, &self.path);
        self.tally.lock().first = Some(Usage { count: now.count - since.count, bytes: now.bytes - since.bytes });
    }

    fn usage(&self) -> Option<Usage> {
        let tally = self.tally.lock();
        Some(tally.first? + tally.since)
    }
}

/// All quotas that have a limit, keyed by the paths of their subtrees.
#[derive(Default)]
pub struct Quotas(Mutex<PathMap<Quota>>);

impl Quotas {
    /// Reads the limits from a state. The caller must keep log entries from being applied during
    /// the call.
    pub fn load(&self, state: &State) {
        let mut quotas = self.0.lock();
        quotas.clear();
        for node in state.keys_in(&keys_below(ROOT.as_bytes())) {
            if let Some(path) = limited_by(node.key) {
                set(&mut quotas, path, node.value);
            }
        }
    }
}

fn set(quotas: &mut PathMap<Quota>, path: &[u8], data: &[u8]) {
    let ((soft, hard), before) = (parse(data), quotas.remove(path));
    if soft != Limits::default() || hard != Limits::default() {
        let new = || Arc::new(Counter { path: path.into(), tally: Mutex::default() });
        let counter = before.map_or_else(new, |quota| quota.counter);
        quotas.insert(counter.path.clone(), Quota { soft, hard, counter });
    }
}

impl Observer for Quotas {
    fn applied(&self, _index: u64, outcome: &Outcome) {
        let events = || outcome.changes.iter().flat_map(|change| &change.events);
        let mut quotas = self.0.lock();
        if !quotas.is_empty() {
            let mut above = Ancestors::new(&quotas);
            for (path, event) in events().filter_map(|event| Some((path_of(event.key())?, event))) {
                let mut added = None;
                for quota in above.of(path) {
                    let mut tally = quota.counter.tally.lock();
                    tally.since = tally.since + *added.get_or_insert_with(|| Usage::added_by(event));
                }
            }
        }
        for (path, event) in events().filter_map(|event| Some((limited_by(event.key())?, event))) {
            set(&mut quotas, path, &event.version().value);
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        self.load(state);
    }
}
