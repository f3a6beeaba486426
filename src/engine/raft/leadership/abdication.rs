//! Makes a leader that can't commit give way, even though some of its heartbeats pass.
//!
//! A voter that hears a leader elects no other. So a leader that reaches only a minority, or whose
//! large packets are dropped, can keep a healthy majority from serving. openraft's leaders never
//! step down, so this one falls silent for long enough that the others can elect. If they don't, it
//! tries to lead again.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_proto::v1::MemberStatus;
use ringfence_replica::Stopping;

use super::quorum::Quorum;
use crate::{
    handle::{Raft, leading_term, membership},
    majority::has_majorities,
    network::{forward::Forwarder, pool::Pool},
    runtime::Runtime,
};

/// The checks in one election timeout. The leader counts checks, so its own pause doesn't count.
const CHECKS: u32 = 4;
/// The election timeouts for which small entries may stay uncommitted. That is time for a stream to
/// time out and for another to open.
const STUCK_TIMEOUTS: u32 = 6;
/// The election timeouts for which the leader stays silent. A voter that has seen this leader's
/// longer log waits up to four before it stands.
const MUTED_TIMEOUTS: u32 = 8;

/// Watches this member's terms as leader.
pub struct Abdication {
    /// This member's Raft instance.
    pub raft: Raft,
    /// The connections to the other members.
    pub pool: Pool,
    /// Says whether a majority answers.
    pub quorum: Quorum,
    /// The longest election timeout.
    pub timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    NoMajority,
    NoCommits,
}

/// A leader's term and commit index.
type Progress = (u64, Option<u64>);

impl Abdication {
    /// Runs until the member stops.
    pub async fn run(self, stopping: Stopping) {
        #[cfg(madsim)]
        ringfence_probes::plant!(LeaderNeverGivesWay => return);
        let watch = async {
            let mut logged = None;
            loop {
                let (cause, progress) = self.await_failure().await;
                if cause == Cause::NoCommits {
                    if !self.others_may_elect().await || self.progress() != Some(progress) {
                        continue;
                    }
                    if logged.replace(progress) != Some(progress) {
                        tracing::warn!(
                            "this leader's entries reach no majority, so it lets the others elect; if that recurs, \
                             check that large packets pass between the members (MTU)"
                        );
                    }
                }
                self.pool.traffic().set_muted(true);
                let _ = Runtime::timeout(self.timeout * MUTED_TIMEOUTS, self.await_change(cause, progress)).await;
                self.pool.traffic().set_muted(false);
            }
        };
        stopping.run(watch).await;
    }

    /// Returns `None` unless this member leads.
    fn progress(&self) -> Option<Progress> {
        let committed = self.raft.data_metrics().borrow_watched().local_committed.map(|id| id.index);
        Some((leading_term(&self.raft)?, committed))
    }

    /// Returns a sum that grows while any member catches up with this index.
    fn matched_up_to(&self, goal: Option<u64>) -> u64 {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        data.replication.iter().flatten().filter_map(|(_, matched)| matched.map(|id| id.index).min(goal)).sum()
    }

    async fn await_failure(&self) -> (Cause, Progress) {
        let pause = self.timeout / CHECKS;
        let (mut before, mut lost, mut stuck, mut transfer) = (None, 0, 0, Duration::ZERO);
        let (mut goal, mut matched_max) = (None, 0);
        loop {
            Runtime::sleep(pause).await;
            let Some(now @ (_, committed)) = self.progress() else { continue };
            let has_moved = before.replace(now) != Some(now);
            let last = self.raft.data_metrics().borrow_watched().last_log.map(|id| id.index);
            if has_moved || last <= committed {
                (goal, matched_max) = (last, 0);
            }
            let matched = self.matched_up_to(goal);
            lost = if has_moved || !self.quorum.is_lost() { 0 } else { lost + 1 };
            stuck = if has_moved || last <= committed || matched > matched_max { 0 } else { stuck + 1 };
            matched_max = matched_max.max(matched);
            let longest = self.pool.traffic().take_longest();
            // An earlier entry may commit while a large one is still on its way.
            transfer = longest.max(if stuck == 0 { transfer.saturating_sub(pause) } else { transfer });
            if lost > CHECKS {
                return (Cause::NoMajority, now);
            }
            if pause * stuck >= self.timeout * STUCK_TIMEOUTS + transfer {
                return (Cause::NoCommits, now);
            }
        }
    }

    /// Waits until this member is deposed, or may be able to lead again.
    async fn await_change(&self, cause: Cause, progress: Progress) {
        let moved = async {
            while self.progress() == Some(progress) {
                Runtime::sleep(self.timeout / CHECKS).await;
            }
        };
        let reached = async {
            while !self.is_majority(true, |status| status.is_some_and(can_vote)).await {
                Runtime::sleep(self.timeout / CHECKS).await;
            }
        };
        tokio::select! {
            biased;
            () = moved => {}
            () = reached, if cause == Cause::NoMajority => {}
        }
    }

    /// A voter that this member can't reach may well reach the others.
    async fn others_may_elect(&self) -> bool {
        self.is_majority(false, |status| status.is_none_or(can_vote)).await
    }

    /// Asks the other voters for their statuses, and returns whether those that count are a
    /// majority.
    async fn is_majority(&self, with_self: bool, counts: fn(Option<&MemberStatus>) -> bool) -> bool {
        let members = membership(&self.raft);
        let members = members.membership();
        let counted = members.voter_ids().map(|to| async move {
            if to == *self.raft.node_id() {
                return with_self.then_some(to);
            }
            let address = &members.get_node(&to)?.peer;
            let status = Forwarder { pool: &self.pool, to, address, deadline: self.timeout }.status().await;
            counts(status.ok().as_ref()).then_some(to)
        });
        let counted: BTreeSet<_> = join_all(counted).await.into_iter().flatten().collect();
        has_majorities(&counted, members.get_joint_config())
    }
}

fn can_vote(status: &MemberStatus) -> bool {
    status.waits_for.is_empty() && !status.disk_full && !status.disk_stalled
}
