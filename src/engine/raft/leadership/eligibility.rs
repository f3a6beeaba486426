//! Decides whether this node may act as leader, and whether it may stand for election. With a full
//! or stalled disk, the node may do neither. The node also may not act as leader while it can't
//! reach a majority.
//!
//! If this node is Raft's leader but isn't eligible, the rest of the server doesn't treat it as
//! leader. The cluster's clock then stops, so that no session expires because of a disk or network
//! fault.

use std::{pin::pin, sync::Arc};

use openraft_rt::{AsyncRuntime, WatchReceiver};
use parking_lot::Mutex;

use super::quorum::Quorum;
use crate::{
    admin::Administrator,
    handle::{Raft, leading_term},
    network::leader_contact::LeaderContact,
    runtime::Runtime,
    storage::{
        free_space::{FreeSpace, SpaceObserver},
        stall::{LogPosition, Stall, StallObserver},
    },
    types::LogId,
};

/// A node's eligibility to lead. Clones share their state.
#[derive(Clone)]
pub struct Eligibility {
    inner: Arc<Inner>,
}

struct Inner {
    administrator: Administrator,
    free_space: FreeSpace,
    stall: Stall,
    quorum: Quorum,
    heard: LeaderContact,
    /// Whether elections wait for [`Eligibility::allow_elections`]. The lock is held while enabling
    /// or disabling raft's elections, so that an outdated decision can't overwrite a newer one.
    postponed: Mutex<bool>,
    /// The term in which this node began to give up leadership. The node does that at most once per
    /// term.
    given_up: Mutex<Option<u64>>,
}

impl Eligibility {
    pub fn new(
        administrator: Administrator,
        free_space: FreeSpace,
        stall: Stall,
        quorum: Quorum,
        heard: LeaderContact,
    ) -> Self {
        let (postponed, given_up) = (Mutex::new(!administrator.raft.config().enable_elect), Mutex::default());
        let inner = Inner { administrator, free_space, stall, quorum, heard, postponed, given_up };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the node's Raft instance.
    pub fn raft(&self) -> &Raft {
        &self.inner.administrator.raft
    }

    /// Whether this node may act as leader if raft elects it.
    pub fn may_lead(&self) -> bool {
        !self.inner.free_space.is_full() && !self.inner.stall.is_aside() && !self.inner.quorum.is_silent()
    }

    /// Whether this node is the leader but has lost contact with a majority.
    pub fn is_cut_off(&self) -> bool {
        self.inner.quorum.is_lost()
    }

    /// Whether this node refuses entries for lack of space.
    pub fn is_disk_full(&self) -> bool {
        self.inner.free_space.is_full()
    }

    /// Whether this node may stand for election.
    pub fn may_stand(&self) -> bool {
        !self.inner.free_space.is_full() && !self.inner.stall.is_unsteady()
    }

    /// While the disk is stalled, returns the leader that has sent this node messages since the
    /// stall began. Raft doesn't report that leader yet, because Raft is still waiting for the disk
    /// to save the vote.
    pub fn leader_heard_during_stall(&self) -> Option<u64> {
        if self.inner.stall.is_stalled() { self.inner.heard.last() } else { None }
    }

    /// Enables or disables raft's elections on this node. Call this method whenever eligibility
    /// changes.
    pub fn review(&self) {
        let postponed = self.inner.postponed.lock();
        self.raft().runtime_config().elect(!*postponed && self.may_stand());
    }

    /// Lets a node stand for election that started with elections turned off.
    pub fn allow_elections(&self) {
        *self.inner.postponed.lock() = false;
        self.review();
    }

    /// Waits until a full or stalled disk keeps this node from applying entries. Cancel safe.
    pub async fn held_up(&self) {
        tokio::select! {
            biased;
            () = self.inner.stall.holds_raft_up() => {}
            () = self.until(|| self.inner.free_space.is_full().then_some(())) => {}
        }
    }

    /// Calls `check` now, and again whenever eligibility may have changed, until `check` returns a
    /// value. Cancel safe.
    pub async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let (mut free_space, mut stall) = (pin!(self.inner.free_space.changed()), pin!(self.inner.stall.changed()));
            let (mut quorum, mut heard) = (pin!(self.inner.quorum.changed()), pin!(self.inner.heard.changed()));
            for changed in [&mut free_space, &mut stall, &mut quorum, &mut heard] {
                // Register for notifications before calling `check`, so that a change right after
                // the call isn't missed.
                changed.as_mut().enable();
            }
            if let Some(found) = check() {
                return found;
            }
            tokio::select! {
                biased;
                () = free_space => {}
                () = stall => {}
                () = quorum => {}
                () = heard => {}
            }
        }
    }

    /// Starts a leadership transfer to any eligible voter, and returns without waiting. Starts at
    /// most one transfer per term. If no voter is eligible, this node stays leader, and a later
    /// call may try again unless the node has recovered.
    pub fn give_up_leading(&self) {
        let term = leading_term(self.raft());
        if term.is_none() || std::mem::replace(&mut *self.inner.given_up.lock(), term) == term {
            return;
        }
        let eligibility = self.clone();
        Runtime::spawn(async move {
            let administrator = &eligibility.inner.administrator;
            if administrator.give_away(administrator.patience).await.is_err() {
                *eligibility.inner.given_up.lock() = None;
            }
        });
    }
}

impl SpaceObserver for Eligibility {
    fn filled(&self) {
        self.review();
    }

    fn remains_full(&self) {
        self.give_up_leading();
    }

    async fn freed(&self) {
        self.review();
        // Trigger the snapshot that the full disk may have postponed. This fails only if raft has
        // stopped.
        let _ = self.raft().trigger().snapshot().await;
    }
}

impl StallObserver for Eligibility {
    fn log_position(&self) -> LogPosition {
        let metrics = self.raft().data_metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        LogPosition { last: index(metrics.last_log), applied: index(metrics.last_applied) }
    }

    fn stalled(&self) {
        // Forget the last known leader: only messages that arrive after the stall began should
        // count.
        self.inner.heard.forget();
        self.review();
    }

    fn step_aside(&self) {
        self.give_up_leading();
    }

    fn recovered(&self) {
        self.review();
    }
}
