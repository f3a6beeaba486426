//! Converts etcd requests to the state machine's commands and queries.

use bytes::Bytes;
use ringfence_core::{
    Command, Compare, Delete, Op, Put, PutClaim, Relation, Revision, SessionId, Span, Target, Txn,
    levels::LEVEL_ETCD,
    limits::TXN_OPS_MAX,
    query::{Filter, Range, Select, Sort},
};
use tonic::{Code, Status};

use crate::{
    errors::{self, own},
    proto::etcdserverpb::{
        self as pb,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    },
};

/// The `range_end` of an unbounded range. If `key` has this value too, the range covers all keys.
const NO_END: &[u8] = b"\0";

/// Converts etcd's `key` and `range_end` to a span.
///
/// # Errors
/// [`errors::EMPTY_KEY`].
pub fn span(key: Bytes, range_end: Bytes) -> Result<Span, Status> {
    if key.is_empty() {
        return Err(errors::EMPTY_KEY.into());
    }
    Ok(match &*range_end {
        [] => Span::Key(key),
        NO_END if key == NO_END => Span::Prefix(Bytes::new()),
        NO_END => Span::From(key),
        _ => Span::Between { start: key, end: range_end },
    })
}

/// Turns a range that covers exactly the keys with one prefix into `Span::Prefix`, the form that
/// the state and its callers prefer.
pub fn as_prefix(span: Span) -> Span {
    match span {
        Span::Between { start, end } if Span::end_of_prefix(&start).as_ref() == Some(&end) => Span::Prefix(start),
        span => span,
    }
}

/// Converts a lease id; 0 means none.
///
/// # Errors
/// [`errors::LEASE_NOT_FOUND`] for a negative id, since Ringfence has no leases with negative ids.
pub fn lease(id: i64) -> Result<Option<SessionId>, Status> {
    match u64::try_from(id) {
        Ok(0) => Ok(None),
        Ok(id) => Ok(Some(SessionId(id))),
        Err(_) => Err(errors::LEASE_NOT_FOUND.into()),
    }
}

/// Converts a range request. Only the client's own limit truncates the result.
///
/// # Errors
/// [`errors::EMPTY_KEY`], [`errors::INVALID_SORT`].
pub fn range(request: pb::RangeRequest) -> Result<Range, Status> {
    let invalid_sort = |_| errors::INVALID_SORT;
    let order = SortOrder::try_from(request.sort_order).map_err(invalid_sort)?;
    let sort = match SortTarget::try_from(request.sort_target).map_err(invalid_sort)? {
        SortTarget::Key => Sort::Key,
        SortTarget::Version => Sort::Version,
        SortTarget::Create => Sort::CreateRevision,
        SortTarget::Mod => Sort::ModRevision,
        SortTarget::Value => Sort::Value,
    };
    let filter = Filter {
        create_revision: bounds(request.min_create_revision, request.max_create_revision),
        mod_revision: bounds(request.min_mod_revision, request.max_mod_revision),
    };
    Ok(Range {
        limit: usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX),
        keys_only: request.keys_only,
        count_only: request.count_only,
        revision: u64::try_from(request.revision).unwrap_or_default(),
        descending: order == SortOrder::Descend,
        sort,
        filter,
        whole: true,
        ..Range::new(Select::Span(span(request.key, request.range_end)?))
    })
}

/// Converts etcd's revision bounds, in which 0 means unbounded.
fn bounds(min: i64, max: i64) -> (Revision, Revision) {
    let max = if max == 0 { Revision::MAX } else { u64::try_from(max).unwrap_or_default() };
    (u64::try_from(min).unwrap_or_default(), max)
}

/// Converts a put. `compare` holds the comparisons of its transaction, if any.
///
/// # Errors
/// Fails if the key is empty, if the lease id is negative, or if a value or a lease is given
/// although `ignore_value` or `ignore_lease` is set.
pub fn put(request: pb::PutRequest, compare: &[pb::Compare]) -> Result<Put, Status> {
    if request.key.is_empty() {
        return Err(errors::EMPTY_KEY.into());
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(errors::VALUE_PROVIDED.into());
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(errors::LEASE_PROVIDED.into());
    }
    Ok(Put {
        session: lease(request.lease)?,
        prev: request.prev_kv,
        keep_value: request.ignore_value,
        keep_session: request.ignore_lease,
        claim: if takes_lock(&request, compare) { PutClaim::Join } else { PutClaim::Change },
        ..Put::new(request.key, request.value)
    })
}

/// Whether a put follows the pattern by which etcd clients take a lock or campaign: if the key
/// `name/<lease in hex>` is absent, create it, bound to that lease.
fn takes_lock(put: &pb::PutRequest, compare: &[pb::Compare]) -> bool {
    let Some(slash) = put.key.iter().rposition(|&byte| byte == b'/').filter(|_| put.lease > 0) else { return false };
    let is_absent = |compare: &pb::Compare| {
        let exists = matches!(compare.target_union, Some(TargetUnion::CreateRevision(1..)));
        let kind = (compare.target(), compare.result(), exists);
        kind == (CompareTarget::Create, CompareResult::Equal, false)
            && compare.key == put.key
            && compare.range_end.is_empty()
    };
    put.key[slash + 1..] == *format!("{:x}", put.lease).as_bytes()
        && compare.iter().any(is_absent)
        && is_name(put.key.slice(..slash))
}

/// Whether `name` is a valid lock name. Keys under an invalid name stay ordinary keys, and etcd's
/// client-side lock recipe still works on them.
fn is_name(name: Bytes) -> bool {
    Command::ForceRelease { name, token: 1, reason: String::new() }.check(LEVEL_ETCD).is_ok()
}

/// Converts a deletion. Deleting a claim's key releases that claim.
///
/// # Errors
/// [`errors::EMPTY_KEY`].
pub fn delete(request: pb::DeleteRangeRequest) -> Result<Delete, Status> {
    let span = span(request.key, request.range_end)?;
    Ok(Delete { span, prev: request.prev_kv, release_claims: true })
}

/// Converts a transaction.
///
/// # Errors
/// [`errors::TOO_MANY_OPS`], or the error of one of its operations.
pub fn txn(request: pb::TxnRequest) -> Result<Txn, Status> {
    txn_of(request, TXN_OPS_MAX)
}

/// Converts a transaction whose lists may have up to `ops_max` entries each. The limit for a nested
/// transaction is `ops_max` minus the length of the outer transaction's longest list.
fn txn_of(request: pb::TxnRequest, ops_max: usize) -> Result<Txn, Status> {
    let pb::TxnRequest { compare, success, failure } = request;
    let longest = compare.len().max(success.len()).max(failure.len());
    let left = ops_max.checked_sub(longest).ok_or(errors::TOO_MANY_OPS)?;
    let ops = |list: Vec<pb::RequestOp>, compare: &[pb::Compare]| {
        list.into_iter().map(|request| op(request, compare, left)).collect::<Result<Vec<_>, Status>>()
    };
    let (then, otherwise) = (ops(success, &compare)?, ops(failure, &[])?);
    Ok(Txn { compare: compare.into_iter().map(comparison).collect::<Result<_, _>>()?, then, otherwise })
}

fn op(request: pb::RequestOp, compare: &[pb::Compare], ops_max: usize) -> Result<Op, Status> {
    Ok(match request.request {
        Some(Request::RequestRange(request)) => Op::Range(range(request)?),
        Some(Request::RequestPut(request)) => Op::Put(put(request, compare)?),
        Some(Request::RequestDeleteRange(request)) => Op::Delete(delete(request)?),
        Some(Request::RequestTxn(request)) => Op::Txn(txn_of(request, ops_max)?),
        None => return Err(errors::KEY_NOT_FOUND.into()),
    })
}

fn comparison(compare: pb::Compare) -> Result<Compare, Status> {
    let unknown = |_| own(Code::InvalidArgument, "unknown kind of comparison");
    let relation = match CompareResult::try_from(compare.result).map_err(unknown)? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::NotEqual => Relation::NotEqual,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
    };
    // An operand of the wrong type for the target counts as zero or empty.
    let operand = compare.target_union;
    let (relation, target) = match (CompareTarget::try_from(compare.target).map_err(unknown)?, operand) {
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => (relation, Target::Value(value)),
        (CompareTarget::Value, _) => (relation, Target::Value(Bytes::new())),
        (CompareTarget::Version, Some(TargetUnion::Version(number))) => number_of(relation, number, Target::Version),
        (CompareTarget::Version, _) => (relation, Target::Version(0)),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(number))) => {
            number_of(relation, number, Target::CreateRevision)
        }
        (CompareTarget::Create, _) => (relation, Target::CreateRevision(0)),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(number))) => {
            number_of(relation, number, Target::ModRevision)
        }
        (CompareTarget::Mod, _) => (relation, Target::ModRevision(0)),
        (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => number_of(relation, number, Target::Session),
        (CompareTarget::Lease, _) => (relation, Target::Session(0)),
    };
    Ok(Compare { span: span(compare.key, compare.range_end)?, relation, target, value_required: true })
}

/// Converts a numeric comparison. Stored numbers are never negative, so with a negative operand the
/// comparison is always true or always false. Such a comparison is rewritten as a comparison with
/// `u64::MAX`, which no stored number equals.
fn number_of(relation: Relation, operand: i64, target: fn(u64) -> Target) -> (Relation, Target) {
    match u64::try_from(operand) {
        Ok(operand) => (relation, target(operand)),
        Err(_) => {
            let always = matches!(relation, Relation::Greater | Relation::NotEqual);
            (if always { Relation::NotEqual } else { Relation::Equal }, target(u64::MAX))
        }
    }
}

/// Whether neither branch of the transaction writes.
pub fn only_reads(txn: &Txn) -> bool {
    txn.then.iter().chain(&txn.otherwise).all(|op| match op {
        Op::Range(_) => true,
        Op::Txn(inner) => only_reads(inner),
        Op::Put(_) | Op::Delete(_) | Op::End(_) => false,
    })
}

/// Whether the caller asks for a stale read: the transaction has operations, and all of them are
/// serializable reads. One that only compares must be fresh, since owners check locks that way.
pub fn is_serializable(request: &pb::TxnRequest) -> bool {
    let may_be_old =
        |op: &pb::RequestOp| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable);
    let mut ops = request.success.iter().chain(&request.failure).peekable();
    ops.peek().is_some() && ops.all(may_be_old)
}
