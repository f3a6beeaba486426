//! Proposes an entry or forwards requests, and finds out their fate even if the leader changes.

use std::{future::pending, time::Duration};

use futures::StreamExt as _;
use openraft::{errors::ClientWriteError, raft::WriteOption};
use openraft_rt::AsyncRuntime;
use ringfence_consensus::{ForwardError, Placement, Places, ProposeError, Proposed};
use ringfence_core::{Refusal, Reply, Request};
#[cfg(madsim)]
use ringfence_probes::plant;
use tokio::time::Instant;

use super::Node;
use crate::{
    assertions::assert_in_tests,
    network::timeouts::{BACKOFF_MAX, RESEND_PAUSE_MIN, doubling},
    runtime::Runtime,
    storage::state_machine::tickets::{Fate, Issued, Verdict},
    types::{LeaderId, Proposal},
};

type Forwarded = Result<Vec<Result<Reply, Refusal>>, ForwardError>;

impl Node {
    /// Appends an entry if this member leads in `term`, and waits until its fate is known.
    pub(super) async fn append(&self, proposal: Proposal, places: Places, term: u64) -> Result<Proposed, ProposeError> {
        let leader = LeaderId { term, node_id: self.parts.settings.id };
        let (issued, verdict) = self.tickets.issue_own(leader);
        let Places { mut placements, has_gaps, .. } = places;
        assert_in_tests!(placements.iter().all(|it| [0, term].contains(&it.ticket.term)), "a ticket of another term");
        assert_in_tests!(placements.is_sorted_by(|a, b| a.requests.end <= b.requests.start), "two places overlap");
        assert_in_tests!(
            placements.last().is_none_or(|last| last.requests.end <= proposal.entry.requests.len()),
            "a place lies beyond its entry"
        );
        #[cfg(madsim)]
        if has_gaps {
            ringfence_probes::hit(ringfence_probes::marks::ENTRY_WITH_GAPS);
        }
        #[cfg(madsim)]
        plant!(GapsNotMarked => let has_gaps = false);
        if !has_gaps {
            placements.push(Placement { ticket: issued.ticket, requests: 0..0 });
        }
        let proposals = [Proposal { placements, ..proposal }];
        let answers = self.parts.raft.client_write_many(proposals, WriteOption::expect_leader(leader)).await;
        let next_leader = match answers.map_err(|_| ProposeError::Unknown)?.next().await {
            Some(Ok(Ok(done))) => {
                assert_in_tests!(done.log_id.leader_id == leader, "an entry was appended in another term");
                return Ok(Proposed { index: done.log_id.index, term, replies: done.response });
            }
            Some(Ok(Err(ClientWriteError::ForwardToLeader(next)))) => next.leader_id,
            #[cfg(madsim)]
            Some(Ok(Err(ClientWriteError::LogEntryDiscarded(_)))) if plant!(DiscardedEntryLost) => None,
            // This member has dropped the entry, but another may still commit its own copy.
            Some(Ok(Err(ClientWriteError::LogEntryDiscarded(next)))) if verdict.await == Ok(Fate::Lost) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::BATCH_LOST);
                next.leader_id
            }
            _ => return Err(ProposeError::Unknown),
        };
        Err(ProposeError::NotLeader { leader: next_leader })
    }

    /// Sends requests to the leader. Either its answer or this member's own log tells their fate.
    pub(super) async fn forward(&self, to: u64, requests: &[Request], traces: &[String], time: Duration) -> Forwarded {
        let (issued, verdict) = self.tickets.issue_forwarded(self.parts.settings.id, to);
        tokio::select! {
            biased;
            decided = self.decided(verdict) => decided,
            answer = self.answered(to, requests, traces, &issued, Instant::now() + time) => answer,
        }
    }

    /// Never returns if this member's log leaves a doubt.
    async fn decided(&self, verdict: Verdict) -> Forwarded {
        match verdict.await {
            Ok(Fate::Applied { index, replies }) if self.comparison.allows_read(index).await => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::ANSWERED_BY_FOLLOWER);
                Ok(replies)
            }
            Ok(Fate::Lost) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::BATCH_LOST);
                Err(ForwardError::NotLeader { leader: None })
            }
            Ok(Fate::Applied { .. }) | Err(_) => pending().await,
        }
    }

    /// Returns the leader's answer. If that is lost, sends further copies while the log may still
    /// decide, because the first one may not have arrived.
    async fn answered(
        &self,
        to: u64,
        requests: &[Request],
        traces: &[String],
        issued: &Issued,
        end: Instant,
    ) -> Forwarded {
        let address = self.address(to)?;
        let send = async || {
            let leader = self.forwarder(to, &address, end.saturating_duration_since(Instant::now()));
            leader.propose(requests, traces.to_vec(), issued).await
        };
        let first = send().await;
        let may_copy = issued.is_checked();
        #[cfg(madsim)]
        plant!(UncheckedBatchCopied => let may_copy = true);
        if !matches!(first, Err(ForwardError::Unknown(_))) || !may_copy {
            return first;
        }
        for pause in doubling(RESEND_PAUSE_MIN, BACKOFF_MAX).take_while(|pause| Instant::now() + *pause < end) {
            Runtime::sleep(pause).await;
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::BATCH_COPIED);
            // A refusal of this copy says nothing about the first one.
            match send().await {
                Ok(replies) => return Ok(replies),
                #[cfg(madsim)]
                no @ Err(ForwardError::NotLeader { .. }) if plant!(CopyRefusalCounts) => return no,
                Err(_) if issued.is_undecided() => {}
                Err(_) => break,
            }
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use futures::FutureExt as _;

    use super::*;
    use crate::tests::harness::{Plan, until};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_quarantined_member_takes_no_replies_from_its_own_state() {
        let running = Plan::in_memory(1).start_settled().await.remove(0);
        let node = &running.node;
        let answer = || {
            let (fate, verdict) = tokio::sync::oneshot::channel();
            fate.send(Fate::Applied { index: running.replica.applied(), replies: Vec::new() }).unwrap();
            node.decided(verdict).now_or_never()
        };
        until("the member trusts its state", || answer().is_some()).await;
        node.parts.participation.quarantine(SystemTime::now()).await.unwrap();
        assert!(answer().is_none());
        running.stop().await;
    }
}
