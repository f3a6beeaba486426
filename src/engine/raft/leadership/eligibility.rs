//! Tells the rest of the member whether it may act as leader, and whether it may stand for
//! election.
//!
//! If this member is Raft's leader but isn't eligible, the server doesn't treat it as leader. The
//! cluster's clock then stops, so that no session expires because of a disk or network fault.

use std::{
    pin::pin,
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};

use futures::future::select;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    policy::{Contact, Disk},
    table::Table,
};
use crate::{
    handle::Raft,
    network::leader_contact::LeaderContact,
    storage::{self, free_space::FreeSpace, log_store::loss::Loss, stall::Stall},
};

/// A member's eligibility to lead.
pub struct Eligibility {
    pub raft: Raft,
    /// This member's `leader_priority`.
    pub priority: u32,
    free_space: Arc<FreeSpace>,
    stall: Arc<Stall>,
    loss: Arc<Loss>,
    pub heard: LeaderContact,
    pub table: Arc<Mutex<Table>>,
    /// The policy's decision that time doesn't count against leases now.
    pub stops_clock: AtomicBool,
    contact: Mutex<Contact>,
    contact_changed: Notify,
    /// When this member was cut off, or its disk began to stall.
    outage_began: Mutex<Option<Instant>>,
    /// Whether elections wait for [`Eligibility::allow_elections`]. The lock is held while enabling
    /// or disabling raft's elections, so that an outdated decision can't overwrite a newer one.
    postponed: Mutex<bool>,
}

impl Eligibility {
    pub fn new(raft: Raft, priority: u32, disk: &storage::disk::Disk) -> Self {
        let (postponed, table) = (Mutex::new(!raft.config().enable_elect), Arc::default());
        let (heard, stops_clock, contact, contact_changed, outage_began) = Default::default();
        Self {
            raft,
            priority,
            free_space: disk.free_space.clone(),
            stall: disk.stall.clone(),
            loss: disk.log.loss().clone(),
            heard,
            table,
            stops_clock,
            contact,
            contact_changed,
            outage_began,
            postponed,
        }
    }

    pub fn disk(&self) -> Disk {
        let Self { free_space, stall, loss, .. } = self;
        Disk {
            is_full: free_space.is_full(),
            has_lost_log: loss.is_lasting(),
            is_left_behind: stall.is_aside(),
            is_unsteady: stall.is_unsteady(),
        }
    }

    /// Whether this member may act as leader if raft elects it.
    pub fn may_lead(&self) -> bool {
        self.disk().forbids_leading().is_none() && *self.contact.lock() == Contact::Answering
    }

    pub fn may_stand(&self) -> bool {
        self.disk().may_stand()
    }

    /// Whether this member is the leader but has lost contact with a majority.
    pub fn is_cut_off(&self) -> bool {
        *self.contact.lock() == Contact::Lost
    }

    /// Waits until [`Eligibility::is_cut_off`]. Cancel safe.
    pub async fn cut_off(&self) {
        loop {
            let changed = self.contact_changed.notified();
            if self.is_cut_off() {
                return;
            }
            changed.await;
        }
    }

    /// Notes the beginning or the end of an outage.
    pub fn time_outage(&self, is_cut_off: bool) {
        let mut began = self.outage_began.lock();
        *began = (is_cut_off || self.stall.is_stalled()).then(|| began.unwrap_or_else(Instant::now));
    }

    /// The length of the present outage; zero without one.
    pub fn outage_lasted(&self) -> Duration {
        self.outage_began.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Publishes the policy's judgement of this leader's contact.
    pub fn set_contact(&self, contact: Contact) {
        *self.contact.lock() = contact;
        self.announce();
    }

    /// Wakes the tasks that wait for a change of leadership.
    pub fn announce(&self) {
        self.contact_changed.notify_waiters();
    }

    /// While the disk is stalled, returns the leader that has sent this member messages since the
    /// stall began. Raft doesn't report that leader yet, because it waits to save the vote.
    pub fn leader_heard_during_stall(&self) -> Option<u64> {
        if self.stall.is_stalled() { self.heard.last() } else { None }
    }

    /// Enables or disables raft's elections on this member.
    pub fn review(&self) {
        let postponed = self.postponed.lock();
        self.raft.runtime_config().elect(!*postponed && self.may_stand());
    }

    /// Lets a member stand for election that started with elections turned off.
    pub fn allow_elections(&self) {
        *self.postponed.lock() = false;
        self.review();
    }

    /// Waits until its disk keeps this member from applying entries. Cancel safe.
    pub async fn held_up(&self) {
        tokio::select! {
            biased;
            () = self.stall.holds_raft_up() => {}
            () = self.until(|| self.disk().refuses_entries().then_some(())) => {}
        }
    }

    /// Resolves if raft's role, the disk, the contact or the heard leader changes after this call.
    /// Cancel safe.
    pub fn changed(&self) -> impl Future<Output = ()> {
        let Self { free_space, stall, heard, contact_changed, .. } = self;
        let (a, b, c, d) = (free_space.changed(), stall.changed(), contact_changed.notified(), heard.changed());
        async move {
            select(select(pin!(a), pin!(b)), select(pin!(c), pin!(d))).await;
        }
    }

    /// Calls `check` now, and again after each change, until it returns a value. Cancel safe.
    pub async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed();
            if let Some(found) = check() {
                return found;
            }
            changed.await;
        }
    }
}
