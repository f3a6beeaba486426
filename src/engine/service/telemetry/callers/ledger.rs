//! One member's record of its callers in the last minute.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_core::SessionId;
use ringfence_proto::{
    peer::{CallerRecord, CallerRecords},
    v1::{CallerLoad, CallerOrder},
};
use ringfence_replica::{Replica, blocking};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{
    meter::{Caller, Counts, Identity, Meter},
    sums::{add, rank},
};

const PERIOD: Duration = Duration::from_secs(5);
/// With the current one, the periods cover up to a minute.
const PERIODS: u32 = 12;
/// Maximum number of callers in a period, and in an answer. The quietest others are dropped.
pub const CALLERS_MAX: usize = 500;
/// When a period drops callers, this many bytes weigh as much as one request.
const BYTES_PER_REQUEST: u64 = 1024;
/// After this many new meters, the ledger reads all meters early, which frees the unused ones.
pub(super) const NEW_METERS_MAX: usize = 4096;
/// Maximum number of a caller's session ids that one member sends to another.
pub(crate) const SESSION_IDS_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct Ledger {
    meters: Mutex<Meters>,
    crowded: Notify,
    /// Only a blocking thread works on the book, because that can take milliseconds.
    book: Arc<tokio::sync::Mutex<Book>>,
}

#[derive(Default)]
struct Meters {
    all: BTreeMap<Arc<Caller>, Arc<Counts>>,
    /// The number of meters that were added since the last reading.
    new: usize,
}

#[derive(Default)]
struct Book {
    /// Oldest first.
    periods: VecDeque<Period>,
    /// The caller that has last opened or renewed each session through this member.
    sessions: BTreeMap<SessionId, Arc<Caller>>,
}

struct Period {
    begun: Instant,
    callers: BTreeMap<Arc<Caller>, CallerLoad>,
    requests: u64,
    /// The most requests that one caller can have lost by being dropped.
    missed_requests_max: u64,
}

impl Ledger {
    /// Returns the caller's meter. All its connections share one.
    pub fn meter(&self, caller: Caller) -> Meter {
        let mut meters = self.meters.lock();
        if let Some(counts) = meters.all.get(&caller) {
            return Meter::of(counts.clone());
        }
        let counts = Arc::new(Counts::new(Arc::new(caller)));
        meters.all.insert(counts.caller.clone(), counts.clone());
        meters.new += 1;
        if meters.new == NEW_METERS_MAX {
            self.crowded.notify_one();
        }
        Meter::of(counts)
    }

    /// Reads the meters at the end of each period, and begins the next. Never returns.
    pub async fn keep(self: Arc<Self>, replica: Arc<Replica>) {
        loop {
            let (ledger, replica) = (self.clone(), replica.clone());
            let mut book = self.book.clone().lock_owned().await;
            let begun = Instant::now();
            let end = begun + PERIOD;
            let turn = move || {
                // Forget first: a session that has just been noted may not be applied here yet.
                let (_, state) = replica.state();
                book.sessions.retain(|id, _| state.session_ref(*id).is_some());
                book.enter(&ledger.readable());
                book.begin_period(begun);
            };
            let _ = blocking(turn).await;
            while Instant::now() < end && timeout(end - Instant::now(), self.crowded.notified()).await.is_ok() {
                let (ledger, mut book) = (self.clone(), self.book.clone().lock_owned().await);
                let _ = blocking(move || book.enter(&ledger.readable())).await;
            }
        }
    }

    /// Lists the busiest callers in this order.
    pub async fn records(self: Arc<Self>, replica: Arc<Replica>, order: CallerOrder) -> CallerRecords {
        let mut book = self.book.clone().lock_owned().await;
        let now = Instant::now();
        let list = move || {
            let meters = self.readable();
            book.enter(&meters);
            let (_, state) = replica.state();
            book.records(&meters, |id| state.session_ref(id).is_some(), order, now)
        };
        blocking(list).await.unwrap_or_default()
    }

    /// Returns all meters, and forgets those that nothing can add to any more.
    fn readable(&self) -> Vec<Arc<Counts>> {
        let mut meters = self.meters.lock();
        let mut all = Vec::with_capacity(meters.all.len());
        meters.new = 0;
        meters.all.retain(|_, counts| {
            let is_used = Arc::strong_count(counts) > 1;
            all.push(counts.clone());
            is_used
        });
        all
    }

    /// The numbers of meters, and of the callers in all periods.
    #[cfg(test)]
    pub async fn sizes(&self) -> (usize, usize) {
        let callers = self.book.lock().await.periods.iter().map(|period| period.callers.len()).sum();
        (self.meters.lock().all.len(), callers)
    }
}

impl Book {
    fn begin_period(&mut self, begun: Instant) {
        // The age matters after a pause of the process.
        self.periods.retain(|period| begun - period.begun < PERIOD * PERIODS);
        self.periods.push_back(Period { begun, callers: BTreeMap::new(), requests: 0, missed_requests_max: 0 });
    }

    /// Moves the meters' counts into the current period.
    fn enter(&mut self, meters: &[Arc<Counts>]) {
        let Some(period) = self.periods.back_mut() else { return };
        for counts in meters {
            let (load, sessions) = counts.take();
            self.sessions.extend(sessions.into_iter().map(|id| (id, counts.caller.clone())));
            if load != CallerLoad::default() {
                period.requests += load.requests;
                add(period.callers.entry(counts.caller.clone()).or_default(), &load);
            }
        }
        if period.callers.len() > CALLERS_MAX {
            let mut callers: Vec<_> = std::mem::take(&mut period.callers).into_iter().collect();
            let weight = |load: &CallerLoad| load.requests + (load.bytes_in + load.bytes_out) / BYTES_PER_REQUEST;
            period.missed_requests_max += keep_first(&mut callers, |load| std::cmp::Reverse(weight(load)));
            period.callers = callers.into_iter().collect();
        }
    }

    fn records(
        &self,
        meters: &[Arc<Counts>],
        is_alive: impl Fn(SessionId) -> bool,
        order: CallerOrder,
        now: Instant,
    ) -> CallerRecords {
        let mut sums: BTreeMap<&Caller, CallerLoad> = BTreeMap::new();
        for (caller, load) in self.periods.iter().flat_map(|period| &period.callers) {
            add(sums.entry(caller).or_default(), load);
        }
        for counts in meters {
            if let watches @ 1.. = counts.watches.load(Relaxed) {
                sums.entry(&counts.caller).or_default().watches = watches;
            }
        }
        let mut session_ids: BTreeMap<&Caller, Vec<u64>> = BTreeMap::new();
        for (id, caller) in self.sessions.iter().filter(|(id, _)| is_alive(**id)) {
            sums.entry(caller).or_default().sessions += 1;
            let ids = session_ids.entry(caller).or_default();
            if ids.len() < SESSION_IDS_MAX {
                ids.push(id.0);
            }
        }
        let mut callers: Vec<_> = sums.into_iter().collect();
        let cut = keep_first(&mut callers, |load| rank(load, order));
        let record = |(caller, load)| CallerRecord {
            session_ids: session_ids.remove(caller).unwrap_or_default(),
            load: Some(named(caller, load)),
        };
        let window = self.periods.front().map_or(Duration::ZERO, |oldest| now - oldest.begun);
        CallerRecords {
            callers: callers.into_iter().map(record).collect(),
            window_ms: window.as_millis() as u64,
            requests: self.periods.iter().map(|period| period.requests).sum(),
            missed_requests_max: cut + self.periods.iter().map(|period| period.missed_requests_max).sum::<u64>(),
            old_passwords: None,
        }
    }
}

/// Sorts callers, and drops those beyond the limit. Returns the most requests that a dropped caller
/// had, but 0 only if none was dropped.
fn keep_first<C, K: Ord>(callers: &mut Vec<(C, CallerLoad)>, key: impl Fn(&CallerLoad) -> K) -> u64 {
    callers.sort_by_cached_key(|(_, load)| key(load));
    callers.drain(CALLERS_MAX.min(callers.len())..).map(|(_, load)| load.requests.max(1)).max().unwrap_or(0)
}

fn named(caller: &Caller, load: CallerLoad) -> CallerLoad {
    let (identity, user) = match &caller.identity {
        Identity::User(name) => ("user", name.as_str()),
        Identity::Anonymous => ("anonymous", ""),
        Identity::Machine => ("machine", ""),
        Identity::Rejected => ("rejected", ""),
    };
    CallerLoad { identity: identity.to_owned(), user: user.to_owned(), address: caller.address.to_string(), ..load }
}
