//! Promotes the learners that a restore listed. Runs only on the leader.
//!
//! A restored cluster begins with one voter, because only that member has the data. The other
//! members are learners that carry a flag in the membership
//! ([`Addresses::promote`](crate::types::Addresses::promote)), so that a later leader can promote
//! them too. Learners that an operator added have no such flag, and stay learners.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use ringfence_consensus::Admin;

use super::Administrator;
use crate::{handle::membership, runtime::Runtime};

/// How often the leader looks for learners to promote.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// Promotes each flagged learner once it has caught up, until the node stops.
pub async fn promote_restored(administrator: Administrator) {
    while administrator.stopping.run(Runtime::sleep(POLL_EVERY)).await.is_some() {
        for id in marked_learners(&administrator) {
            // Skip learners that have acknowledged nothing. Either this node isn't the leader, or
            // the learner hasn't been readmitted yet.
            if administrator.matched(id).is_none() {
                continue;
            }
            match administrator.admin(Admin::Promote { id, force: false }).await {
                Ok(_) => tracing::info!(member = id, "the member has the restored data, and is a voter now"),
                Err(error) => tracing::debug!(member = id, %error, "the member can't be promoted yet"),
            }
        }
    }
}

fn marked_learners(administrator: &Administrator) -> Vec<u64> {
    let members = membership(&administrator.raft);
    members
        .membership()
        .non_write_voter_ids()
        .filter(|id| members.get_node(id).is_some_and(|node| node.promote))
        .collect()
}
