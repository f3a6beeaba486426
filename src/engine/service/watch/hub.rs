//! The hub: passes applied changes on to watches, and wakes waiters.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{Change, ClaimView, EventKind, Outcome, Reply, Revision, State, query::Stats};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_replica::{Observer, Replica, tunable};

use super::{
    catch_up::CatchUp,
    feed::{Feed, Filter, change_bytes},
    index::Index,
    mailbox::Mailbox,
    outbox::{BUDGET_BYTES, Outbox},
    probation::Probation,
    signals::{Signal, Signals},
};
use crate::limits::budget::Budget;

/// The hub sweeps the buffers each time that it has buffered this many bytes. So all buffers
/// together hold about twice as much at most, however many clients have stopped reading.
pub(super) const SWEEP_BYTES: usize = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// Start with the next change.
    Next,
    /// Start at this revision, past or future.
    At(Revision),
    /// Send the current state first, then continue with the next change. If the watch falls so far
    /// behind that its next revision is compacted, send the current state again.
    Snapshot,
}

/// Passes applied changes on to watches and waiters.
pub struct Hub {
    pub(crate) replica: Arc<Replica>,
    feeds: Mutex<Feeds>,
    pub(super) catch_up: Arc<CatchUp>,
    budget: Budget,
    claims: Signals,
    queues: Signals,
    queue_orders: Signals,
    rule_changes: Signals,
    pub(crate) probation: Probation,
    /// The revision of the access rules for which watches and waiters were last woken.
    rules: AtomicU64,
}

#[derive(Default)]
struct Feeds {
    ids: u64,
    /// The newest revision whose changes were published to the live feeds.
    published: Revision,
    /// The cluster's first revision, if this member has applied its founding.
    first: Revision,
    /// The delete events of the newest compacted revision. `None` if this member has installed a
    /// snapshot since that revision was compacted.
    compacted: Option<Arc<Change>>,
    index: Index,
    /// The revision at which the last sweep ran.
    swept: Revision,
    /// The bytes that were buffered since then. Feeds with the same span share theirs.
    buffered: usize,
}

impl Feeds {
    fn buffer(&mut self, change: &Arc<Change>) {
        self.index.split(change, |group, own| {
            let bytes = change_bytes(own);
            let has = |kind| own.events.iter().any(|event| event.kind() == kind);
            let kinds = [EventKind::Put, EventKind::Delete].map(|kind| has(kind).then_some(kind));
            self.buffered += bytes;
            for feed in group.feeds.values().filter(|feed| kinds.iter().flatten().any(|kind| feed.filter.wants(*kind)))
            {
                self.buffered += size_of::<Arc<Change>>();
                feed.push(own, bytes);
            }
        });
        if self.buffered > tunable("watch-sweep-bytes", SWEEP_BYTES) {
            self.sweep(change.revision);
        }
    }

    /// Sends to history each feed that still buffers a change from before the last sweep.
    fn sweep(&mut self, revision: Revision) {
        for feed in self.index.all.values() {
            let mut position = feed.position();
            if position.waiting.front().is_some_and(|oldest| oldest.revision <= self.swept) {
                position.fall_back();
            }
        }
        (self.swept, self.buffered) = (revision, 0);
    }
}

impl Hub {
    /// Creates a hub that observes this replica. Call it before the node starts.
    pub fn new(replica: Arc<Replica>) -> Arc<Self> {
        let hub = Arc::new(Self {
            feeds: Mutex::new(Feeds { published: replica.revision(), ..Feeds::default() }),
            replica: replica.clone(),
            catch_up: Arc::new(CatchUp::new(replica.clone())),
            budget: Budget::new(tunable("watch-budget-bytes", BUDGET_BYTES)),
            claims: Signals::default(),
            queues: Signals::default(),
            queue_orders: Signals::default(),
            rule_changes: Signals::default(),
            probation: Probation::default(),
            rules: AtomicU64::default(),
        });
        replica.observe(Arc::new(HubObserver(Arc::downgrade(&hub))));
        hub
    }

    /// Creates the outbox for one stream of watches, on this member's budget.
    pub fn outbox(&self) -> Outbox {
        Outbox::on(&self.budget)
    }

    /// Adds the feed of a new watch.
    pub(super) fn add(&self, filter: Filter, begin: Begin, mailbox: &Mailbox, number: u64) -> Arc<Feed> {
        let mut feeds = self.feeds.lock();
        feeds.ids += 1;
        let (next, live) = match begin {
            Begin::Next => (feeds.published + 1, true),
            Begin::At(revision) => (revision, revision > feeds.published),
            Begin::Snapshot => (feeds.published + 1, false),
        };
        let feed = Arc::new(Feed::new(feeds.ids, number, filter, mailbox.clone(), next, live));
        feeds.index.add(&feed);
        drop(feeds);
        feed.ready();
        feed
    }

    /// Returns a signal that is raised when the claim with this key is granted or removed, or when
    /// a call joins it while it waits.
    pub fn claim(&self, key: Bytes) -> Signal {
        self.claims.listen(key)
    }

    /// Returns a signal that is raised when the access rules change.
    pub fn rules(&self) -> Signal {
        self.rule_changes.listen(Bytes::new())
    }

    /// Returns a signal that is raised when a queue's owners, or the owners' values, change.
    pub fn queue(&self, name: Bytes) -> Signal {
        self.queues.listen(name)
    }

    /// Returns a signal that is raised when any claim in a queue is granted or removed, and when a
    /// claim that may have a priority joins the queue. etcd's clients make claims with a put, and
    /// such claims have no priority.
    pub(crate) fn queue_order(&self, name: Bytes) -> Signal {
        self.queue_orders.listen(name)
    }

    /// Returns the deletions of the revision `compacted`, if it is the newest compacted revision
    /// and they are still known.
    pub(crate) fn deletions(&self, compacted: Revision) -> Option<Arc<Change>> {
        self.feeds.lock().compacted.clone().filter(|change| change.revision == compacted)
    }

    /// Returns the revision before the cluster's first one, if `start` belongs to an earlier
    /// `--dev` server. A small `start` doesn't: it asks for the whole history.
    pub(super) fn founded_after(&self, start: Revision) -> Option<Revision> {
        let first = self.feeds.lock().first;
        (u64::from(u32::MAX)..first).contains(&start).then(|| first - 1)
    }

    pub fn watches(&self) -> usize {
        self.feeds.lock().index.all.len()
    }

    fn publish(&self, outcome: &Outcome) {
        {
            let mut feeds = self.feeds.lock();
            for change in &outcome.changes {
                feeds.buffer(change);
            }
            if feeds.published == 0 && outcome.level.is_some() {
                feeds.first = outcome.revision;
            }
            // Advance even over revisions without changes. `max` is needed because an entry without
            // state commands reports no revision.
            feeds.published = feeds.published.max(outcome.revision);
            if outcome.compacted.is_some() {
                feeds.compacted.clone_from(&outcome.compacted);
            }
        }
        self.probation.observe(outcome);
        for grant in outcome.granted.iter().chain(&outcome.ended) {
            #[cfg(madsim)]
            plant!(ExpiryWakesNobody if !outcome.expired.is_empty() => break);
            self.claims.raise(&grant.key);
        }
        for reply in &outcome.replies {
            if let Ok(Reply::Claimed(claim @ ClaimView { owner: false, .. })) = reply {
                self.claims.raise(&claim.key);
            }
        }
        for name in &outcome.queues {
            self.queues.raise(name);
        }
        if !self.queue_orders.is_empty() {
            let joined = outcome.replies.iter().filter_map(|reply| match reply {
                Ok(Reply::Claimed(claim)) => Some(&claim.name),
                _ => None,
            });
            let moved = outcome.granted.iter().chain(&outcome.ended).map(|claim| &claim.name);
            joined.chain(moved).for_each(|name| self.queue_orders.raise(name));
        }
        let rules = self.replica.rules().rules;
        if self.rules.swap(rules, Ordering::Relaxed) != rules {
            self.rules_changed();
        }
    }

    /// Wakes all watches and waiters, so that they check their permissions.
    fn rules_changed(&self) {
        self.feeds.lock().index.all.values().for_each(|feed| feed.ready());
        self.claims.raise_all();
        self.queues.raise_all();
        self.queue_orders.raise_all();
        self.rule_changes.raise_all();
    }

    /// Handles an installed snapshot. The changes that the snapshot contains were never published,
    /// so each watch must read them from history.
    fn replaced(&self, revision: Revision) {
        {
            let mut feeds = self.feeds.lock();
            for feed in feeds.index.all.values() {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::WATCHED_THROUGH_SNAPSHOT);
                let mut position = feed.position();
                #[cfg(madsim)]
                if !position.waiting.is_empty() {
                    ringfence_probes::hit(ringfence_probes::marks::SNAPSHOT_OVER_EVENTS);
                    plant!(SnapshotDropsEvents => position.waiting.clear());
                }
                if position.live && position.waiting.is_empty() {
                    position.next = position.next.max(feeds.published + 1);
                }
                position.fall_back();
                drop(position);
                feed.ready();
            }
            feeds.published = revision;
            feeds.compacted = None;
        }
        self.queues.raise_all();
        self.queue_orders.raise_all();
        #[cfg(madsim)]
        if !self.claims.is_empty() {
            ringfence_probes::hit(ringfence_probes::marks::SNAPSHOT_OVER_WAITERS);
            plant!(SnapshotWakesNobody => return);
        }
        self.claims.raise_all();
    }

    /// Switches a feed from reading history to receiving live changes, if the feed has read every
    /// published revision. Returns whether the feed is live.
    pub(super) fn go_live(&self, feed: &Feed) -> bool {
        let feeds = self.feeds.lock();
        let mut position = feed.position();
        let live = position.next > feeds.published;
        position.turn(live);
        live
    }

    /// Returns the revision up to which all of the feed's events were passed to its stream, or
    /// `None` if there is no such revision yet.
    pub(super) fn progress(&self, feed: &Feed) -> Option<Revision> {
        let feeds = self.feeds.lock();
        let position = feed.position();
        let all_sent = position.live && position.waiting.is_empty();
        #[cfg(madsim)]
        let all_sent = all_sent || plant!(ProgressAhead);
        if all_sent {
            // A watch that starts at a future revision reports no progress before its start.
            (position.next <= feeds.published + 1).then_some(feeds.published)
        } else {
            position.next.checked_sub(1).filter(|&done| done > 0)
        }
    }

    /// Returns the newest published revision if all these watches have passed on every event up to
    /// it, and otherwise `None`.
    pub(crate) fn all_sent<'a>(&self, mut watches: impl Iterator<Item = &'a Feed>) -> Option<Revision> {
        let feeds = self.feeds.lock();
        let is_sent = |feed: &Feed| {
            let position = feed.position();
            // A watch that starts at a future revision reports no progress before its start.
            position.live && position.waiting.is_empty() && position.next <= feeds.published + 1
        };
        watches.all(is_sent).then_some(feeds.published)
    }

    #[cfg(test)]
    pub(super) fn sweep_now(&self) {
        self.feeds.lock().sweep(self.replica.revision());
    }

    pub(super) fn remove(&self, feed: &Feed) {
        self.feeds.lock().index.remove(feed);
    }
}

/// Observes the replica for the hub. The reference is weak, because the hub keeps the replica
/// alive.
struct HubObserver(std::sync::Weak<Hub>);

impl Observer for HubObserver {
    fn applied(&self, _index: u64, outcome: &Outcome) {
        if let Some(hub) = self.0.upgrade() {
            #[cfg(madsim)]
            plant!(UncommittedEvent if _index == 0 => let outcome = &Outcome { revision: 0, ..outcome.clone() });
            hub.publish(outcome);
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        if let Some(hub) = self.0.upgrade() {
            hub.replaced(state.read(&Stats).map_or(0, |stats| stats.revision));
        }
    }
}
