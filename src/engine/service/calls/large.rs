//! Reads whose answers may be large. A request waits until its answer fits into this member's
//! memory budget.
//!
//! An answer's size is known only after the read. If the answer doesn't fit the budget, it is
//! dropped, and the read is repeated once enough memory is free. So a waiting request holds no
//! memory for its answer, and is eventually answered from a newer state.

use futures::future::BoxFuture;
use ringfence_core::{
    Author, KeyVersion, Op, OpReply, Refusal, Txn, TxnReply,
    query::{HistoryAnswer, KeyHistory, Query, Range, RangeAnswer, ReadTxn, Stats, StatsAnswer, WholeRange},
};
use ringfence_replica::Replica;

use super::service::{Freshness, Service};
use crate::{
    access::authorization::Guarded,
    errors::Result,
    limits::budget::Recipient,
    member::Header,
    reader::{AnswerPermit, LongReads, ReadError, Size},
};

/// A query whose answer may be large.
pub trait Large: Query<Answer: Send> + Guarded + Clone + Send + Sync + 'static {
    /// Whether the query should run on a blocking thread, because it visits many keys, or may read
    /// spilled versions from a file.
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal>;

    fn size(answer: &Self::Answer) -> Size;
}

impl Large for Range {
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal> {
        LongReads::is_long(replica, self)
    }

    fn size(answer: &RangeAnswer) -> Size {
        size_of(&answer.keys)
    }
}

impl Large for WholeRange {
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal> {
        self.0.is_long(replica)
    }

    fn size(answer: &RangeAnswer) -> Size {
        size_of(&answer.keys)
    }
}

/// A key's history, read together with the statistics, which say up to which revision the history
/// was compacted.
impl Large for (KeyHistory, Stats) {
    fn is_long(&self, _replica: &Replica) -> Result<bool, Refusal> {
        Ok(true)
    }

    fn size((history, _): &(HistoryAnswer, StatsAnswer)) -> Size {
        const AUTHOR_FIXED: usize = 64;
        let writers = history.authors.iter().flatten().filter_map(Author::writer);
        let author_bytes: usize = writers.map(|writer| AUTHOR_FIXED + writer.user.len()).sum();
        Size::Bytes(wire_bytes(&history.versions) + author_bytes)
    }
}

impl Large for ReadTxn {
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal> {
        Ok(has_long_range(&self.0, replica))
    }

    fn size(reply: &TxnReply) -> Size {
        Size::Bytes(reply_bytes(reply))
    }
}

/// An invalid range isn't long. The read refuses it, if it is in the branch that runs.
fn has_long_range(txn: &Txn, replica: &Replica) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|op| match op {
        Op::Range(range) => range.is_long(replica) == Ok(true),
        Op::Txn(inner) => has_long_range(inner, replica),
        _ => false,
    })
}

fn reply_bytes(reply: &TxnReply) -> usize {
    let bytes = |result: &OpReply| match result {
        OpReply::Range(answer) => wire_bytes(&answer.keys),
        OpReply::Txn(inner) => reply_bytes(inner),
        _ => 0,
    };
    reply.results.iter().map(bytes).sum()
}

/// Estimates the size of these versions on the wire.
pub(crate) fn size_of(versions: &[KeyVersion]) -> Size {
    Size::Bytes(wire_bytes(versions))
}

fn wire_bytes(versions: &[KeyVersion]) -> usize {
    const FIXED: usize = 48;
    versions.iter().map(|version| FIXED + version.key.len() + version.value.len()).sum()
}

/// An answer with its share of the memory budget.
pub struct Counted<A> {
    pub answer: A,
    /// The header of the state that answered.
    pub header: Header,
    /// The answer's share of the budget. Keep this permit until the client has received the answer.
    /// Small answers need no permit.
    pub held: Option<AnswerPermit>,
}

impl Service {
    /// Reads like [`Service::read`], but waits until the answer fits into the memory budget for
    /// large answers.
    pub fn read_in_turn<Q: Large>(&self, query: Q, freshness: Freshness) -> BoxFuture<'_, Result<Counted<Q::Answer>>> {
        Box::pin(async move {
            let (is_long, budgets) = (self.prepare_large(&query, freshness).await?, self.member().reader.long());
            let (mut capacity, mut held) = (Size::Bytes(0), None);
            let recipient = Recipient::current();
            loop {
                let attempt = if is_long {
                    let (service, query, shared) = (self.clone(), query.clone(), budgets.clone());
                    let read =
                        move || service.look(&query).map(|found| fit::<Q>(&shared, recipient, found, capacity, held));
                    budgets.run(read).await??
                } else {
                    fit::<Q>(budgets, recipient, self.look(&query)?, capacity, held)
                };
                capacity = match attempt {
                    Ok(counted) => return Ok(counted),
                    // Reserve extra bytes, since keys may be added during the wait.
                    Err(Size::Bytes(bytes)) => Size::Bytes(bytes + bytes / 8),
                    Err(size) => size,
                };
                held = tokio::select! {
                    biased;
                    held = budgets.wait_for(capacity) => held?,
                    () = self.member().stopping.wait() => return Err(ReadError::Stopping.into()),
                };
            }
        })
    }

    /// Counts the read, catches up with the cluster, and checks the caller's permissions. Returns
    /// whether the read should run on a blocking thread.
    async fn prepare_large(&self, query: &impl Large, freshness: Freshness) -> Result<bool> {
        self.count_key(query);
        self.fresh(freshness).await?;
        let is_long = query.is_long(&self.member().replica)?;
        self.require(query).await.map(|()| is_long)
    }

    /// Reads a range like [`Service::read`]. A range with many keys is read on a blocking thread.
    pub async fn read_range(&self, range: Range, freshness: Freshness) -> Result<(RangeAnswer, Header)> {
        if !self.prepare_large(&range, freshness).await? {
            return self.look(&range);
        }
        let service = self.clone();
        self.read_long(move || service.look(&range)).await?
    }
}

/// Accounts for an answer's memory. Uses the permit `held` if it is large enough, or else takes a
/// new permit from the budget. If the answer doesn't fit, returns its size as the error.
fn fit<Q: Large>(
    budgets: &LongReads,
    recipient: Recipient,
    (answer, header): (Q::Answer, Header),
    capacity: Size,
    held: Option<AnswerPermit>,
) -> Result<Counted<Q::Answer>, Size> {
    let size = Q::size(&answer);
    if size <= capacity {
        return Ok(Counted { answer, header, held });
    }
    drop(held);
    budgets.try_hold(recipient, size).map(|held| Counted { answer, header, held }).map_err(|_| size)
}
