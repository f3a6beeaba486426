//! Measures how long locks and elections are held. The measurement reads the applied log, so it
//! sees every claim that ends, whatever the cause.

use std::{collections::HashMap, sync::Arc, time::Duration};

use ringfence_core::{Entry, Outcome, State};
use ringfence_metrics::LOCK_HOLD;
use ringfence_replica::{Observer, Replica};

use crate::proposer::ConsensusSlot;

/// Records the length of each hold that ends.
pub struct Holding(ConsensusSlot);

impl Holding {
    /// Starts observing the replica, which must not have applied anything yet.
    pub fn follow(replica: &Arc<Replica>, consensus: ConsensusSlot) {
        replica.observe(Arc::new(Self(consensus)));
    }
}

impl Observer for Holding {
    fn decided(&self, _leader: u64, _index: u64, entry: &Entry, outcome: &Outcome) {
        // Several claims share a token and session only if one transaction made them, and those
        // count as one hold if they end together.
        let ended = outcome.ended.iter().zip(&outcome.tenures);
        let held: HashMap<_, _> =
            ended.filter_map(|(claim, tenure)| Some(((claim.token, claim.session), tenure.granted_wall_ms?))).collect();
        // Record only on the leader. That also skips the entries replayed at startup, which were
        // already measured before the restart.
        if !held.is_empty() && self.0.get().is_some_and(|node| node.leadership().is_me) {
            for granted_ms in held.into_values() {
                LOCK_HOLD.took(Duration::from_millis(entry.wall_ms.saturating_sub(granted_ms)));
            }
        }
    }

    fn installed(&self, _index: u64, _state: &State) {}
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Claim, Command, SessionId};

    use super::*;
    use crate::fake::{ME, close, entry, fake_cluster, open};

    #[tokio::test]
    async fn locks_that_end_with_their_session_are_measured_even_after_a_snapshot() {
        let cluster = fake_cluster(ME, 1000);
        let (replica, consensus) = (Replica::new(), cluster.proposer.consensus());
        Holding::follow(&replica, consensus.clone());
        let claim = |id| Command::Claim(Claim::new("l", SessionId(id)));
        replica.apply(1, Some(&entry(1_000, [open(1, 60_000), open(2, 60_000), claim(1), claim(2)])));
        let before = LOCK_HOLD.sum();
        replica.apply(2, Some(&entry(31_000, vec![close(1)])));
        assert!((LOCK_HOLD.sum() - before - 30.0).abs() < 1e-6);

        let restarted = Replica::new();
        Holding::follow(&restarted, consensus);
        restarted.install(2, replica.state().1);
        restarted.apply(3, Some(&entry(41_000, vec![close(2)])));
        assert!((LOCK_HOLD.sum() - before - 40.0).abs() < 1e-6);
    }
}
