//! Produces one watch's next message, step by step.
//!
//! A step never waits. The stream takes a step whenever the mailbox reports the watch as ready, and
//! sends the result.

use std::sync::Arc;

use bytes::Bytes;
use ringfence_core::{
    Change, Event, KeyVersion, Refusal, Revision, Span, limits,
    query::{Changes, Page, Range, Select, Stats},
};

use super::{
    Begin, Hub, Mailbox,
    feed::{Feed, Filter, change_bytes},
};

/// The target size of a message in bytes. Once a message reaches this size, it ends at the next
/// revision or key boundary. Each stalled client holds a copy of one message, so thousands of
/// stalled clients cost only a few hundred MiB. Larger messages are no faster.
pub const MESSAGE_BYTES: usize = 64 << 10;
/// Maximum number of keys in one part of a snapshot.
const SNAPSHOT_KEYS: usize = 1000;

/// The next step of a watch.
#[derive(Debug)]
pub enum Step {
    /// The watch has nothing to send now. It is queued in the mailbox when it has work again.
    Idle,
    /// None of the changes just read matches this watch. The watch is queued in the mailbox again,
    /// so that it reads further changes.
    Again,
    /// A part of a snapshot of the watched keys.
    Snapshot {
        /// The state's revision. A part with a higher revision than the previous part restarts the
        /// snapshot.
        revision: Revision,
        /// The keys of this part, in order.
        keys: Vec<KeyVersion>,
        /// Whether this is the last part.
        complete: bool,
    },
    /// Whole revisions, oldest first. Each has at least one event for this watch, which
    /// [`Watching::select`] picks out.
    Events(Vec<Arc<Change>>),
    /// The watch is over.
    Over(End),
}

/// Why a watch can't go on. Revisions up to and including `compacted` are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The watch's start revision was compacted.
    Compacted {
        /// The newest compacted revision.
        compacted: Revision,
    },
    /// The watch fell behind, and its next revision was compacted meanwhile.
    Slow {
        /// The newest compacted revision.
        compacted: Revision,
    },
    /// The watch's next revision is too large to send.
    TooLarge {
        /// The revision.
        revision: Revision,
    },
    /// The access rules no longer allow the watch.
    Forbidden,
}

/// The position within a snapshot that is being sent.
struct Snapping {
    revision: Revision,
    /// The last key that was sent.
    after: Option<Bytes>,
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

    /// The watch's filter.
    pub fn filter(&self) -> &Filter {
        self.feed.filter()
    }

    /// Whether the watch's events include previous versions.
    pub fn wants_prev(&self) -> bool {
        self.feed.filter().prev_kv
    }

    /// The events of a change that are for this watch, in order.
    pub fn select<'a>(&'a self, change: &'a Change) -> impl Iterator<Item = &'a Event> {
        change.events.iter().filter(|event| self.feed.filter().passes(event))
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

    /// Whether the next step reads from the state instead of from the buffer. Reading the state may
    /// be expensive.
    pub fn is_behind(&self) -> bool {
        self.snapping.is_some() || !self.feed.position().live
    }

    /// Takes the next step. If another step may follow, queues the watch in the mailbox again.
    pub fn step(&mut self) -> Step {
        let step = self.next();
        // Check the permission after the step, so that the rules are as new as the step's events.
        if (self.is_allowed)() { step } else { Step::Over(End::Forbidden) }
    }

    /// Takes a step like [`Watching::step`], but a watch that is behind first waits for its turn to
    /// catch up.
    pub(crate) async fn step_in_turn(&mut self) -> Step {
        if !self.is_behind() {
            return self.step();
        }
        let hub = self.hub.clone();
        let _turn = hub.turn().await;
        self.step()
    }

    fn next(&mut self) -> Step {
        let (step, all) = match self.snapping.take() {
            Some(snapping) => (self.snapshot_part(snapping), false),
            None => self.live().unwrap_or_else(|| (self.history(), false)),
        };
        match step {
            Step::Idle | Step::Over(_) => {}
            // The buffer is empty, so don't queue the watch. The next change will queue it.
            Step::Events(_) if all => {}
            Step::Again | Step::Snapshot { .. } | Step::Events(_) => self.feed.ready(),
        }
        step
    }

    /// Takes changes from the buffer. The flag is true if that emptied the buffer. Returns `None`
    /// if the watch isn't live.
    fn live(&mut self) -> Option<(Step, bool)> {
        let mut position = self.feed.position();
        if !position.live {
            return None;
        }
        let mut changes = Vec::new();
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES {
            let Some(change) = position.waiting.pop_front() else {
                break;
            };
            let size = change_bytes(&change);
            bytes += size;
            position.bytes = position.bytes.saturating_sub(size);
            position.next = change.revision + 1;
            #[cfg(madsim)]
            ringfence_probes::plant!(ChangeSentTwice => changes.push(change.clone()));
            changes.push(change);
        }
        let step = if changes.is_empty() { Step::Idle } else { Step::Events(changes) };
        Some((step, position.waiting.is_empty()))
    }

    fn history(&mut self) -> Step {
        let from = self.feed.position().next;
        if let Some(compacted) = self.hub.founded_after(from) {
            return self.overtaken(compacted);
        }
        let newest = self.hub.replica.revision();
        let changes = Changes { from, bytes_max: MESSAGE_BYTES, before: self.wants_prev() };
        match self.hub.replica.read(&changes) {
            Ok(changes) => match changes.last() {
                Some(last) => {
                    self.feed.position().next = last.revision + 1;
                    self.followed = true;
                    let mut own = changes;
                    own.retain(|change| self.select(change).next().is_some());
                    if own.is_empty() { Step::Again } else { Step::Events(own) }
                }
                None => {
                    // Advance the cursor past the newest revision, since the last revisions may
                    // have no changes.
                    let mut position = self.feed.position();
                    position.next = position.next.max(newest + 1);
                    drop(position);
                    self.caught_up()
                }
            },
            Err(Refusal::RevisionCompacted { compacted, .. }) => self.overtaken(compacted),
            // The only possible refusal here is a start revision in the future, so there is no
            // history to read.
            Err(_) => self.caught_up(),
        }
    }

    fn caught_up(&mut self) -> Step {
        self.followed = true;
        if self.hub.go_live(&self.feed) { Step::Idle } else { Step::Again }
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

    fn snapshot_part(&mut self, snapping: Snapping) -> Step {
        let Snapping { revision, after } = snapping;
        let span = match rest(self.feed.span(), after) {
            // Handle revision 0, the empty state, separately: in a range query, 0 would mean the
            // newest revision.
            Some(span) if revision > 0 => span,
            _ => {
                return Step::Snapshot { revision, keys: Vec::new(), complete: true };
            }
        };
        let range = Range { limit: SNAPSHOT_KEYS, revision, ..Range::new(Select::Span(span)) };
        match self.hub.replica.read(&Page { range, bytes_max: MESSAGE_BYTES }) {
            Ok(answer) => {
                let complete = !answer.more;
                if let Some(last) = answer.keys.last().filter(|_| !complete) {
                    self.snapping = Some(Snapping { revision, after: Some(last.key.clone()) });
                }
                Step::Snapshot { revision, keys: answer.keys, complete }
            }
            // The snapshot's revision was compacted, so start over with the newest state.
            Err(Refusal::RevisionCompacted { .. }) => {
                self.begin_snapshot();
                Step::Again
            }
            // The range was validated when the watch began, so an error can only mean that no keys
            // are left in it.
            Err(_) => Step::Snapshot { revision, keys: Vec::new(), complete: true },
        }
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.hub.remove(&self.feed);
    }
}

/// The part of the span above this key; `None` if there is none.
fn rest(span: &Span, after: Option<Bytes>) -> Option<Span> {
    let Some(after) = after else {
        return Some(span.clone());
    };
    // No byte can be appended to a key of maximum length, so continue at the first key that doesn't
    // have this key as a prefix.
    let start = if after.len() < limits::key_bytes_max(&after) {
        [after.as_ref(), &[0]].concat().into()
    } else {
        Span::end_of_prefix(&after)?
    };
    let end = match span {
        Span::Key(_) => return None,
        Span::Between { end, .. } => Some(end.clone()),
        Span::Prefix(prefix) => Span::end_of_prefix(prefix),
        Span::From(_) => None,
    };
    match end {
        Some(end) => (start < end).then_some(Span::Between { start, end }),
        None => Some(Span::From(start)),
    }
}
