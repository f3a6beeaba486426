//! Measures how long locks and elections are held. The measurement reads the applied log, so it
//! sees every claim that ends, whatever the cause.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    ClaimView, Entry, Outcome, SessionId, State, Token,
    query::{Queue, Queues},
};
use ringfence_metrics::LOCK_HOLD;
use ringfence_replica::{Observer, Replica};

use crate::proposer::ConsensusSlot;

/// The number of queues to read at a time after a snapshot is installed.
const PAGE: usize = 1000;

/// Tracks the current owners of all locks. Only the leader records the metric, but every member
/// tracks owners, since any member may become the leader.
pub struct Holding {
    consensus: ConsensusSlot,
    /// When each claim was granted, by the leader's wall clock. Several claims share a token and
    /// session only if one transaction made them, and those count as one hold.
    owners: Mutex<HashMap<(Token, SessionId), u64>>,
}

impl Holding {
    /// Starts observing the replica, which must not have applied anything yet.
    pub fn follow(replica: &Arc<Replica>, consensus: ConsensusSlot) {
        replica.observe(Arc::new(Self { consensus, owners: Mutex::default() }));
    }
}

impl Observer for Holding {
    fn applied(&self, _index: u64, _outcome: &Outcome) {}

    fn decided(&self, _leader: u64, _index: u64, entry: &Entry, outcome: &Outcome) {
        if outcome.granted.is_empty() && outcome.ended.is_empty() {
            return;
        }
        let mut owners = self.owners.lock();
        owners.extend(outcome.granted.iter().map(|claim| ((claim.token, claim.session), entry.wall_ms)));
        let ended = outcome.ended.iter().filter_map(|claim| owners.remove(&(claim.token, claim.session)));
        let held: Vec<u64> = ended.map(|granted_ms| entry.wall_ms.saturating_sub(granted_ms)).collect();
        drop(owners);
        // Record only on the leader. That also skips the entries replayed at startup, which were
        // already measured before the restart.
        if !held.is_empty() && self.consensus.get().is_some_and(|node| node.leadership().is_me) {
            held.into_iter().for_each(|ms| LOCK_HOLD.took(Duration::from_millis(ms)));
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        *self.owners.lock() = owners_in(state);
    }
}

fn owners_in(state: &State) -> HashMap<(Token, SessionId), u64> {
    let entry = |claim: &ClaimView| ((claim.token, claim.session), claim.granted_wall_ms);
    let (mut owners, mut after) = (HashMap::new(), Bytes::new());
    while let Ok(queues) = state.read(&Queues { prefix: Bytes::new(), after: after.clone(), limit: PAGE }) {
        let Some(last) = queues.last() else { break };
        after = last.name.clone();
        for queue in queues {
            if queue.owners > 1 {
                let all = state.read(&Queue { name: queue.name, limit: usize::MAX }).unwrap_or_default();
                owners.extend(all.owners.iter().map(entry));
            } else {
                owners.extend([entry(&queue.owner)]);
            }
        }
    }
    owners
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Claim, Command, Mode, OpenSession, Request};

    use super::*;
    use crate::proposer::fake::{ME, fake_cluster};

    fn claim(name: &'static str, session: u64, mode: Mode) -> Command {
        Command::Claim(Claim {
            name: name.into(),
            session: SessionId(session),
            suffix: Bytes::new(),
            mode,
            value: Bytes::new(),
            attempt: 1,
            call: 0,
            only_if_free: false,
        })
    }

    fn entry(wall_ms: u64, commands: Vec<Command>) -> Entry {
        Entry { requests: commands.into_iter().map(Request::from).collect(), wall_ms, ..Entry::default() }
    }

    #[tokio::test]
    async fn locks_that_end_with_their_session_are_measured_even_after_a_snapshot() {
        let (replica, leads) = (Replica::new(), fake_cluster(ME, 1000));
        let consensus = ConsensusSlot::default();
        consensus.set(leads.fake.clone());
        Holding::follow(&replica, consensus.clone());
        let open = |id| Command::OpenSession(OpenSession::new(SessionId(id), 60_000, "a program"));
        let commands = vec![open(1), open(2), claim("l", 1, Mode::Exclusive), claim("l", 2, Mode::Exclusive)];
        replica.apply(1, Some(&entry(1_000, commands)));
        let before = LOCK_HOLD.sum();
        replica.apply(2, Some(&entry(31_000, vec![Command::CloseSession { id: SessionId(1) }])));
        assert!((LOCK_HOLD.sum() - before - 30.0).abs() < 1e-6);

        let restarted = Replica::new();
        Holding::follow(&restarted, consensus);
        restarted.install(2, replica.state().1);
        restarted.apply(3, Some(&entry(41_000, vec![Command::CloseSession { id: SessionId(2) }])));
        assert!((LOCK_HOLD.sum() - before - 40.0).abs() < 1e-6);
    }
}
