//! The longer planted mistakes of notices. [`ringfence_probes::Bug`] describes each.

use crate::{
    network::forward::Forwarder,
    replication::{
        notices::{Notices, Request},
        search::Follower as _,
    },
};

impl Notices {
    /// For `EarlierTermCommitted`.
    pub async fn commit_earlier(&self, follower: &Forwarder<'_>, probe: &Request) {
        let earlier = probe.entries.iter().filter(|entry| entry.log_id.leader_id != probe.vote.leader_id);
        let stores = Request { entries: earlier.cloned().collect(), ..*probe };
        let Some(last) = stores.entries.last().map(|entry| entry.log_id) else { return };
        let durable = self.0.get().and_then(|leader| leader.durable(probe.vote, last, follower.to));
        if durable == Some(last) && matches!(follower.append(&stores).await, Ok(Ok(_))) {
            let commits = Request { prev_log_id: durable, leader_commit: durable, entries: Vec::new(), ..*probe };
            drop(follower.append(&commits).await);
        }
    }
}
