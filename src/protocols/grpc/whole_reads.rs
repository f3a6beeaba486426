//! Refuses a transaction before it writes, if the answer has no room for its reads.
//!
//! A client can ask for the rest of a cut list only while the keys still exist, and it takes a cut
//! read of one key for an absent key. So the reads of single keys, and all reads that run together
//! with a write, are [whole](ringfence_core::query::Range::whole). Other lists are paged.

use ringfence_core::{
    Op, Refusal, Span, Txn, TxnReply, levels::LEVEL_WHOLE_REPLIES, limits::RANGE_ENTRIES_MAX, query::Select,
};
use ringfence_service::{Service, ServiceError, Underway, writes::Identified};

/// The flag is part of the hash by which the state recognizes a retry. Members that support only
/// lower levels don't set it, so no member does while a retry may reach one of those.
const LEVEL_WHOLE: u32 = LEVEL_WHOLE_REPLIES;

/// Proposes a transaction that [`crate::convert_request::txn`] has converted.
pub async fn write(
    service: &Service,
    mut txn: Txn,
    id: Identified,
    underway: Option<Underway>,
) -> Result<TxnReply, ServiceError> {
    if !mark(&mut txn, false) {
        return service.write_identified(txn, id, underway).await;
    }
    let mut paged = txn.clone();
    unmark(&mut paged);
    let (first, second) = if service.level() >= LEVEL_WHOLE { (txn, paged) } else { (paged, txn) };
    match service.write_identified(first, id, underway).await {
        // The level may have risen between two attempts. The sequence number is taken, so the other
        // form can only fetch the first answer.
        Err(ServiceError::Refused(Refusal::SequenceReused { .. })) => service.write_identified(second, id, None).await,
        answer => answer,
    }
}

/// Marks the reads that must be whole, and returns whether there are any. `is_beside_write` says
/// whether an enclosing transaction may write when this one runs.
fn mark(txn: &mut Txn, is_beside_write: bool) -> bool {
    let mut has_marked = false;
    for branch in [&mut txn.then, &mut txn.otherwise] {
        let writes = branch.iter().filter(|op| may_write(op)).count() + usize::from(is_beside_write);
        for op in branch {
            let others_write = writes > usize::from(may_write(op));
            match op {
                Op::Range(range) => {
                    let is_single = matches!(range.select, Select::Span(Span::Key(_)));
                    range.whole = !range.count_only && (is_single || others_write);
                    if !range.whole {
                        range.limit = range.limit.min(RANGE_ENTRIES_MAX);
                    }
                    has_marked |= range.whole;
                }
                Op::Txn(inner) => has_marked |= mark(inner, others_write),
                Op::Put(_) | Op::Delete(_) | Op::End(_) => {}
            }
        }
    }
    has_marked
}

/// Lets every read be cut.
fn unmark(txn: &mut Txn) {
    for op in txn.then.iter_mut().chain(&mut txn.otherwise) {
        match op {
            Op::Range(range) => {
                range.whole = false;
                range.limit = range.limit.min(RANGE_ENTRIES_MAX);
            }
            Op::Txn(inner) => unmark(inner),
            Op::Put(_) | Op::Delete(_) | Op::End(_) => {}
        }
    }
}

fn may_write(op: &Op) -> bool {
    match op {
        Op::Range(_) => false,
        Op::Txn(inner) => inner.then.iter().chain(&inner.otherwise).any(may_write),
        Op::Put(_) | Op::Delete(_) | Op::End(_) => true,
    }
}
