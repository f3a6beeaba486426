//! Detects a leader that has lost its quorum: the leader was cut off, or the other voters are gone.
//!
//! openraft then accepts no new proposals ([check quorum][CheckQuorum]), but leaves earlier
//! proposals pending, and still reports the node as leader. The node's clients would wait for the
//! five-second quorum timeout, long after the other members have elected a new leader. Shortening
//! that timeout would fail writes whenever disks or CPUs are slow.
//!
//! So the node tracks when a majority last answered. Once the silence exceeds the longest election
//! timeout, the rest of the server stops treating the node as leader (see [`super::eligibility`]),
//! and the cluster's clock stops. The node also asks the other voters for their current term:
//!
//! - If no majority confirms the node's term, leadership is *lost*. Waiting callers learn that
//!   their outcome is unknown, and new requests are directed to other members.
//! - If a majority confirms the term, those voters merely have slow disks, and no other leader
//!   would do better. Requests keep waiting, because they may be about to commit.
//!
//! The node never steps down, which openraft doesn't support. When a majority answers again in the
//! same term, the node resumes leading without an election. If the loss lasts, see
//! [`super::abdication`].
//!
//! [CheckQuorum]: https://docs.rs/openraft/latest/openraft/docs/protocol/check_quorum/index.html

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{
    FutureExt,
    future::{BoxFuture, join, join_all},
};
use openraft::{
    ServerState,
    metrics::{RaftDataMetrics, RaftServerMetrics},
};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_replica::Stopping;
use tokio::sync::Notify;

use crate::{
    handle::{Raft, membership},
    majority::has_majorities,
    network::{forward::Forwarder, pool::Pool},
    runtime::Runtime,
    types::TypeConfig,
};

/// Tracks whether this node is a leader without a majority. Clones share their state.
#[derive(Clone, Default)]
pub struct Quorum {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The current [`State`], stored as a number.
    state: AtomicU8,
    changed: Notify,
}

/// This node's contact with the other voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum State {
    /// A majority answers, or this node doesn't lead.
    Answering,
    /// A majority is still in this leader's term, but doesn't acknowledge replication.
    Silent,
    /// No majority confirms that this node is still the leader.
    Lost,
}

/// The term in which this node leads, and the time at which the node noticed that it had become
/// leader.
#[derive(Clone, Copy, Debug)]
struct LeaderTerm {
    term: u64,
    since: Instant,
}

impl Quorum {
    /// Whether this node is the leader, and a majority has been silent for too long.
    pub fn is_silent(&self) -> bool {
        self.inner.state.load(Ordering::Acquire) != State::Answering as u8
    }

    /// Whether the majority is silent and also doesn't confirm this node as leader.
    pub fn is_lost(&self) -> bool {
        self.inner.state.load(Ordering::Acquire) == State::Lost as u8
    }

    /// Returns a future that resolves when `is_silent` or `is_lost` changes. Create it before
    /// reading the state, so that no change is missed. Cancel safe.
    pub fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.inner.changed.notified()
    }

    /// Waits until [`Quorum::is_lost`]. Cancel safe.
    pub async fn lost(&self) {
        loop {
            let mut changed = pin!(self.changed());
            changed.as_mut().enable();
            if self.is_lost() {
                return;
            }
            changed.await;
        }
    }

    fn set(&self, state: State) {
        if self.inner.state.swap(state as u8, Ordering::AcqRel) == state as u8 {
            return;
        }
        match state {
            State::Answering => {}
            State::Silent => {
                tracing::warn!("a majority follows this leader, but its answers to heartbeats and entries are late")
            }
            State::Lost => {
                tracing::warn!("no majority answers this leader any more: it refuses requests until one does");
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::QUORUM_LOST);
            }
        }
        self.inner.changed.notify_waiters();
    }

    /// Monitors the quorum until the server stops. `patience` is how long a leader may go without
    /// an answer from a majority.
    pub async fn watch(self, raft: Raft, pool: Pool, patience: Duration, stopping: Stopping) {
        let (mut server, mut data) = (raft.server_metrics(), raft.data_metrics());
        let mut led = None;
        // Ask the other voters for their term before `patience` runs out, so that the answers have
        // arrived by then.
        let asked_in = patience / 4;
        let doubt = patience - asked_in;
        let mut asking: Option<BoxFuture<'_, bool>> = None;
        let mut followed = true;
        loop {
            led = leads(&server.borrow_and_update(), led);
            let silent = led.map(|led| silence(&data.borrow_and_update(), led));
            self.set(match silent {
                Some(silent) if silent >= patience && followed => State::Silent,
                Some(silent) if silent >= patience => State::Lost,
                _ => State::Answering,
            });
            // The time until the leader starts asking the other voters for their term; `None` if
            // this node doesn't lead.
            let left = silent.map(|silent| doubt.saturating_sub(silent));
            let doubtful = left.is_some_and(|left| left.is_zero());
            if !doubtful {
                (asking, followed) = (None, true);
            }
            let confirmation = async {
                match (led, left) {
                    (Some(led), Some(left)) if left.is_zero() && followed => {
                        let ask = || join(is_followed(&raft, &pool, led.term, asked_in), Runtime::sleep(asked_in));
                        let answered = asking.get_or_insert_with(|| ask().map(|(followed, ())| followed).boxed()).await;
                        asking = None;
                        answered
                    }
                    (_, Some(left)) if !left.is_zero() => {
                        Runtime::sleep(left).await;
                        true
                    }
                    // Once leadership is lost, only a majority that acknowledges replication again
                    // restores it.
                    _ => std::future::pending().await,
                }
            };
            let ended = tokio::select! {
                biased;
                () = stopping.wait() => true,
                changed = server.changed() => changed.is_err(),
                // Wake on metrics changes only while the quorum is in doubt. At other times it is
                // enough to read the metrics when the timer fires.
                changed = data.changed(), if doubtful => changed.is_err(),
                now = confirmation => {
                    followed = now;
                    false
                }
            };
            if ended {
                return;
            }
        }
    }
}

/// Whether a majority of voters, counting this node, is reachable and still in `term`. No other
/// node can lead in that term. A joint configuration needs majorities of both the old and the new
/// voters. The check uses status requests, which bypass the log, so slow disks don't delay it.
async fn is_followed(raft: &Raft, pool: &Pool, term: u64, deadline: Duration) -> bool {
    let (id, membership) = (*raft.node_id(), membership(raft).membership().clone());
    let follows = membership.voter_ids().map(|to| {
        let address = membership.get_node(&to).map(|addresses| addresses.peer.as_str());
        async move {
            let forwarder = Forwarder { pool, to, address: address?, deadline };
            (to == id || forwarder.status().await.is_ok_and(|status| status.term == term)).then_some(to)
        }
    });
    let following: BTreeSet<_> = join_all(follows).await.into_iter().flatten().collect();
    has_majorities(&following, membership.get_joint_config())
}

/// Returns the term in which this node leads. Returns `None` if the node isn't the leader, or is
/// the only voter.
fn leads(server: &RaftServerMetrics<TypeConfig>, before: Option<LeaderTerm>) -> Option<LeaderTerm> {
    let alone = server.membership_config.voter_ids().eq([server.id]);
    let term = server.vote.leader_id.term;
    let leads = server.state == ServerState::Leader && server.current_leader == Some(server.id) && !alone;
    let begins = LeaderTerm { term, since: Instant::now() };
    leads.then(|| before.filter(|before| before.term == term).unwrap_or(begins))
}

/// The time since a majority last answered. For a new leader, the votes that elected it count as an
/// answer.
fn silence(data: &RaftDataMetrics<TypeConfig>, led: LeaderTerm) -> Duration {
    let acked = data.last_quorum_acked.map_or(Duration::MAX, |acked| acked.elapsed());
    acked.min(led.since.elapsed())
}
