//! Reads history and snapshots for the watches that aren't live.
//!
//! After a failover, thousands of watches resume at once, and most of them have missed nothing.
//! Resuming N watches over H revisions costs N + H:
//!
//! - For a span with few keys, the keys' own versions tell the revisions that changed them.
//! - For a span with many keys, one search serves all of its watches.
//!
//! Only a glance of a few microseconds runs on the runtime. All other reads run on a blocking
//! thread, since they may be long, or read spilled versions from a file.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    Change, KeyVersion, Refusal, Revision, Span, State, limits,
    query::{ChangeOf, Page, Range, Revisions, RevisionsAnswer, Select, Stats},
};
use ringfence_replica::{Replica, tunable};
use tokio::sync::{Semaphore, oneshot};

use super::feed::{Filter, change_bytes};
use crate::reader::in_turn;

/// Maximum number of watches that read at once. Each gives up its turn after one message.
const READING_MAX: usize = 2;
/// Maximum number of keys in one part of a snapshot.
const SNAPSHOT_KEYS: usize = 1000;
/// The size of a key in a snapshot, besides its name and value.
const KEY_FIELDS_BYTES: usize = 64;
/// Maximum number of keys and versions that a glance visits.
const GLANCE_VISITS: usize = 64;
/// Maximum number of keys and versions that a watch visits for one message by itself.
const OWN_VISITS: usize = 4096;
/// A watch that finds fewer revisions than this in its own visits uses the shared search.
const OWN_FINDS_MIN: usize = 64;
/// Maximum number of revisions that one step takes from a shared search. They fill a message.
const STEP_REVISIONS: usize = 1024;
/// The shared searches are forgotten when they take more than this many bytes.
const SEARCHES_BYTES_MAX: usize = 16 << 20;

/// The position within a snapshot that is being sent.
#[derive(Clone)]
pub struct Snapping {
    pub revision: Revision,
    /// The last key that was sent.
    pub after: Option<Bytes>,
}

/// The read that a watch needs for its next message.
pub struct Wanted {
    pub filter: Filter,
    /// The watch's cursor.
    pub from: Revision,
    /// If present, the watch needs a part of this snapshot, and not history.
    pub snapping: Option<Snapping>,
    /// The message ends before this size, unless its first revision or key is larger.
    pub bytes_max: usize,
}

/// The content of a watch's next message.
pub enum Found {
    /// The oldest changes of a live watch's buffer.
    Buffered(Vec<Arc<Change>>),
    /// All of the watch's changes from its cursor up to the revision `upto`.
    History { changes: Vec<Arc<Change>>, upto: Revision },
    /// A part of the snapshot at `revision`. `rest` is `None` for the last part.
    Keys { revision: Revision, keys: Vec<KeyVersion>, rest: Option<Snapping> },
    /// The watch needs a revision that is gone, like all up to this one.
    Compacted(Revision),
}

impl Found {
    pub fn bytes(&self) -> usize {
        match self {
            Self::Buffered(changes) | Self::History { changes, .. } => changes.iter().map(|it| change_bytes(it)).sum(),
            Self::Keys { keys, .. } => keys.iter().map(|key| key.key.len() + key.value.len()).sum(),
            Self::Compacted(_) => 0,
        }
    }

    /// The only refusal besides a compaction is for a revision in the future, which has no history.
    fn refused(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::RevisionCompacted { compacted, .. } => Self::Compacted(*compacted),
            _ => Self::History { changes: Vec::new(), upto: 0 },
        }
    }
}

/// The revisions that changed a span, starting at `from`.
struct Search {
    from: Revision,
    found: RevisionsAnswer,
}

#[derive(Default)]
struct Searches {
    by_span: HashMap<Span, Search>,
    bytes: usize,
    /// The number of searches that have started from scratch.
    started: usize,
}

/// Reads the state for the watches of one member.
pub struct CatchUp {
    replica: Arc<Replica>,
    turns: Arc<Semaphore>,
    /// Only blocking threads lock this, and they hold it during a search, so that none runs twice.
    searches: Mutex<Searches>,
}

impl CatchUp {
    pub fn new(replica: Arc<Replica>) -> Self {
        Self { replica, turns: Arc::new(Semaphore::new(READING_MAX)), searches: Mutex::default() }
    }

    /// Answers for a watch that has missed nothing, or can't go on, if a few lookups show that.
    pub fn glance(&self, span: &Span, from: Revision) -> Option<Found> {
        let (_, state) = self.replica.state();
        match state.read(&Revisions { span, from, visits_max: tunable("watch-glance-visits", GLANCE_VISITS) }) {
            Ok(RevisionsAnswer { revisions, upto }) => {
                (revisions.is_empty() && upto == newest(&state)).then_some(Found::History { changes: Vec::new(), upto })
            }
            Err(refusal) => Some(Found::refused(&refusal)),
        }
    }

    /// Waits for a turn, and reads on a blocking thread. Cancel safe.
    pub async fn read_in_turn(self: &Arc<Self>, wanted: Wanted) -> Found {
        match self.clone().queue(wanted).await {
            Some(found) => found,
            // The runtime is shutting down, and will drop this task.
            None => std::future::pending().await,
        }
    }

    async fn queue(self: Arc<Self>, wanted: Wanted) -> Option<Found> {
        if let Ok(turn) = self.turns.clone().try_acquire_owned() {
            return self.read(turn, wanted).await;
        }
        // Another task waits for the turn. Nobody polls this one while its client doesn't read, so
        // it would keep the turn from all other watches.
        let (answer, found) = oneshot::channel();
        ringfence_replica::spawn(async move {
            let turn = self.turns.clone().acquire_owned().await;
            if !answer.is_closed() {
                let _ = answer.send(self.read(turn, wanted).await);
            }
        });
        found.await.ok()?
    }

    async fn read(self: Arc<Self>, turn: impl Send + 'static, wanted: Wanted) -> Option<Found> {
        let read = in_turn(turn, move || {
            let (_, state) = self.replica.state();
            match &wanted.snapping {
                Some(snapping) => snapshot_part(&state, &wanted, snapping),
                None => self.history(&state, &wanted).unwrap_or_else(|refusal| Found::refused(&refusal)),
            }
        });
        read.await.ok()
    }

    fn history(&self, state: &State, Wanted { filter, from, bytes_max, .. }: &Wanted) -> Result<Found, Refusal> {
        let span = &filter.span;
        let RevisionsAnswer { revisions, upto } = self.revisions(state, span, *from)?;
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for revision in revisions {
            let change = state.read(&ChangeOf { span, revision, before: filter.prev_kv })?;
            let is_first = bytes == 0;
            bytes += change_bytes(&change);
            if !is_first && bytes > *bytes_max {
                return Ok(Found::History { changes, upto: revision - 1 });
            }
            if change.events.iter().any(|event| filter.wants(event.kind())) {
                changes.push(Arc::new(change));
            }
            if bytes >= *bytes_max {
                return Ok(Found::History { changes, upto: revision });
            }
        }
        Ok(Found::History { changes, upto })
    }

    /// Lists the next revisions that changed the span.
    fn revisions(&self, state: &State, span: &Span, from: Revision) -> Result<RevisionsAnswer, Refusal> {
        let is_searched = self.searches.try_lock().is_some_and(|searches| searches.covers(span, from));
        // Without visits, the query only checks `from`.
        let visits_max = if is_searched { 0 } else { tunable("watch-own-visits", OWN_VISITS) };
        let own = state.read(&Revisions { span, from, visits_max })?;
        if own.upto == newest(state) || own.revisions.len() >= tunable("watch-own-finds", OWN_FINDS_MIN) {
            return Ok(own);
        }
        self.searches.lock().revisions(state, span, from)
    }

    #[cfg(test)]
    pub fn take_all_turns(&self) -> impl Sized + use<> {
        self.turns.clone().try_acquire_many_owned(READING_MAX as u32).unwrap()
    }

    #[cfg(test)]
    pub fn searches_started(&self) -> usize {
        self.searches.lock().started
    }
}

impl Searches {
    fn covers(&self, span: &Span, from: Revision) -> bool {
        self.by_span.get(span).is_some_and(|search| (search.from..=search.found.upto).contains(&from))
    }

    fn revisions(&mut self, state: &State, span: &Span, from: Revision) -> Result<RevisionsAnswer, Refusal> {
        let stats = state.read(&Stats)?;
        if self.bytes > tunable("watch-searches-bytes", SEARCHES_BYTES_MAX) {
            (self.by_span, self.bytes) = (HashMap::new(), 0);
        }
        let is_usable = |search: &Search| search.from <= from && search.found.upto >= stats.compacted;
        let mut search = self.by_span.remove(span).filter(is_usable).unwrap_or_else(|| {
            self.started += 1;
            let (start, end) = span.edges();
            self.bytes += size_of::<(Span, Search)>() + start.len() + end.map_or(0, |end| end.len());
            // Start up to twice as far back, so that watches that come from ever earlier revisions
            // don't each repeat the search.
            let distance = (stats.revision + 1 - from).next_power_of_two();
            let from = (stats.revision + 1).saturating_sub(distance).max(stats.compacted + 1);
            Search { from, found: RevisionsAnswer { revisions: Vec::new(), upto: from - 1 } }
        });
        if search.found.upto < stats.revision {
            let newer = state.read(&Revisions { span, from: search.found.upto + 1, visits_max: usize::MAX })?;
            self.bytes += size_of_val(&newer.revisions[..]);
            search.found.revisions.extend(newer.revisions);
            search.found.upto = newer.upto;
        }
        // Another thread may have searched a newer state than this one.
        let all = &search.found.revisions;
        let own = &all[all.partition_point(|at| *at < from)..all.partition_point(|at| *at <= stats.revision)];
        let step = tunable("watch-step-revisions", STEP_REVISIONS);
        let upto = own.get(step).map_or(stats.revision, |next| next - 1);
        let revisions = own.iter().take(step).copied().collect();
        self.by_span.insert(span.clone(), search);
        Ok(RevisionsAnswer { revisions, upto })
    }
}

fn newest(state: &State) -> Revision {
    state.read(&Stats).map_or(0, |stats| stats.revision)
}

fn snapshot_part(state: &State, wanted: &Wanted, snapping: &Snapping) -> Found {
    let revision = snapping.revision;
    let nothing = Found::Keys { revision, keys: Vec::new(), rest: None };
    // Revision 0 is the empty state, but in a range query it would mean the newest revision.
    let Some(span) = rest(&wanted.filter.span, snapping.after.clone()).filter(|_| revision > 0) else { return nothing };
    let limit = SNAPSHOT_KEYS.min(wanted.bytes_max / KEY_FIELDS_BYTES);
    let range = Range { limit, revision, ..Range::new(Select::Span(span)) };
    match state.read(&Page { range, bytes_max: wanted.bytes_max }) {
        Ok(answer) => {
            let last = answer.keys.last().filter(|_| answer.more);
            let rest = last.map(|last| Snapping { revision, after: Some(last.key.clone()) });
            Found::Keys { revision, keys: answer.keys, rest }
        }
        Err(Refusal::RevisionCompacted { compacted, .. }) => Found::Compacted(compacted),
        // The range was validated when the watch began, so an error can only mean that no keys
        // are left in it.
        Err(_) => nothing,
    }
}

/// The part of the span above this key; `None` if there is none.
fn rest(span: &Span, after: Option<Bytes>) -> Option<Span> {
    let Some(after) = after else { return Some(span.clone()) };
    let start = key_after(&after)?;
    match span.edges().1 {
        Some(end) => (start < end).then_some(Span::Between { start, end }),
        None => Some(Span::From(start)),
    }
}

/// The smallest possible key after this one. No byte can be appended to a key of maximum length, so
/// that is the first key that doesn't have it as a prefix.
pub fn key_after(key: &Bytes) -> Option<Bytes> {
    if key.len() < limits::key_bytes_max(key) {
        Some([&key[..], &[0]].concat().into())
    } else {
        Span::end_of_prefix(key)
    }
}
