//! Keeps responses within the size that every client accepts.
//!
//! By default gRPC clients refuse messages above 4 MiB. Most responses are limited when they are
//! read. A response that combines several such reads can still be too large, so this module trims
//! it. Large responses count against a memory budget until the client has received them.

use prost::Message;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_proto::v1::{self, txn_op_response::Op};
use ringfence_service::reader::AnswerPermit;
use tonic::Response;

/// Maximum size of a response in bytes. This is 128 KiB below the message limit, to leave room for
/// the other responses that a pipeline sends in the same message.
const ANSWER_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (128 << 10);

/// Builds a response that holds its share of the memory budget until the client has received it.
pub fn respond<T>(message: T, held: Option<AnswerPermit>) -> Response<T> {
    let mut response = Response::new(message);
    if let Some(held) = held {
        response.extensions_mut().insert(held);
    }
    response
}

/// The number of bytes to trim from a response.
struct Excess(usize);

impl Excess {
    fn of(answer: &impl Message) -> Self {
        Self(answer.encoded_len().saturating_sub(ANSWER_BYTES_MAX))
    }

    /// Drops items from the end of a list until the excess is gone. Returns true if it dropped any.
    fn cut<T: Message>(&mut self, list: &mut Vec<T>) -> bool {
        let before = list.len();
        while self.0 > 0
            && let Some(gone) = list.pop()
        {
            self.0 = self.0.saturating_sub(gone.encoded_len());
        }
        list.len() < before
    }
}

/// Drops the last locks from an oversized response. The client gets them with the next page.
pub fn fit_locks(answer: &mut v1::LockListResponse) {
    let cut = Excess::of(answer).cut(&mut answer.locks);
    answer.more |= cut;
}

/// Trims an oversized response by dropping owners or waiters from the end, always from the longer
/// of the two lists.
pub fn fit_queue(answer: &mut v1::LockDescribeResponse) {
    let mut excess = Excess::of(answer);
    while excess.0 > 0 {
        let longer = if answer.owners.len() > answer.waiters.len() { &mut answer.owners } else { &mut answer.waiters };
        let Some(gone) = longer.pop() else { break };
        excess.0 = excess.0.saturating_sub(gone.encoded_len());
    }
}

/// Trims an oversized transaction response. First drops keys from its range results and sets their
/// `more` flag, then drops the previous values from its deletion results. Returning an error isn't
/// an option, because the transaction was already applied.
///
/// Only a reply from below level 6 can be too large. From then on the state refuses to write.
pub fn fit_txn(answer: &mut v1::TxnResponse) {
    let mut excess = Excess::of(answer);
    last_first(&mut answer.responses, &mut |op| {
        if let Op::Range(range) = op {
            range.more |= excess.cut(&mut range.kvs);
        }
    });
    last_first(&mut answer.responses, &mut |op| {
        if let Op::Delete(deletion) = op {
            excess.cut(&mut deletion.prev_kvs);
        }
    });
}

/// Visits each operation's response from last to first, including nested transactions.
fn last_first(responses: &mut [v1::TxnOpResponse], each: &mut impl FnMut(&mut Op)) {
    for op in responses.iter_mut().rev().filter_map(|response| response.op.as_mut()) {
        match op {
            Op::Txn(txn) => last_first(&mut txn.responses, each),
            op => each(op),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::limits::{REPLY_BYTES_MAX, REPLY_ENTRY_BYTES, TXN_NESTED_MAX};

    use super::*;

    fn keys(count: usize, value: usize) -> Vec<v1::KeyValue> {
        vec![v1::KeyValue { key: "key".into(), value: vec![0; value].into(), ..Default::default() }; count]
    }

    fn range(keys: usize, value: usize) -> Op {
        Op::Range(v1::RangeResponse { kvs: self::keys(keys, value), ..Default::default() })
    }

    fn delete(keys: usize, value: usize) -> Op {
        Op::Delete(v1::DeleteResponse { prev_kvs: self::keys(keys, value), ..Default::default() })
    }

    /// Trims a transaction with these responses. Returns each operation's number of keys, and its
    /// `more` flag.
    fn fitted(ops: Vec<Op>) -> Vec<(usize, bool)> {
        let responses = ops.into_iter().map(|op| v1::TxnOpResponse { op: Some(op) }).collect();
        let mut answer = v1::TxnResponse { responses, ..Default::default() };
        fit_txn(&mut answer);
        assert!(answer.encoded_len() <= ANSWER_BYTES_MAX);
        let reported = answer.responses.into_iter().map(|response| match response.op {
            Some(Op::Range(range)) => (range.kvs.len(), range.more),
            Some(Op::Delete(deletion)) => (deletion.prev_kvs.len(), false),
            other => panic!("{other:?}"),
        });
        reported.collect()
    }

    #[test]
    fn a_transaction_is_trimmed_from_its_last_range_backwards() {
        let reported = fitted(vec![range(10, 100 << 10), range(100, 100 << 10), range(10, 0)]);
        assert_eq!(reported, [(10, false), (29, true), (0, true)]);
    }

    #[test]
    fn nested_transactions_are_trimmed_too() {
        let response = |op| v1::TxnOpResponse { op: Some(op) };
        let responses = vec![response(range(10, 100 << 10)), response(range(100, 100 << 10))];
        let inner = v1::TxnResponse { responses, ..Default::default() };
        let responses = vec![response(Op::Txn(inner)), response(range(10, 0))];
        let mut answer = v1::TxnResponse { responses, ..Default::default() };
        fit_txn(&mut answer);
        assert!(answer.encoded_len() <= ANSWER_BYTES_MAX);
        let Some(Op::Txn(inner)) = &answer.responses[0].op else { panic!("{answer:?}") };
        let more = |response: &v1::TxnOpResponse| matches!(&response.op, Some(Op::Range(range)) if range.more);
        assert_eq!(inner.responses.iter().map(more).collect::<Vec<_>>(), [false, true]);
        assert!(more(&answer.responses[1]));
    }

    #[test]
    fn deletions_are_trimmed_only_after_ranges() {
        assert_eq!(fitted(vec![range(3, 0), delete(8, 1 << 20)]), [(0, true), (3, false)]);
    }

    #[test]
    fn a_response_that_fits_is_unchanged() {
        assert_eq!(fitted(vec![range(10_000, 200), delete(1, 1 << 20)]), [(10_000, false), (1, false)]);
    }

    #[test]
    fn the_largest_reply_of_level_6_is_never_trimmed() {
        let widest = v1::KeyValue {
            key: vec![0; 64 << 10].into(),
            value: vec![0; 3 << 20].into(),
            create_revision: u64::MAX,
            mod_revision: u64::MAX,
            version: u64::MAX,
            session_id: u64::MAX,
            modified_wall_ms: u64::MAX,
            claim: true,
        };
        let bytes = widest.key.len() + widest.value.len();
        let mut range = v1::RangeResponse { kvs: vec![widest], ..Default::default() };
        let listed = range.encoded_len();
        assert!(listed - bytes <= REPLY_ENTRY_BYTES);

        (range.count, range.more) = (u64::MAX, true);
        let responses = vec![v1::TxnOpResponse { op: Some(Op::Range(range)) }];
        let op_bytes = v1::TxnResponse { responses, succeeded: true, header: None }.encoded_len() - listed;
        let header_bytes = 64;
        assert!(REPLY_BYTES_MAX + TXN_NESTED_MAX * op_bytes + header_bytes <= ANSWER_BYTES_MAX);
    }

    #[test]
    fn owners_and_waiters_are_trimmed_evenly() {
        let claims = |count| vec![v1::Claim { value: vec![0; 64 << 10].into(), ..Default::default() }; count];
        for (owners, waiters) in [(66, 0), (1, 66), (66, 66), (5, 5)] {
            let (owners, waiters) = (claims(owners), claims(waiters));
            let all = owners.len() + waiters.len();
            let mut answer = v1::LockDescribeResponse { owners, waiters, ..Default::default() };
            fit_queue(&mut answer);
            assert!(answer.encoded_len() <= ANSWER_BYTES_MAX);
            assert_eq!(answer.owners.len() + answer.waiters.len(), all.min(61));
        }
    }
}
