//! Suspends a priority whose terms keep ending early, so that a preferred candidate that crashes
//! whenever it leads can't keep a healthy one from leading.
//!
//! A restarted candidate has a new session, so a record belongs to an election and a priority. Each
//! member keeps its own records, in memory. Members may therefore disagree. That is harmless,
//! because a record only ever prevents a hand-over or a step back, and never causes one.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{ClaimView, Grant, Outcome};
use ringfence_proto::claims::priority_of;
use tokio::time::Instant;

/// A term is short if its leader resigns within this time.
const SHORT_TERM: Duration = Duration::from_secs(60);
/// The same for a leader whose session expires. Such a term includes the whole TTL.
const SHORT_EXPIRED_TERM: Duration = Duration::from_secs(5 * 60);
/// The pause after the second short term in a row. Each further one doubles it. The first costs
/// nothing, because any deploy may cause one.
const PAUSE_FIRST: Duration = Duration::from_secs(10);
/// A repaired candidate waits at most this long. The simulation's calm period has only seconds.
const PAUSE_MAX: Duration = Duration::from_secs(if cfg!(madsim) { 2 } else { 15 * 60 });
/// Short terms that are further apart don't count as a series.
const MEMORY: Duration = Duration::from_secs(60 * 60);
/// Beyond this number, a new record replaces the one whose pause ends first.
const RECORDS_MAX: usize = 1024;

/// The short terms of each election and priority.
#[derive(Default)]
pub(crate) struct Probation(Mutex<BTreeMap<(Bytes, u16), Record>>);

struct Record {
    short_terms: u32,
    ended_wall_ms: u64,
    counts_from: Instant,
}

impl Probation {
    /// The time until this waiter's priority counts; zero if it does.
    pub(crate) fn left(&self, waiter: &ClaimView) -> Duration {
        let Some(priority) = priority_of(&waiter.suffix) else { return Duration::ZERO };
        let counts_from = self.0.lock().get(&(waiter.name.clone(), priority)).map(|record| record.counts_from);
        counts_from.map_or(Duration::ZERO, |from| from.saturating_duration_since(Instant::now()))
    }

    /// Records the terms that an entry has ended or begun.
    pub(super) fn observe(&self, outcome: &Outcome) {
        let event = outcome.changes.iter().flat_map(|change| &change.events).next();
        let wall_ms = || event.map_or(0, |event| event.version().wall_ms);
        for (claim, tenure) in outcome.ended.iter().zip(&outcome.tenures) {
            let Some((own, began_ms)) = priority(claim).zip(tenure.granted_wall_ms) else { continue };
            let (key, ended_ms) = ((Bytes::copy_from_slice(&claim.name), own), wall_ms());
            let short = if outcome.expired.contains(&claim.session) { SHORT_EXPIRED_TERM } else { SHORT_TERM };
            let has_yielded = outcome.granted.iter().any(|next| next.name == claim.name && priority(next) > Some(own));
            if has_yielded || between(began_ms, ended_ms) >= short {
                self.0.lock().remove(&key);
            } else {
                self.add_short_term(key, ended_ms);
            }
        }
        for claim in &outcome.granted {
            // This leader may crash too, and be back in the queue before its session has expired.
            if let Some(own) = priority(claim)
                && let Some(record) = self.0.lock().get_mut(&(claim.name.clone(), own))
                && between(record.ended_wall_ms, wall_ms()) < MEMORY
            {
                record.counts_from = after(wall_ms(), SHORT_EXPIRED_TERM);
            }
        }
    }

    fn add_short_term(&self, key: (Bytes, u16), ended_wall_ms: u64) {
        let mut records = self.0.lock();
        let series = records.remove(&key).filter(|record| between(record.ended_wall_ms, ended_wall_ms) < MEMORY);
        let short_terms = series.map_or(1, |record| record.short_terms.saturating_add(1));
        let pause = PAUSE_FIRST * short_terms.checked_sub(2).map_or(0, |doublings| 2u32.saturating_pow(doublings));
        if records.len() >= RECORDS_MAX
            && let Some(first) = records.iter().min_by_key(|(_, record)| record.counts_from).map(|(key, _)| key.clone())
        {
            records.remove(&first);
        }
        records.insert(key, Record { short_terms, ended_wall_ms, counts_from: after(ended_wall_ms, pause) });
    }
}

/// Reads the priority from a claim's key, which is `NAME/SESSION-SUFFIX`.
fn priority(claim: &Grant) -> Option<u16> {
    priority_of(claim.key.get(claim.name.len()..)?.splitn(2, |byte| *byte == b'-').nth(1)?)
}

fn between(from_ms: u64, to_ms: u64) -> Duration {
    Duration::from_millis(to_ms.saturating_sub(from_ms))
}

/// The end of a pause that began with an entry. A member that replays its log sees old entries.
fn after(wall_ms: u64, pause: Duration) -> Instant {
    let age = between(wall_ms, crate::proposer::wall_ms());
    Instant::now() + pause.min(PAUSE_MAX).saturating_sub(age)
}
