//! A fake consensus that tests control, with a proposer and a reader on top.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_consensus::{Consensus, ForwardError, Leadership, ProposeError, Proposed, ReadIndexError};
use ringfence_core::{Entry, Refusal, Reply, Request};
use ringfence_replica::{Replica, Stopping};
use tokio::{
    sync::{Notify, Semaphore},
    task::yield_now,
};

use super::{Proposer, Replies};
use crate::{limits::state_bound::StateBound, reader::Reader};

/// A member that never loses its log. The test sets its leadership and its failures.
pub struct Fake {
    pub replica: Arc<Replica>,
    pub leadership: Mutex<Leadership>,
    pub changed: Notify,
    /// The errors that the next proposals return. If the flag is set, the proposal is applied
    /// before it fails.
    pub failures: Mutex<VecDeque<(ProposeError, bool)>>,
    pub forward_failures: Mutex<VecDeque<ForwardError>>,
    /// Each proposal consumes a permit, so a test can hold proposals back by taking the permits.
    pub proposal_permits: Semaphore,
    pub entries: Mutex<Vec<Entry>>,
    pub forwarded: Mutex<Vec<(u64, usize)>>,
    /// Members that never answer forwarded requests.
    pub mute: Mutex<Vec<u64>>,
    pub read_rounds: Mutex<usize>,
}

#[ringfence_async_impl::async_impl]
impl Consensus for Fake {
    async fn propose(&self, entry: Entry) -> Result<Proposed, ProposeError> {
        self.proposal_permits.acquire().await.unwrap().forget();
        let failure = match entry.requests.is_empty() {
            true => None,
            false => self.failures.lock().pop_front(),
        };
        if matches!(failure, Some((_, false))) {
            return Err(failure.unwrap().0);
        }
        let replies = self.apply(&entry);
        match failure {
            Some((error, _)) => Err(error),
            None => Ok(Proposed { index: self.replica.applied(), term: 1, replies }),
        }
    }

    async fn read_index(&self) -> Result<u64, ReadIndexError> {
        *self.read_rounds.lock() += 1;
        yield_now().await;
        match self.leadership.lock().is_me {
            true => Ok(self.replica.applied()),
            false => Err(ReadIndexError::NotLeader { leader: None }),
        }
    }

    async fn forward_propose(
        &self,
        to: u64,
        requests: Vec<Request>,
        _: Vec<String>,
        _: Duration,
    ) -> Result<Vec<Result<Reply, Refusal>>, ForwardError> {
        self.forwarded.lock().push((to, requests.len()));
        if self.mute.lock().contains(&to) {
            std::future::pending::<()>().await;
        }
        if let Some(error) = self.forward_failures.lock().pop_front() {
            return Err(error);
        }
        Ok(self.apply(&Entry { requests, ..Entry::default() }))
    }

    async fn forward_read_index(&self, to: u64, _: Duration) -> Result<u64, ForwardError> {
        *self.read_rounds.lock() += 1;
        if self.mute.lock().contains(&to) {
            std::future::pending::<()>().await;
        }
        Ok(self.replica.applied())
    }

    fn leadership(&self) -> Leadership {
        *self.leadership.lock()
    }

    async fn leadership_changed(&self, seen: &Leadership) -> Leadership {
        loop {
            let changed = self.changed.notified();
            let now = self.leadership();
            if now != *seen {
                return now;
            }
            changed.await;
        }
    }
}

impl Fake {
    pub fn apply(&self, entry: &Entry) -> Replies {
        let mut entries = self.entries.lock();
        entries.push(entry.clone());
        self.replica.apply(self.replica.applied() + 1, Some(entry)).replies
    }

    pub fn lead(&self, leadership: Leadership) {
        *self.leadership.lock() = leadership;
        self.changed.notify_waiters();
    }

    /// The number of requests in each proposed entry. Empty entries, which only advance the clock,
    /// are left out.
    pub fn batches(&self) -> Vec<usize> {
        self.entries.lock().iter().map(|entry| entry.requests.len()).filter(|&len| len > 0).collect()
    }
}

pub const NOBODY: Leadership = Leadership { term: 1, leader: None, is_me: false, cut_off: false };
/// A former leader that gets no answers from a majority.
pub const CUT_OFF: Leadership = Leadership { term: 1, leader: None, is_me: false, cut_off: true };
pub const ME: Leadership = Leadership { term: 1, leader: Some(1), is_me: true, cut_off: false };
pub const OTHER: Leadership = Leadership { term: 1, leader: Some(2), is_me: false, cut_off: false };

/// The size limit of the fake's history.
pub const HISTORY_BYTES_MAX: u64 = 1 << 20;

/// A fake consensus, with a real proposer and reader on top of it.
pub struct FakeCluster {
    pub fake: Arc<Fake>,
    pub proposer: Proposer,
    pub reader: Reader,
    pub stopping: Stopping,
}

/// Builds a proposer and a reader on a fake consensus. The fake starts with this leadership, and
/// lets `permits` proposals through.
pub fn fake_cluster(leadership: Leadership, permits: usize) -> FakeCluster {
    bounded(leadership, permits, StateBound::default())
}

/// Builds a `fake_cluster` whose state has a memory limit.
pub fn bounded(leadership: Leadership, permits: usize, bound: StateBound) -> FakeCluster {
    let replica = Replica::new();
    let fake = Arc::new(Fake {
        replica: replica.clone(),
        leadership: Mutex::new(leadership),
        changed: Notify::new(),
        failures: Mutex::default(),
        forward_failures: Mutex::default(),
        proposal_permits: Semaphore::new(permits),
        entries: Mutex::default(),
        forwarded: Mutex::default(),
        mute: Mutex::default(),
        read_rounds: Mutex::default(),
    });
    let stopping = Stopping::new();
    let proposer = Proposer::new(replica.clone(), stopping.clone(), HISTORY_BYTES_MAX, bound);
    let reader = Reader::new(replica, &proposer, stopping.clone());
    proposer.start(fake.clone());
    FakeCluster { fake, proposer, reader, stopping }
}
