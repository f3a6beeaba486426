//! Confirms that a majority still followed this leader after a read began.
//!
//! openraft 0.10.0-alpha.37 does that too, but can be wrong. It counts an answer on the replication
//! stream for every request that ends at the acknowledged index, including a later request that
//! carries only the commit index. So a leader that was paused can take an answer from before its
//! pause as a new one, and serve a stale read. This module pairs each answer with its own request.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::{
    ReadPolicy,
    errors::{LinearizableReadError, RaftError},
    raft::linearizable_read::LinearizerOption,
};
use openraft_rt::WatchReceiver;
use parking_lot::Mutex;
use ringfence_consensus::ReadIndexError;
use tokio::sync::Notify;

use crate::{handle::Raft, majority::has_majorities, types::Vote};

/// The moment at which the leader sent a request: its term, and the number of reads begun by then.
#[derive(Clone, Copy, Debug)]
pub struct Stamp {
    term: u64,
    reads: u64,
}

/// The newest request that each member has accepted. Clones share their state.
#[derive(Clone, Default)]
pub struct Confirmations {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    reads: AtomicU64,
    accepted: Mutex<BTreeMap<u64, Stamp>>,
    changed: Notify,
}

impl Confirmations {
    /// Returns the stamp for a request. Call it before the request is sent.
    pub fn stamp(&self, vote: &Vote) -> Stamp {
        Stamp { term: vote.leader_id.term, reads: self.inner.reads.load(Ordering::SeqCst) }
    }

    /// Records that a member has answered the request with this stamp, and knew no higher vote.
    pub fn record(&self, member: u64, stamp: Stamp) {
        let mut accepted = self.inner.accepted.lock();
        if accepted.get(&member).is_none_or(|known| (known.term, known.reads) < (stamp.term, stamp.reads)) {
            accepted.insert(member, stamp);
            drop(accepted);
            self.inner.changed.notify_waiters();
        }
    }

    /// Returns an index that covers every write acknowledged before this call. `timeout` bounds
    /// only openraft's part, so the caller needs a timeout too. Cancel safe.
    ///
    /// # Errors
    /// If this member doesn't lead, or no majority answers.
    pub async fn read_index(&self, raft: &Raft, timeout: Duration) -> Result<u64, ReadIndexError> {
        let reads = self.inner.reads.fetch_add(1, Ordering::SeqCst) + 1;
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
        let (read, _) = raft.get_read_log_id(option).await.map_err(|error| match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                ReadIndexError::NotLeader { leader: forward.leader_id }
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadIndexError::NoQuorum,
            RaftError::Fatal(_) => ReadIndexError::Stopped,
        })?;
        self.majority(raft, Stamp { term: read.committed_leader_id().term, reads }).await?;
        Ok(read.index())
    }

    /// Waits until a majority has accepted a request that was sent in the read's term, after the
    /// read began.
    async fn majority(&self, raft: &Raft, read: Stamp) -> Result<(), ReadIndexError> {
        let mut metrics = raft.server_metrics();
        loop {
            let mut changed = pin!(self.inner.changed.notified());
            changed.as_mut().enable();
            {
                let now = metrics.borrow_and_update();
                let confirming = self.confirming(read).into_iter().chain([now.id]).collect();
                if has_majorities(&confirming, now.membership_config.membership().get_joint_config()) {
                    return Ok(());
                }
                if now.vote.leader_id.term > read.term {
                    return Err(ReadIndexError::NotLeader { leader: now.current_leader });
                }
            }
            tokio::select! {
                biased;
                () = changed => {}
                changed = metrics.changed() => changed.map_err(|_| ReadIndexError::Stopped)?,
            }
        }
    }

    fn confirming(&self, read: Stamp) -> Vec<u64> {
        let accepted = self.inner.accepted.lock();
        let confirms = |stamp: &Stamp| stamp.term == read.term && stamp.reads >= read.reads;
        accepted.iter().filter(|(_, stamp)| confirms(stamp)).map(|(member, _)| *member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_was_sent_after_a_read_began_and_in_its_term_confirms_it() {
        let (confirmations, vote) = (Confirmations::default(), Vote::new_committed(6, 1));
        let before = confirmations.stamp(&vote);
        confirmations.inner.reads.fetch_add(1, Ordering::SeqCst);
        let after = confirmations.stamp(&vote);
        confirmations.record(2, before);
        confirmations.record(3, after);
        confirmations.record(3, before);
        confirmations.record(4, confirmations.stamp(&Vote::new_committed(7, 1)));
        assert_eq!(confirmations.confirming(Stamp { term: 6, reads: 1 }), [3]);
    }
}
