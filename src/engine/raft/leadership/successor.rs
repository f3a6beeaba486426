//! Finds a member that can take over leadership. The leader asks the candidates beforehand, because
//! a transfer can't be undone: if the target can't lead, the cluster has no leader until an
//! election timeout.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::{Ineligibility, Ineligible};

use crate::{
    admin::{Administrator, Instant},
    handle::peer_address,
    network::forward::Forwarder,
    runtime::Runtime,
};

impl Administrator {
    /// Returns the first of these voters that reports a healthy disk and has the leader's current
    /// log. Cancel safe.
    ///
    /// # Errors
    /// If no voter qualifies within `patience`. The error says why each voter can't lead.
    pub async fn successor(&self, among: &BTreeSet<u64>, patience: Duration) -> Result<u64, Vec<Ineligible>> {
        let last = self.raft.data_metrics().borrow_watched().last_log.map(|last| last.index);
        let asked = among.iter().filter(|id| *id != self.raft.node_id());
        let mut asked: FuturesUnordered<_> = asked
            .map(
                |id| async move { self.can_lead(*id, last, patience).await.map_err(|why| Ineligible { id: *id, why }) },
            )
            .collect();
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

    async fn can_lead(&self, id: u64, last: Option<u64>, patience: Duration) -> Result<u64, Ineligibility> {
        let asked = Instant::now();
        let address =
            peer_address(&self.raft, id).ok_or_else(|| Ineligibility::Unreachable("it was removed".to_owned()))?;
        let forwarder = Forwarder { pool: &self.pool, to: id, address: &address, deadline: patience };
        let status = forwarder.status().await.map_err(|error| Ineligibility::Unreachable(error.reason()))?;
        if status.disk_full {
            return Err(Ineligibility::DiskFull);
        }
        if status.disk_stalled {
            return Err(Ineligibility::DiskStalls);
        }
        let mut metrics = self.raft.data_metrics();
        let caught_up = async {
            loop {
                // Mark the metrics as seen before reading them, so that a change right after the
                // read still ends the wait.
                drop(metrics.borrow_and_update());
                if self.matched(id) >= last || self.expect_leader().is_err() || metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        match Runtime::timeout(patience.saturating_sub(asked.elapsed()), caught_up).await {
            Ok(()) => Ok(id),
            Err(_) => Err(Ineligibility::Lags { behind: self.lag(id).entries }),
        }
    }
}
