//! The buffer and the cursor of one watch.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use ringfence_core::{Change, Event, EventKind, Revision, Span};
use ringfence_metrics::{WATCHES, WATCHES_BEHIND};
use ringfence_replica::tunable;

use super::mailbox::Mailbox;

/// Maximum bytes of buffered changes for one watch. A watch that exceeds the limit reads from
/// history until it has caught up. A client that keeps reading is seldom this far behind.
pub const WATCH_BUFFER_BYTES_MAX: usize = 1 << 20;
/// The approximate size of an event without its key and values.
const EVENT_BYTES: usize = 96;
/// An empty buffer keeps room for this many changes, and frees what a burst has added.
const KEPT_PLACES: usize = 64;

/// Selects the events of a watch.
#[derive(Clone, Debug)]
pub struct Filter {
    pub span: Span,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
}

impl Filter {
    pub fn wants(&self, kind: EventKind) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(DeletionsForAll if kind == EventKind::Delete => return true);
        match kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }

    pub fn passes(&self, event: &Event) -> bool {
        self.wants(event.kind()) && self.span.contains(event.key())
    }
}

/// A watch's cursor and buffer, which the hub writes and the watch's stream reads.
pub struct Feed {
    /// Unique in the hub.
    pub id: u64,
    number: u64,
    pub filter: Filter,
    mailbox: Mailbox,
    position: Mutex<Position>,
}

/// A watch's cursor and its buffered changes.
pub struct Position {
    /// The cursor: all of the watch's events below this revision were passed to its stream.
    pub next: Revision,
    /// If true, the hub appends changes to `waiting` as they are applied. If false, the watch reads
    /// them from history.
    pub live: bool,
    /// The buffered changes that concern the watch, in order.
    pub waiting: VecDeque<Arc<Change>>,
    /// The approximate size of `waiting` in bytes.
    pub bytes: usize,
}

impl Position {
    /// Sets whether the watch receives live changes or reads history.
    pub fn turn(&mut self, live: bool) {
        match (self.live, live) {
            (true, false) => WATCHES_BEHIND.add_one(),
            (false, true) => WATCHES_BEHIND.take_one(),
            _ => {}
        }
        self.live = live;
    }

    /// Moves the cursor past these changes, which were the oldest in the buffer. Returns whether
    /// the watch may rest until the hub wakes it. The hub wakes only live watches.
    pub fn pass(&mut self, changes: &[Arc<Change>]) -> bool {
        for change in changes {
            self.next = change.revision + 1;
            // The hub may have dropped the buffer meanwhile.
            if self.waiting.pop_front().is_some() {
                self.bytes = self.bytes.saturating_sub(change_bytes(change));
            }
        }
        if self.waiting.is_empty() {
            self.waiting.shrink_to(KEPT_PLACES);
        }
        self.live && self.waiting.is_empty()
    }

    /// Drops the buffer. The watch reads those changes from history instead.
    pub fn fall_back(&mut self) {
        self.turn(false);
        self.waiting = VecDeque::new();
        self.bytes = 0;
    }
}

impl Feed {
    pub fn new(id: u64, number: u64, filter: Filter, mailbox: Mailbox, next: Revision, live: bool) -> Self {
        let position = Position { next, live, waiting: VecDeque::new(), bytes: 0 };
        WATCHES.add_one();
        if !live {
            WATCHES_BEHIND.add_one();
        }
        Self { id, number, filter, mailbox, position: Mutex::new(position) }
    }

    /// Locks the cursor and the buffer.
    pub fn position(&self) -> parking_lot::MutexGuard<'_, Position> {
        self.position.lock()
    }

    /// Tells the mailbox that the watch has work to do.
    pub fn ready(&self) {
        self.mailbox.ready(self.number);
    }

    /// Buffers a change that concerns this watch.
    pub fn push(&self, change: &Arc<Change>, bytes: usize) {
        let mut position = self.position();
        let seen = position.waiting.back().is_some_and(|last| last.revision >= change.revision);
        if !position.live || seen || change.revision < position.next {
            return;
        }
        if position.waiting.is_empty() {
            // No earlier change concerns this watch, so move the cursor forward to this change.
            position.next = change.revision;
        }
        if position.bytes + bytes > tunable("watch-buffer-bytes", WATCH_BUFFER_BYTES_MAX) {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::WATCHED_THROUGH_SNAPSHOT);
            position.fall_back();
        } else {
            position.bytes += bytes;
            position.waiting.push_back(change.clone());
        }
        drop(position);
        self.ready();
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        WATCHES.take_one();
        self.position.get_mut().turn(true);
    }
}

/// A change's approximate size in bytes.
pub fn change_bytes(change: &Change) -> usize {
    let event = |event: &Event| EVENT_BYTES + event.key().len() + event.value_bytes() + event.prev_value_bytes();
    change.events.iter().map(event).sum()
}
