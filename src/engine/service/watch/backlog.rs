//! Splits a watch's pending changes into messages that its client accepts.
//!
//! A revision that exceeds one message is sent in parts if the client asked for that. Other clients
//! expect whole revisions, and might drop a second part as a duplicate. For those clients, the
//! keys' previous versions are left out to make the revision fit. A revision that still doesn't fit
//! can't be sent.

use std::{collections::VecDeque, sync::Arc};

use ringfence_core::{Change, Event, Revision};
use ringfence_replica::tunable;

use super::Watching;

/// Whole revisions share one message, without an exact size check, as long as their estimated total
/// is at most this many bytes.
const TOGETHER_BYTES: usize = 3 << 20;
/// An upper bound on the bytes that a key version takes in an event, not counting its key and
/// value.
const VERSION_BYTES: usize = 96;

/// A protocol's encoding of events, and its message limits.
pub trait Wording {
    /// The target size in bytes for one part of a revision. In rare cases, a part that holds a
    /// single large event is up to twice this size. A higher target would cost more memory for each
    /// client that has stopped reading.
    const PART_BYTES: usize;
    /// Maximum bytes of previous versions in the message for a whole revision.
    const PREV_BYTES_MAX: usize;
    /// Maximum bytes of previous versions for a revision that is sent in parts. A range deletion
    /// can have gigabytes of previous versions, and a client may buffer a revision until it is
    /// complete.
    const PREV_BYTES_IN_PARTS_MAX: usize;

    type Event;

    /// Converts an event, with or without its previous version.
    fn event(event: &Event, with_prev: bool) -> Self::Event;

    /// The size of an event in a message.
    fn bytes(event: &Self::Event) -> usize;
}

/// Whether a client accepts a large revision in parts, or only whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    InParts,
    /// The client needs whole revisions. A revision whose events exceed this many bytes can't be
    /// sent.
    Whole(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Portion<E> {
    pub events: Vec<E>,
    /// The last event's revision is incomplete, and continues in the next message.
    pub more: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct TooLarge(pub Revision);

/// The changes that a watch has taken from the hub but hasn't sent yet.
#[derive(Debug, Default)]
pub struct Backlog {
    changes: VecDeque<Arc<Change>>,
    /// The number of the first change's events that were already sent.
    sent: usize,
    /// The bytes of previous versions that were already sent for the first change.
    prev_bytes: usize,
}

impl Backlog {
    /// Adds the next changes. All earlier changes must have been sent.
    pub fn add(&mut self, changes: Vec<Arc<Change>>) {
        debug_assert!(self.changes.is_empty(), "earlier changes are still unsent");
        self.changes = changes.into();
    }

    /// The number of changes that weren't completely sent.
    pub fn changes(&self) -> usize {
        self.changes.len()
    }

    /// The first revision that wasn't completely sent.
    pub fn next_revision(&self) -> Option<Revision> {
        let next = self.changes.front()?.revision;
        #[cfg(madsim)]
        ringfence_probes::plant!(PartCountsAsWhole if self.sent > 0 => return Some(next + 1));
        Some(next)
    }

    /// Returns the next message, which has no events if the backlog is empty.
    pub fn next<W: Wording>(&mut self, watching: &Watching, delivery: Delivery) -> Result<Portion<W::Event>, TooLarge> {
        let whole = if self.sent == 0 { self.fitting::<W>(watching, delivery) } else { 0 };
        let Some(change) = self.changes.front().filter(|_| whole == 0).cloned() else {
            let changes = self.changes.iter().take(whole);
            let events = changes.flat_map(|change| watching.select(change));
            let events = events.map(|event| W::event(event, watching.wants_prev())).collect();
            self.changes.drain(..whole);
            if self.changes.is_empty() {
                // Free the buffer, so that an idle watch takes no memory for it.
                self.changes = VecDeque::new();
            }
            return Ok(Portion { events, more: false });
        };
        let portion = match delivery {
            Delivery::InParts => self.part::<W>(watching, &change),
            Delivery::Whole(bytes_max) => entire::<W>(watching, &change, bytes_max)?,
        };
        if !portion.more {
            self.changes.pop_front();
            (self.sent, self.prev_bytes) = (0, 0);
        }
        Ok(portion)
    }

    /// Counts the whole revisions that certainly fit into one message.
    fn fitting<W: Wording>(&self, watching: &Watching, delivery: Delivery) -> usize {
        let one_max = if delivery == Delivery::InParts { part_bytes::<W>() } else { TOGETHER_BYTES };
        let mut capacity = tunable("watch-together-bytes", TOGETHER_BYTES);
        let fits = |change: &&Arc<Change>| {
            let bytes = watching.select(change).map(|event| event_bytes(event, watching.wants_prev())).sum();
            let left = capacity.checked_sub(bytes).filter(|_| bytes <= one_max);
            capacity = left.unwrap_or(0);
            left.is_some()
        };
        self.changes.iter().take_while(fits).count()
    }

    fn part<W: Wording>(&mut self, watching: &Watching, change: &Change) -> Portion<W::Event> {
        let (prev_kv, mut capacity) = (watching.wants_prev(), part_bytes::<W>());
        let mut events = Vec::new();
        let mut left = watching.select(change).skip(self.sent).peekable();
        while let Some(event) = left.next_if(|event| events.is_empty() || event_bytes(event, prev_kv) <= capacity) {
            capacity = capacity.saturating_sub(event_bytes(event, prev_kv));
            self.prev_bytes += event.prev_value_bytes();
            events.push(W::event(event, prev_kv && self.prev_bytes <= W::PREV_BYTES_IN_PARTS_MAX));
        }
        self.sent += events.len();
        Portion { events, more: left.peek().is_some() }
    }
}

fn part_bytes<W: Wording>() -> usize {
    tunable("watch-part-bytes", W::PART_BYTES)
}

/// Encodes a whole revision, with as many previous versions as fit.
fn entire<W: Wording>(watching: &Watching, change: &Change, bytes_max: usize) -> Result<Portion<W::Event>, TooLarge> {
    let mut events: Vec<_> = watching.select(change).map(|event| W::event(event, false)).collect();
    let bytes = events.iter().map(W::bytes).sum();
    let left = bytes_max.checked_sub(bytes).ok_or(TooLarge(change.revision))?;
    let mut capacity = left.min(W::PREV_BYTES_MAX);
    for (worded, event) in events.iter_mut().zip(watching.select(change)).filter(|_| watching.wants_prev()) {
        if let Some(left) = capacity.checked_sub(prev_bytes(event)) {
            capacity = left;
            *worded = W::event(event, true);
        }
    }
    Ok(Portion { events, more: false })
}

/// An upper bound for an event's size in a message.
fn event_bytes(event: &Event, prev_kv: bool) -> usize {
    VERSION_BYTES + event.key().len() + event.value_bytes() + if prev_kv { prev_bytes(event) } else { 0 }
}

fn prev_bytes(event: &Event) -> usize {
    VERSION_BYTES + event.key().len() + event.prev_value_bytes()
}
