//! Refuses a promotion with which the cluster would outgrow a founder's settings.
//!
//! A founder with an empty disk asks only the founders that it lists. If the other voters are
//! enough to elect a leader or to stop one, a loss of those few disks would found a second cluster
//! beside the first. [`crate::membership::unsafe_founding`] raises an alarm about the milder cases.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use ringfence_consensus::{AdminError, Member};

use super::Administrator;
use crate::network::forward::Forwarder;

/// How long a member may take to name its founders. A dead voter must not block its replacement.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Administrator {
    /// Checks the settings of the voters that answer, and of the learner that is to join them.
    pub(super) async fn expect_safe_founders(&self, learner: u64) -> Result<(), AdminError> {
        let mut members = self.members();
        members.retain(|member| member.voter || member.id == learner);
        let voters = members.iter().map(|member| member.id).collect();
        let founders = join_all(members.iter().map(|member| self.founders_of(member))).await;
        let outgrown = members.iter().zip(founders).filter(|(_, founders)| is_outgrown(founders, &voters));
        let ids: Vec<u64> = outgrown.map(|(member, _)| member.id).collect();
        if ids.is_empty() { Ok(()) } else { Err(AdminError::UnsafeFounding(ids)) }
    }

    async fn founders_of(&self, member: &Member) -> Vec<u64> {
        if member.id == *self.raft.node_id() {
            return self.founders.get().cloned().unwrap_or_default();
        }
        let call =
            Forwarder { pool: &self.pool, to: member.id, address: &member.peer_address, deadline: ANSWER_TIMEOUT };
        call.ask_status().await.map(|status| status.founders).unwrap_or_default()
    }
}

/// Whether these founders are all voters, but no majority. A founder that was removed doesn't
/// answer any more, which keeps the others from founding. So a replacement never needs a restart.
fn is_outgrown(founders: &[u64], voters: &BTreeSet<u64>) -> bool {
    !founders.is_empty() && founders.iter().all(|id| voters.contains(id)) && 2 * founders.len() <= voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_beyond_the_founders_majority_is_refused() {
        for (founders, voters, expected) in [
            (&[1][..], &[1, 2][..], true),
            (&[1, 2], &[1, 2, 3], false),
            (&[1, 2], &[1, 2, 3, 4], true),
            (&[1, 2, 3], &[1, 2, 3, 4, 5], false),
            (&[1, 2, 3], &[1, 2, 3, 4, 5, 6], true),
            (&[1, 2, 3], &[1, 4, 5], false),
            (&[], &[1, 2], false),
        ] {
            assert_eq!(is_outgrown(founders, &voters.iter().copied().collect()), expected, "{founders:?} {voters:?}");
        }
    }
}
