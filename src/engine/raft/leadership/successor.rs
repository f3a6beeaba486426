//! Hands leadership over. The leader asks the candidates afresh, because a transfer can't be
//! undone: if the target can't lead, the cluster has no leader until an election timeout.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, TryFutureExt as _, stream::FuturesUnordered};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::{AdminDone, AdminError, Ineligibility, Ineligible, explain};
use ringfence_proto::peer::Motive;

use super::policy::fit_to_lead;
use crate::{
    admin::{Administrator, Instant},
    alarms::named,
    handle::{leading_term, peer_address},
    network::forward::Forwarder,
    runtime::Runtime,
};

impl Administrator {
    /// Transfers leadership. The result names the new leader, because the caller may not have heard
    /// from that leader yet.
    pub async fn transfer(&self, id: u64, motive: Motive) -> Result<AdminDone, AdminError> {
        let me = *self.raft.node_id();
        let voters = self.voters();
        let among = match id {
            0 if voters.iter().all(|voter| *voter == me) => return Err(AdminError::LastVoter(me)),
            0 => voters,
            id if !self.is_member(id) => return Err(AdminError::MemberUnknown(id)),
            id if !voters.contains(&id) => return Err(AdminError::NotAVoter(id)),
            id if id == me => return Ok(AdminDone { leader: Some(me) }),
            id => BTreeSet::from([id]),
        };
        let successor = self.successor(&among, self.patience, motive).await;
        self.expect_leader()?;
        let successor = successor.map_err(AdminError::CannotLead)?;
        match self.hand_to(successor, motive).await? {
            Some(leader) if leader == successor || id == 0 => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::LEADERSHIP_TRANSFERRED);
                Ok(AdminDone { leader: Some(leader) })
            }
            Some(leader) => Err(AdminError::Unknown(format!("node {leader} leads now"))),
            None => Err(AdminError::Unknown(format!("node {successor} did not take over in time"))),
        }
    }

    /// Hands leadership over, and waits until another node is the leader. Returns that node's id,
    /// or `None` on timeout.
    pub async fn hand_to(&self, successor: u64, motive: Motive) -> Result<Option<u64>, AdminError> {
        self.begin_transfer(successor, motive).await?;
        match Runtime::timeout(self.timeout, self.led_by_another()).await {
            Ok(Some(leader)) => Ok(Some(leader)),
            Ok(None) => Err(AdminError::Stopped),
            Err(_) => {
                self.pool.resignation().set_motive(None);
                Ok(None)
            }
        }
    }

    async fn begin_transfer(&self, to: u64, motive: Motive) -> Result<(), AdminError> {
        match motive {
            Motive::BetterLinked => tracing::warn!(to, "this leader hands leadership over: {}", explain(motive)),
            _ => tracing::info!(to, "this leader hands leadership over: {}", explain(motive)),
        }
        self.pool.resignation().set_motive(leading_term(&self.raft).map(|term| (term, motive)));
        self.raft.trigger().transfer_leader(to).await.map_err(|_| AdminError::Stopped)
    }

    /// Begins to hand leadership to another voter. From then on, this node proposes no more entries
    /// in the current term.
    ///
    /// # Errors
    /// If no voter can take over within `patience`, this node remains leader, and the error lists
    /// the reasons. The list is empty if there is no other voter, or if raft has stopped.
    pub async fn give_away(&self, patience: Duration, motive: Motive) -> Result<(), Vec<Ineligible>> {
        let successor = self.successor(&self.voters(), patience, motive).await?;
        self.begin_transfer(successor, motive).await.map_err(|_| Vec::new())
    }

    /// Waits until another node is the leader, and returns its id. Returns `None` if raft stops.
    /// Cancel safe.
    pub async fn led_by_another(&self) -> Option<u64> {
        let mut metrics = self.raft.server_metrics();
        metrics.wait_until(|now| now.current_leader.is_some_and(|leader| leader != now.id)).await.ok()?.current_leader
    }

    /// Returns the first of these voters that reports a healthy disk, can call a majority, and has
    /// the leader's current log. Cancel safe.
    ///
    /// # Errors
    /// If no voter qualifies within `patience`. The error says why each voter can't lead.
    pub async fn successor(
        &self,
        among: &BTreeSet<u64>,
        patience: Duration,
        motive: Motive,
    ) -> Result<u64, Vec<Ineligible>> {
        let last = self.raft.data_metrics().borrow_watched().last_log.map(|last| last.index);
        let asked = among.iter().filter(|id| *id != self.raft.node_id());
        let ask = |id| self.can_lead(id, last, patience, motive).map_err(move |why| Ineligible { id, why });
        let mut asked: FuturesUnordered<_> = asked.copied().map(ask).collect();
        let mut ineligible = Vec::new();
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(id) => return Ok(id),
                Err(why) => ineligible.push(why),
            }
        }
        ineligible.sort_by_key(|one| one.id);
        Err(ineligible)
    }

    async fn can_lead(
        &self,
        id: u64,
        last: Option<u64>,
        patience: Duration,
        motive: Motive,
    ) -> Result<u64, Ineligibility> {
        let asked = Instant::now();
        let address =
            peer_address(&self.raft, id).ok_or_else(|| Ineligibility::Unreachable("it was removed".to_owned()))?;
        let forwarder = Forwarder { pool: &self.pool, to: id, address: &address, deadline: patience };
        let status = forwarder.status().await.map_err(|error| Ineligibility::Unreachable(error.reason()))?;
        match fit_to_lead(&status) {
            // A member that lags may catch up in time.
            Ok(()) | Err(Ineligibility::Lags { .. }) => {}
            Err(why) => return Err(why),
        }
        calls_majority(&self.voters(), *self.raft.node_id(), motive, &status.unreached)?;
        let mut metrics = self.raft.data_metrics();
        let caught_up = metrics.wait_until(|_| self.matched(id) >= last || self.expect_leader().is_err());
        match Runtime::timeout(patience.saturating_sub(asked.elapsed()), caught_up).await {
            Ok(_) => Ok(id),
            Err(_) => Err(Ineligibility::Lags { behind: self.lag(id).entries }),
        }
    }
}

/// Checks that a voter whose calls to the `unreached` members fail could commit after the
/// hand-over. Each member looks names up by itself, so one may have a stale address that the leader
/// doesn't.
fn calls_majority(voters: &BTreeSet<u64>, leader: u64, motive: Motive, unreached: &[u64]) -> Result<(), Ineligibility> {
    let leader_stays = matches!(motive, Motive::Asked | Motive::BetterLinked | Motive::Preferred);
    // Of two voters, neither can do without the other.
    let counts = |id: &u64| *id != leader || leader_stays || voters.len() == 2;
    let (missing, called): (Vec<u64>, Vec<u64>) =
        voters.iter().copied().filter(counts).partition(|id| unreached.contains(id));
    let needed = (voters.len() - usize::from(motive == Motive::Removed)) / 2 + 1;
    if called.len() >= needed {
        return Ok(());
    }
    Err(Ineligibility::Unreachable(format!("it would lack a majority, because its calls to {} fail", named(&missing))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_needs_a_majority_without_a_leader_that_leaves() {
        let can_lead = |voters: u64, motive, unreached: &[u64]| {
            calls_majority(&(1..=voters).collect(), 1, motive, unreached).is_ok()
        };
        assert!(can_lead(3, Motive::Stopping, &[]) && can_lead(3, Motive::Stopping, &[1]));
        assert!(!can_lead(3, Motive::Stopping, &[3]));
        assert!(can_lead(3, Motive::Asked, &[3]) && !can_lead(3, Motive::Asked, &[1, 3]));
        assert!(can_lead(5, Motive::DiskFull, &[5]) && !can_lead(5, Motive::DiskFull, &[4, 5]));
        assert!(can_lead(4, Motive::Removed, &[4]) && !can_lead(4, Motive::Stopping, &[4]));
        assert!(can_lead(2, Motive::Stopping, &[]) && can_lead(2, Motive::Removed, &[]));
    }
}
