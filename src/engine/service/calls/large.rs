//! Reads whose answers may be large. A request waits until its answer fits into this member's
//! memory budget.
//!
//! An answer's size is known only after the read. If the answer doesn't fit the budget, it is
//! dropped, and the read is repeated once enough memory is free. So a waiting request holds no
//! memory for its answer, and is eventually answered from a newer state.

use ringfence_core::{
    KeyVersion, Op, OpReply, Refusal, Txn, TxnReply,
    query::{HistoryAnswer, KeyHistory, Query, Range, RangeAnswer, ReadTxn, Stats, StatsAnswer, WholeRange},
};
use ringfence_replica::Replica;

use crate::{
    access::authorization::Guarded,
    errors::ServiceError,
    headers::Header,
    member::Member,
    reader::{AnswerPermit, LongReads, ReadError, Size},
};

/// A query whose answer may be large.
pub trait Large: Query<Answer: Send> + Guarded + Clone + Send + Sync + 'static {
    /// Whether the query should run on a blocking thread, because it visits many keys, or may read
    /// spilled versions from a file.
    ///
    /// # Errors
    /// The refusal of an invalid query.
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal>;

    /// The memory that an answer takes.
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
        size_of(&history.versions)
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
    /// The answer.
    pub answer: A,
    /// The header of the state that answered.
    pub header: Header,
    /// The answer's share of the budget. Keep this permit until the client has received the answer.
    /// Small answers need no permit.
    pub held: Option<AnswerPermit>,
}

/// Calls `read` until its answer fits the memory budget. A long read runs on a blocking thread,
/// with clones of `source` and `query`.
pub(crate) async fn read_in_turn<S: Clone + Send + 'static, Q: Large>(
    member: &Member,
    source: &S,
    query: &Q,
    is_long: bool,
    read: impl Fn(&S, &Q) -> Result<(Q::Answer, Header), ServiceError> + Copy + Send + 'static,
) -> Result<Counted<Q::Answer>, ServiceError> {
    let budgets = member.reader.long();
    let (mut capacity, mut held) = (Size::Bytes(0), None);
    loop {
        let attempt = if is_long {
            let (source, query, shared) = (source.clone(), query.clone(), budgets.clone());
            budgets.run(move || read(&source, &query).map(|found| fit::<Q>(&shared, found, capacity, held))).await??
        } else {
            fit::<Q>(budgets, read(source, query)?, capacity, held)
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
            () = member.stopping.wait() => return Err(ReadError::Stopping.into()),
        };
    }
}

/// Accounts for an answer's memory. Uses the permit `held` if it is large enough, or else takes a
/// new permit from the budget. If the answer doesn't fit, returns its size as the error.
fn fit<Q: Large>(
    budgets: &LongReads,
    (answer, header): (Q::Answer, Header),
    capacity: Size,
    held: Option<AnswerPermit>,
) -> Result<Counted<Q::Answer>, Size> {
    let size = Q::size(&answer);
    if size <= capacity {
        return Ok(Counted { answer, header, held });
    }
    drop(held);
    budgets.try_hold(size).map(|held| Counted { answer, header, held }).map_err(|_| size)
}
