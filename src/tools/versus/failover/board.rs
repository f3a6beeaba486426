//! Records when the clients' operations succeed or fail.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Write,
    Grant,
    Event,
    /// A waiter got the lock of a dead holder.
    Takeover,
    /// A call that the system's own client has given up.
    Failure,
    /// A write of the plain writer at the endpoint with this index.
    PlainWrite(usize),
    PlainFailure(usize),
}

/// The operations since the last `clear`. Clones share the record.
#[derive(Clone)]
pub struct Board(Arc<Mutex<Since>>);

struct Since {
    cleared: Instant,
    done: Vec<(Kind, Instant)>,
}

impl Default for Board {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Since { cleared: Instant::now(), done: Vec::new() })))
    }
}

impl Board {
    pub fn note(&self, kind: Kind) {
        self.since().done.push((kind, Instant::now()));
    }

    pub fn clear(&self) {
        *self.since() = Since { cleared: Instant::now(), done: Vec::new() };
    }

    /// For each kind of operation, the longest gap between two successes, in milliseconds.
    pub fn longest_gaps(&self) -> Value {
        let since = self.since();
        json!({
            "write_ms": since.longest_gap_ms(Kind::Write),
            "grant_ms": since.longest_gap_ms(Kind::Grant),
            "event_ms": since.longest_gap_ms(Kind::Event),
        })
    }

    /// The time from the end of a lease that began at the last `clear` until the takeover, if any.
    pub fn takeover_ms(&self, ttl: Duration) -> Option<f64> {
        let since = self.since();
        since.moments(Kind::Takeover).next().map(|at| ms(at.saturating_duration_since(since.cleared + ttl)))
    }

    pub fn failures(&self) -> usize {
        self.since().moments(Kind::Failure).count()
    }

    /// A plain writer's longest gap, the time since its last success, and its failed calls.
    pub fn plain_writer(&self, endpoint: usize) -> Value {
        let since = self.since();
        let last = since.moments(Kind::PlainWrite(endpoint)).last().unwrap_or(since.cleared);
        json!({
            "gap_ms": since.longest_gap_ms(Kind::PlainWrite(endpoint)),
            "idle_ms": ms(last.elapsed()),
            "failed_calls": since.moments(Kind::PlainFailure(endpoint)).count(),
        })
    }

    fn since(&self) -> MutexGuard<'_, Since> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Since {
    fn moments(&self, kind: Kind) -> impl Iterator<Item = Instant> {
        self.done.iter().filter(move |(of, _)| *of == kind).map(|(_, at)| *at)
    }

    fn longest_gap_ms(&self, kind: Kind) -> f64 {
        let mut before = self.cleared;
        let mut longest = Duration::ZERO;
        for at in self.moments(kind).chain([Instant::now()]) {
            longest = longest.max(at - before);
            before = at;
        }
        ms(longest)
    }
}

fn ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 10_000.0).round() / 10.0
}
