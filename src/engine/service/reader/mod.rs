//! Waits until the applied state is fresh enough for a read.
//!
//! A linearizable read needs a read index, which covers every write acknowledged before the read
//! arrived. The leader returns the read index once a quorum has confirmed that it still leads, and
//! the read continues when this node has applied that index.
//!
//! A *round* is one request for a read index. A round doesn't wait for earlier ones. Reads share a
//! round while the [pace](crate::limits::pace) holds it back.

mod contact;
mod errors;
mod long;
#[cfg(madsim)]
mod mistakes;
#[cfg(test)]
mod race_tests;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_consensus::{Consensus, ReadIndexError};
use ringfence_core::Revision;
use ringfence_replica::{Replica, Stopping};
use tokio::{
    sync::{Notify, oneshot},
    task::yield_now,
    time::{Instant, timeout},
};

use crate::{
    limits::{
        READS_WAITING_MAX, RETRY_AFTER_MS,
        pace::Pace,
        patience::{BACK_OFF, PATIENCE},
    },
    proposer::{Acknowledged, ConsensusSlot, Patience, Pauses, Proposer},
    telemetry::slow::SlowLog,
};

pub(crate) use self::long::in_turn;
pub use self::{
    contact::QuorumContact,
    errors::ReadError,
    long::{AnswerPermit, LongReads, Size},
};

/// Waits until reads are fresh enough. Clones share their state.
#[derive(Clone)]
pub struct Reader {
    inner: Arc<Inner>,
}

struct Inner {
    replica: Arc<Replica>,
    stopping: Stopping,
    consensus: ConsensusSlot,
    acknowledged: Arc<Acknowledged>,
    pauses: Arc<Pauses>,
    rounds: Mutex<Rounds>,
    round_ended: Notify,
    long: LongReads,
    slow: Arc<SlowLog>,
}

#[derive(Default)]
struct Rounds {
    /// The reads that wait for the next round.
    waiting: Vec<oneshot::Sender<Result<u64, ReadError>>>,
    running: usize,
    /// The number of reads in the running rounds.
    in_rounds: usize,
    pace: Pace,
    /// The leader whose latencies `pace` has.
    leader: Option<u64>,
}

impl Reader {
    pub fn new(proposer: &Proposer) -> Self {
        let inner = Inner {
            replica: proposer.inner.replica.clone(),
            stopping: proposer.inner.stopping.clone(),
            consensus: proposer.consensus(),
            acknowledged: proposer.inner.acknowledged.clone(),
            pauses: proposer.inner.pauses.clone(),
            rounds: Mutex::default(),
            round_ended: Notify::new(),
            long: LongReads::default(),
            slow: proposer.inner.slow.clone(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Waits until this node has applied every write that any member acknowledged before this call.
    /// Waits at most [`PATIENCE`]. Cancel safe.
    pub async fn linearizable(&self) -> Result<(), ReadError> {
        let open = |rounds: &Rounds| rounds.waiting.len() + rounds.in_rounds;
        if open(&self.inner.rounds.lock()) >= READS_WAITING_MAX {
            return Err(ReadError::Overloaded { retry_after_ms: RETRY_AFTER_MS });
        }
        self.confirmed().await
    }

    /// Does the work of [`Reader::linearizable`], without checking the limit on waiting reads.
    async fn confirmed(&self) -> Result<(), ReadError> {
        let (began, unplaced) = (Instant::now(), self.inner.acknowledged.unplaced());
        let patience = Patience::current();
        let index = match self.index().await {
            Err(ReadError::NoLeader) => Box::pin(self.index_after_outage(patience, began)).await,
            index => index,
        }?;
        let confirmed = began.elapsed();
        #[cfg(madsim)]
        ringfence_probes::hooks::indexed(index, confirmed);
        let is_behind = self.inner.replica.applied() < index;
        let left =
            patience.in_total().saturating_sub(if is_behind { self.inner.pauses.ran_since(began) } else { confirmed });
        let applied = self.bounded(left, self.inner.replica.wait_applied(index)).await?;
        self.inner.slow.read(confirmed, if is_behind { began.elapsed() - confirmed } else { Duration::ZERO });
        applied.ok_or_else(|| ReadError::Behind { wanted: index, applied: self.inner.replica.applied() })?;
        if let Some(count) = unplaced {
            self.inner.acknowledged.applied(count);
        }
        Ok(())
    }

    /// A round has reads of any patience, so it fails as soon as the member is cut off. This lets a
    /// patient read join a later one.
    async fn index_after_outage(&self, patience: Patience, began: Instant) -> Result<u64, ReadError> {
        let rounds = async {
            while self.inner.consensus.sit_out(patience).await {
                match self.index().await {
                    Err(ReadError::NoLeader) => {}
                    index => return index,
                }
            }
            Err(ReadError::NoLeader)
        };
        let left = patience.in_total().checked_sub(self.inner.pauses.ran_since(began)).ok_or(ReadError::NoLeader)?;
        let index = self.inner.stopping.run(timeout(left, rounds)).await.ok_or(ReadError::Stopping)?;
        index.unwrap_or(Err(ReadError::NoLeader))
    }

    /// Waits until this member has applied the writes that it has acknowledged itself. Gives up if
    /// those writes don't arrive, since stale reads must work without a leader. Cancel safe.
    ///
    /// # Errors
    /// [`ReadError::Stopping`]: the member applies no more, and its clients can use another.
    pub async fn own_writes(&self) -> Result<(), ReadError> {
        let Inner { acknowledged, consensus, replica, stopping, .. } = &*self.inner;
        let revision = acknowledged.revision();
        if revision <= replica.revision() && acknowledged.unplaced().is_none() {
            return Ok(());
        }
        // Box the wait, so that the futures of reads that needn't wait stay small.
        Box::pin(async {
            if acknowledged.unplaced().is_some() {
                tokio::select! {
                    biased;
                    () = consensus.until(|now| now.leader.is_none()) => {}
                    _ = self.linearizable() => {}
                }
            }
            tokio::select! {
                biased;
                _ = self.bounded(PATIENCE, replica.wait_revision(revision)) => {}
                () = consensus.until(|now| now.cut_off) => {}
            }
        })
        .await;
        if stopping.is_stopping() { Err(ReadError::Stopping) } else { Ok(()) }
    }

    /// Waits for [`Reader::own_writes`], and then until the hub has published all that a read may
    /// have shown. The hub learns of an entry slightly later than readers on other threads see it.
    pub async fn own_writes_published(&self) -> Result<(), ReadError> {
        self.own_writes().await?;
        self.inner.replica.between_entries(|_, _| ());
        Ok(())
    }

    /// Returns the newest revision that this member has published or acknowledged. It waits for
    /// [`Reader::own_writes`] only after a write whose reply names no revision, such as a release.
    pub async fn own_revision(&self) -> Result<Revision, ReadError> {
        let Inner { acknowledged, replica, .. } = &*self.inner;
        let named = acknowledged.revision();
        let newest = match acknowledged.newest_event() {
            Some(revision) => revision,
            None => self.own_writes().await.map(|()| named)?,
        };
        Ok(newest.max(replica.between_entries(|_, revision| revision)))
    }

    /// Waits up to [`PATIENCE`] until this node has applied this revision, and then for
    /// [`Reader::own_writes`]. Cancel safe.
    ///
    /// # Errors
    /// [`ReadError::Behind`], [`ReadError::Stopping`].
    pub async fn at_least(&self, revision: Revision) -> Result<(), ReadError> {
        #[cfg(madsim)]
        if revision > self.inner.replica.revision() {
            ringfence_probes::hit(ringfence_probes::marks::STALE_READ_WAITED);
            ringfence_probes::plant!(StaleBehindMinRevision => return Ok(()));
        }
        self.bounded(Patience::current().in_total(), self.inner.replica.wait_revision(revision))
            .await?
            .ok_or_else(|| ReadError::Behind { wanted: revision, applied: self.inner.replica.revision() })?;
        self.own_writes().await
    }

    pub fn long(&self) -> &LongReads {
        &self.inner.long
    }

    /// Returns a read index for a follower's forwarded request.
    ///
    /// # Errors
    /// [`ReadError::NoLeader`] at once if this node isn't the leader.
    pub(crate) async fn index_here(&self) -> Result<u64, ReadError> {
        match self.inner.consensus.get() {
            Some(node) if node.leadership().is_me => self.index().await,
            Some(_) => Err(ReadError::NoLeader),
            None => Err(ReadError::Stopping),
        }
    }

    /// Awaits `wait`. Returns `None` on timeout, or if a full or stalled disk keeps entries from
    /// arriving.
    async fn bounded(&self, patience: Duration, wait: impl Future<Output = ()>) -> Result<Option<()>, ReadError> {
        tokio::select! {
            biased;
            done = timeout(patience, wait) => Ok(done.ok()),
            () = self.inner.stopping.wait() => Err(ReadError::Stopping),
            () = self.inner.consensus.held_up() => Ok(None),
        }
    }

    /// Joins a round that starts after this call, and returns its read index. Waits at most
    /// [`PATIENCE`]. Cancel safe.
    pub(crate) async fn index(&self) -> Result<u64, ReadError> {
        let (answer, receiver) = oneshot::channel();
        let start = {
            let mut rounds = self.inner.rounds.lock();
            rounds.waiting.push(answer);
            rounds.waiting.len() == 1
        };
        if start {
            tokio::spawn(run(self.inner.clone()));
        }
        receiver.await.unwrap_or(Err(ReadError::Stopping))
    }
}

/// Runs one round for the reads that wait.
async fn run(inner: Arc<Inner>) {
    let waiting = next_round(&inner).await;
    let began = Instant::now();
    let index = tokio::select! {
        biased;
        index = round(&inner) => index,
        () = inner.stopping.wait() => Err(ReadError::Stopping),
    };
    #[cfg(madsim)]
    inner.delay_confirmation(&index, ringfence_probes::plant!(ReadJoinsRound)).await;
    let mut rounds = inner.rounds.lock();
    rounds.running -= 1;
    rounds.in_rounds -= waiting.len();
    if index.is_ok() {
        rounds.pace.answered(waiting.len(), began.elapsed());
    }
    drop(rounds);
    inner.round_ended.notify_one();
    for answer in waiting {
        let _ = answer.send(index.clone());
    }
}

/// Waits until a round may begin, and takes its reads.
async fn next_round(inner: &Inner) -> Vec<oneshot::Sender<Result<u64, ReadError>>> {
    // Let the reads that have arrived on other connections join.
    yield_now().await;
    let leader = inner.consensus.get().and_then(|node| node.leadership().leader);
    loop {
        let gap = {
            let (mut rounds, now) = (inner.rounds.lock(), Instant::now());
            if std::mem::replace(&mut rounds.leader, leader) != leader {
                rounds.pace = Pace::default();
            }
            let at = rounds.pace.next_at(rounds.running, now);
            #[cfg(madsim)]
            ringfence_probes::plant!(ReadJoinsRound if rounds.running > 0 => let at = Some(now + PATIENCE));
            let Some(at) = at else {
                rounds.pace.sent(now);
                rounds.running += 1;
                rounds.in_rounds += rounds.waiting.len();
                return std::mem::take(&mut rounds.waiting);
            };
            at - now
        };
        let _ = timeout(gap, inner.round_ended.notified()).await;
    }
}

/// Asks the leader for a read index, and retries until the leader answers or the time is up.
async fn round(inner: &Inner) -> Result<u64, ReadError> {
    let give_up = Instant::now() + PATIENCE;
    loop {
        let Some(node) = inner.consensus.get() else {
            return Err(if inner.stopping.is_stopping() { ReadError::Stopping } else { ReadError::NoLeader });
        };
        let left = give_up.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ReadError::NoLeader);
        }
        let seen = node.leadership();
        if seen.cut_off || node.differs() {
            return Err(ReadError::NoLeader);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(LocalReadOnFormerLeader if seen.is_me => return Ok(inner.replica.applied()));
        if let Some(answer) = ask(&node, left).await {
            return answer;
        }
        let wait = if seen.leader.is_some() { BACK_OFF } else { left };
        let _ = timeout(wait.min(left), node.leadership_changed(&seen)).await;
    }
}

/// Makes one attempt to get a read index. `None` means that the caller should retry.
async fn ask(node: &Arc<dyn Consensus>, left: Duration) -> Option<Result<u64, ReadError>> {
    let seen = node.leadership();
    if seen.is_me {
        return match node.read_index().await {
            Ok(index) => Some(Ok(index)),
            Err(ReadIndexError::Stopped) => Some(Err(ReadError::Stopping)),
            Err(ReadIndexError::NotLeader { .. } | ReadIndexError::NoQuorum) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::READ_ON_FORMER_LEADER);
                None
            }
        };
    }
    let leader = seen.leader?;
    tokio::select! {
        biased;
        index = node.forward_read_index(leader, left) => index.ok().map(Ok),
        // Stop at a leader change: a silent leader would block the round until its timeout.
        _ = node.leadership_changed(&seen) => None,
    }
}
