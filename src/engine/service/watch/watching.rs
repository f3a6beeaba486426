//! Produces one watch's next message, step by step.
//!
//! The stream takes a step whenever the mailbox reports the watch as ready, and sends the result. A
//! step first looks for the message, and only then moves the cursor. So a watch can drop what it
//! has found, and wait for memory without holding any.

use std::sync::Arc;

use ringfence_core::{Change, Event, KeyVersion, Revision, query::Stats};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_replica::tunable;

use super::{
    Begin, Hub, Mailbox, Outbox,
    catch_up::{Found, Snapping, Wanted},
    feed::{Feed, Filter, change_bytes},
    outbox::{MESSAGE_BYTES, SMALL_BYTES},
};
use crate::limits::budget::Share;

#[derive(Debug)]
pub enum Step {
    /// The watch has nothing to send now. It is queued in the mailbox when it has work again.
    Idle,
    /// The history just searched has nothing for this watch. The watch is queued in the mailbox
    /// again, so that it reads further changes.
    Again,
    /// A part of a snapshot of the watched keys.
    Snapshot {
        /// The state's revision. A part with a higher revision than the previous part restarts the
        /// snapshot.
        revision: Revision,
        keys: Vec<KeyVersion>,
        complete: bool,
    },
    /// Whole revisions, oldest first. Each has at least one event for this watch, which
    /// [`Watching::select`] picks out.
    Events(Vec<Arc<Change>>),
    Over(End),
}

/// Why a watch can't go on. Revisions up to and including `compacted` are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The watch's start revision was compacted.
    Compacted { compacted: Revision },
    /// The watch fell behind, and its next revision was compacted meanwhile.
    Slow { compacted: Revision },
    /// The watch's next revision is too large to send.
    TooLarge { revision: Revision },
    /// The access rules no longer allow the watch.
    Forbidden,
}

/// A watch, owned by its stream. Dropping it ends the watch.
pub struct Watching {
    hub: Arc<Hub>,
    pub(crate) feed: Arc<Feed>,
    /// The watch begins with a snapshot.
    snapshot: bool,
    /// The position in the snapshot, until it is complete.
    snapping: Option<Snapping>,
    /// The watch has already been live, or has already read history. If its next revision is
    /// compacted, the watch then ends as too slow, not as having started too far back.
    followed: bool,
    /// Returns whether the access rules still allow the watch.
    is_allowed: Box<dyn FnMut() -> bool + Send + Sync>,
}

impl Watching {
    /// Begins a watch. The mailbox returns `number` whenever the watch has work to do.
    pub fn begin(hub: &Arc<Hub>, filter: Filter, begin: Begin, mailbox: &Mailbox, number: u64) -> Self {
        let (hub, feed, snapshot) = (hub.clone(), hub.add(filter, begin, mailbox, number), begin == Begin::Snapshot);
        let followed = feed.position().live;
        let mut watching = Self { hub, feed, snapshot, snapping: None, followed, is_allowed: Box::new(|| true) };
        if snapshot {
            watching.begin_snapshot();
        }
        watching
    }

    /// Makes the watch end when `is_allowed` returns false.
    #[must_use]
    pub(crate) fn while_allowed(mut self, is_allowed: impl FnMut() -> bool + Send + Sync + 'static) -> Self {
        self.is_allowed = Box::new(is_allowed);
        self
    }

    /// The next revision to send: [`Watching::step`] has returned all events below it.
    pub fn next_revision(&self) -> Revision {
        match self.progress() {
            Some(done) => done + 1,
            None => self.feed.position().next,
        }
    }

    /// The revision up to which [`Watching::step`] has handed out all of this watch's events;
    /// `None` if there is none yet.
    pub fn progress(&self) -> Option<Revision> {
        match self.snapping {
            Some(_) => None,
            None => self.hub.progress(&self.feed),
        }
    }

    /// Whether the watch has yet to hand out the last part of a snapshot.
    pub fn is_in_snapshot(&self) -> bool {
        self.snapping.is_some()
    }

    pub fn filter(&self) -> &Filter {
        &self.feed.filter
    }

    pub fn wants_prev(&self) -> bool {
        self.feed.filter.prev_kv
    }

    /// The events of a change that are for this watch, in order.
    pub fn select<'a>(&'a self, change: &'a Change) -> impl Iterator<Item = &'a Event> {
        change.events.iter().filter(|event| self.feed.filter.passes(event))
    }

    /// Handles a revision that is too large to send. A watch that began with a snapshot gets a new
    /// snapshot; any other watch ends.
    pub fn pass_over(&mut self, revision: Revision) -> Option<End> {
        if !self.snapshot {
            return Some(End::TooLarge { revision });
        }
        self.begin_snapshot();
        self.feed.ready();
        None
    }

    /// Takes the next step, once `outbox` has room for the message. If another step may follow,
    /// queues the watch in the mailbox again. Cancelling it loses the watch's turn, but no event.
    pub async fn step(&mut self, outbox: &Outbox) -> Step {
        let mut reserved = None;
        loop {
            match self.try_step(outbox, reserved).await {
                Ok(step) => return step,
                Err(bytes) => reserved = Some(outbox.reserve(bytes).await),
            }
        }
    }

    /// Takes the next step, or returns the bytes to reserve for it. While the budget is used up, a
    /// watch goes on in small messages if it can.
    pub(crate) async fn try_step(&mut self, outbox: &Outbox, mut reserved: Option<Share>) -> Result<Step, usize> {
        let small_bytes = tunable("watch-small-bytes", SMALL_BYTES);
        let mut bytes_max =
            if reserved.is_some() { small_bytes } else { tunable("watch-message-bytes", MESSAGE_BYTES) };
        loop {
            let found = match self.look(bytes_max) {
                Some(found) => found,
                None => self.hub.catch_up.read_in_turn(self.wanted(bytes_max)).await,
            };
            let bytes = found.bytes();
            if outbox.try_fill(bytes, reserved.take()) {
                return Ok(self.take(found));
            }
            if std::mem::replace(&mut bytes_max, small_bytes) == small_bytes {
                return Err(bytes);
            }
        }
    }

    /// Finds the next message if that is quick. `None` if the watch must read the state.
    pub(super) fn look(&self, bytes_max: usize) -> Option<Found> {
        let position = self.feed.position();
        if position.live {
            let mut bytes = 0;
            let fitting = position.waiting.iter().take_while(|change| {
                let is_first = bytes == 0;
                bytes += change_bytes(change);
                is_first || bytes <= bytes_max
            });
            return Some(Found::Buffered(fitting.cloned().collect()));
        }
        let from = position.next;
        drop(position);
        if self.snapping.is_some() {
            return None;
        }
        let founded = self.hub.founded_after(from).map(Found::Compacted);
        founded.or_else(|| self.hub.catch_up.glance(&self.feed.filter.span, from))
    }

    pub(super) fn wanted(&self, bytes_max: usize) -> Wanted {
        let from = self.feed.position().next;
        Wanted { filter: self.filter().clone(), from, snapping: self.snapping.clone(), bytes_max }
    }

    /// Moves the cursor past what was found, and makes a step of it.
    pub(super) fn take(&mut self, found: Found) -> Step {
        let mut is_drained = false;
        let step = match found {
            Found::Buffered(changes) if changes.is_empty() => Step::Idle,
            Found::Buffered(changes) => {
                is_drained = self.feed.position().pass(&changes);
                #[cfg(madsim)]
                plant!(ChangeSentTwice => let changes = changes.into_iter().flat_map(|it| [it.clone(), it]).collect());
                Step::Events(changes)
            }
            Found::History { changes, upto } => self.passed(changes, upto),
            Found::Keys { revision, keys, rest } => {
                self.snapping = rest;
                Step::Snapshot { revision, keys, complete: self.snapping.is_none() }
            }
            Found::Compacted(compacted) => self.overtaken(compacted),
        };
        // A watch with an empty buffer isn't queued. The next change will queue it.
        if !is_drained && !matches!(step, Step::Idle | Step::Over(_)) {
            self.feed.ready();
        }
        #[cfg(madsim)]
        plant!(ForbiddenWatchFallsSilent if !(self.is_allowed)() => return Step::Idle);
        // Check the permission after the step, so that the rules are as new as the step's events.
        if (self.is_allowed)() { step } else { Step::Over(End::Forbidden) }
    }

    /// Moves the cursor past history that was searched up to the revision `upto`.
    fn passed(&mut self, changes: Vec<Arc<Change>>, upto: Revision) -> Step {
        let mut position = self.feed.position();
        position.next = position.next.max(upto + 1);
        drop(position);
        self.followed = true;
        if !changes.is_empty() {
            Step::Events(changes)
        } else if self.hub.go_live(&self.feed) {
            Step::Idle
        } else {
            Step::Again
        }
    }

    fn overtaken(&mut self, compacted: Revision) -> Step {
        #[cfg(madsim)]
        ringfence_probes::hit(ringfence_probes::marks::WATCH_COMPACTED);
        if self.snapshot {
            self.begin_snapshot();
            return Step::Again;
        }
        Step::Over(if self.followed { End::Slow { compacted } } else { End::Compacted { compacted } })
    }

    fn begin_snapshot(&mut self) {
        let revision = self.hub.replica.read(&Stats).map_or(0, |stats| stats.revision);
        let mut position = self.feed.position();
        position.fall_back();
        position.next = revision + 1;
        drop(position);
        self.snapping = Some(Snapping { revision, after: None });
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.hub.remove(&self.feed);
    }
}
