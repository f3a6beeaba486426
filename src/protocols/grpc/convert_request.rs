//! Converts clients' requests to the core's commands and queries. Responses are converted in
//! [`super::convert`].
//!
//! A request is refused here, before anything is proposed, if it can be found invalid without
//! reading the state. That covers values that the core can't represent, such as a session id of 0,
//! an unknown mode, or a range that is specified in two ways. It also covers all limits, through
//! [`ringfence_core::Command::check`].

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    Claim, Compare, Delete, JobOutcome, Mode, Op, Put, Refusal, Relation, Remark, RequestId, Revision, SessionId, Span,
    Target, Txn, WriteId,
    command::ATTEMPT_DRAWN,
    limits,
    query::{Filter, Range, Select, Sort},
};
use ringfence_proto::v1;
use ringfence_service::{Freshness, Statement, Underway, writes::Identified};
use tonic::{Request, Status};

use super::errors::{invalid, limit_exceeded, refused};

/// The longest wait that a request may ask for: one day. A wait of 0 means no limit.
pub const WAIT_MS_MAX: u64 = limits::TTL_MS_MAX;

/// Converts a read's consistency level. `min_revision` is ignored in a linearizable read.
///
/// # Errors
/// INVALID_ARGUMENT for a number that names no consistency.
pub fn freshness(consistency: i32, min_revision: Revision) -> Result<Freshness, Status> {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Linearizable) => Ok(Freshness::Linearizable),
        Ok(v1::Consistency::Stale) => Ok(Freshness::AtLeast(min_revision)),
        Err(_) => Err(invalid(format!("consistency {consistency} is not known: 0 is linearizable, 1 is stale"))),
    }
}

/// Returns the request's `Underway` marker, if it has one. It tells the transport that a write was
/// started and may have been applied.
pub fn underway<T>(request: &Request<T>) -> Option<Underway> {
    request.extensions().get().cloned()
}

/// Returns the cause for which the caller gave its lock up, if it names one.
pub(crate) fn gave_up<T>(request: &Request<T>) -> Option<Remark> {
    Remark::gave_up(request.metadata().get(ringfence_proto::GAVE_UP)?.as_encoded_bytes())
}

/// Reads what a release or a close tells the lock history.
pub(crate) fn statement<T>(request: &Request<T>, outcome: Option<v1::JobOutcome>) -> Statement {
    use v1::job_outcome::Outcome as Message;
    let outcome = outcome.and_then(|message| message.outcome).map(|outcome| match outcome {
        Message::Succeeded(succeeded) => JobOutcome::Succeeded(succeeded),
        Message::ExitCode(code) => JobOutcome::ExitCode(code),
        Message::Signal(signal) => JobOutcome::Signal(signal),
    });
    let stopped = || Remark::stopped(request.metadata().get(ringfence_proto::STOPPED)?.as_encoded_bytes());
    Statement { remark: gave_up(request).or_else(stopped), outcome }
}

/// Converts a required session id.
///
/// # Errors
/// INVALID_ARGUMENT for 0, and for an id that doesn't fit into 63 bits.
pub fn session_id(id: u64) -> Result<SessionId, Status> {
    session_id_or_none(id)?.ok_or_else(|| invalid("session_id is required"))
}

/// Converts an optional session id; 0 means none.
///
/// # Errors
/// INVALID_ARGUMENT for an id that doesn't fit into 63 bits.
pub fn session_id_or_none(id: u64) -> Result<Option<SessionId>, Status> {
    if id > i64::MAX as u64 {
        return Err(invalid(format!("session_id {id} is invalid: ids are 1 to 2^63 - 1")));
    }
    Ok((id != 0).then_some(SessionId(id)))
}

/// Converts the request id by which retries of a write are recognized, if the client gave one.
///
/// # Errors
/// INVALID_ARGUMENT for a bad session id or a sequence of 0.
pub fn request_id(id: Option<v1::RequestId>) -> Result<Option<RequestId>, Status> {
    let Some(id) = id else { return Ok(None) };
    if id.write_id != 0 {
        return Err(invalid("request_id.write_id is only for a put, a deletion or a transaction, with session_id 0"));
    }
    if id.sequence == 0 {
        return Err(invalid("request_id.sequence must be at least 1"));
    }
    Ok(Some(RequestId { session: session_id(id.session_id)?, sequence: id.sequence }))
}

/// Converts the id of a put, a deletion or a transaction, which needs no session.
///
/// # Errors
/// As [`request_id`].
pub fn identified(id: Option<v1::RequestId>) -> Result<Identified, Status> {
    match id {
        Some(v1::RequestId { session_id: 0, sequence: revision @ 1.., write_id: random @ 1.. }) => {
            Ok(Identified { id: None, write_id: Some(WriteId { revision, random }) })
        }
        Some(v1::RequestId { sequence: 0, .. }) => Err(invalid("request_id.sequence must be at least 1")),
        id => Ok(Identified { id: request_id(id)?, write_id: None }),
    }
}

/// Converts a lock mode and its number of permits.
///
/// # Errors
/// INVALID_ARGUMENT for a number that names no mode, for a semaphore without permits and for
/// permits without a semaphore; LIMIT_EXCEEDED for too many permits.
pub fn mode(mode: i32, permits: u32) -> Result<Mode, Status> {
    let known = v1::LockMode::try_from(mode)
        .map_err(|_| invalid(format!("mode {mode} is not known: 0 is exclusive, 1 is shared, 2 is a semaphore")))?;
    match (known, permits) {
        (v1::LockMode::Exclusive, 0) => Ok(Mode::Exclusive),
        (v1::LockMode::Shared, 0) => Ok(Mode::Shared),
        (v1::LockMode::Semaphore, 0) => Err(invalid("permits must be at least 1 for a semaphore")),
        (v1::LockMode::Semaphore, permits) if permits > limits::PERMITS_MAX => {
            Err(limit_exceeded("number of permits", limits::PERMITS_MAX as usize, permits as usize))
        }
        (v1::LockMode::Semaphore, permits) => Ok(Mode::Semaphore(permits)),
        _ => Err(invalid("permits must be 0 except for a semaphore")),
    }
}

/// Converts a page size; 0 means `most`.
///
/// # Errors
/// LIMIT_EXCEEDED if the size is over `most`.
pub fn page(limit: u32, most: usize) -> Result<usize, Status> {
    match limit as usize {
        0 => Ok(most),
        limit if limit > most => Err(limit_exceeded("limit", most, limit)),
        limit => Ok(limit),
    }
}

/// Converts a wait limit; 0 means no limit.
///
/// # Errors
/// LIMIT_EXCEEDED for a wait longer than [`WAIT_MS_MAX`].
pub fn wait(wait_ms: u64) -> Result<Option<Duration>, Status> {
    match wait_ms {
        0 => Ok(None),
        wait_ms if wait_ms > WAIT_MS_MAX => {
            Err(refused(Refusal::LimitExceeded { what: "wait_ms".to_owned(), limit: WAIT_MS_MAX, actual: wait_ms }))
        }
        wait_ms => Ok(Some(Duration::from_millis(wait_ms))),
    }
}

/// Converts a claim's attempt number. For 0, picks a random number and sets the `ATTEMPT_DRAWN`
/// bit, which means that the number says nothing about the order of the client's attempts.
pub fn attempt(number: u64) -> u64 {
    match number {
        0 => rand::random::<u64>() | ATTEMPT_DRAWN,
        number => number & !ATTEMPT_DRAWN,
    }
}

/// Converts a lock request to a claim, without its wait limit.
///
/// # Errors
/// As [`session_id`] and [`mode`].
pub fn claim(request: v1::LockAcquireRequest, only_if_free: bool) -> Result<Claim, Status> {
    Ok(Claim {
        session: session_id(request.session_id)?,
        mode: mode(request.mode, request.permits)?,
        name: request.name,
        suffix: request.suffix,
        value: request.value,
        attempt: attempt(request.attempt),
        call: 0,
        only_if_free,
    })
}

/// Converts a request for several locks to claims, in the order of the request.
///
/// # Errors
/// As [`session_id`] and [`mode`].
pub fn claim_set(request: v1::LockAcquireAllRequest) -> Result<Vec<Claim>, Status> {
    let (session, attempt) = (session_id(request.session_id)?, attempt(request.attempt));
    let v1::LockAcquireAllRequest { suffix, locks, value, only_if_free, .. } = request;
    let claim = |lock: v1::LockSetMember| {
        let (mode, suffix, value) = (mode(lock.mode, lock.permits)?, suffix.clone(), value.clone());
        Ok(Claim { name: lock.name, session, suffix, mode, value, attempt, call: 0, only_if_free })
    };
    locks.into_iter().map(claim).collect()
}

/// Converts the fields that select keys to a span: one key, a range, a prefix, or all keys from a
/// given key on.
///
/// # Errors
/// INVALID_RANGE if the range is specified in two ways, is empty or inverted, or names no key at
/// all.
pub fn span(key: Bytes, range_end: Bytes, prefix: bool, from_key: bool) -> Result<Span, Status> {
    let bad = |why: &str| Err(refused(Refusal::InvalidRange(why.to_owned())));
    match (prefix, from_key, range_end.is_empty()) {
        (true, true, _) => bad("prefix and from_key exclude each other"),
        (true, false, false) => bad("prefix and range_end exclude each other"),
        (false, true, false) => bad("from_key and range_end exclude each other"),
        (true, false, true) => Ok(Span::Prefix(key)),
        (false, true, true) => Ok(Span::From(key)),
        (false, false, _) if key.is_empty() => bad("key is required, except with prefix and from_key"),
        (false, false, true) => Ok(Span::Key(key)),
        (false, false, false) if range_end <= key => bad("range_end must be above key"),
        (false, false, false) => Ok(Span::Between { start: key, end: range_end }),
    }
}

/// Converts a range request.
///
/// # Errors
/// INVALID_RANGE as [`span`], LIMIT_EXCEEDED for a limit over 10000, INVALID_ARGUMENT for a number
/// that names no order.
pub fn range(request: v1::RangeRequest) -> Result<Range, Status> {
    let sort = sort(request.sort)?;
    let filter = Filter {
        create_revision: (request.min_create_revision, request.max_create_revision.unwrap_or(Revision::MAX)),
        mod_revision: (request.min_mod_revision, request.max_mod_revision.unwrap_or(Revision::MAX)),
    };
    let select = if request.children {
        if request.prefix || request.from_key || !request.range_end.is_empty() {
            return Err(refused(Refusal::InvalidRange("children excludes prefix, from_key and range_end".to_owned())));
        }
        Select::Children(request.key)
    } else {
        Select::Span(span(request.key, request.range_end, request.prefix, request.from_key)?)
    };
    Ok(Range {
        limit: page(request.limit, limits::RANGE_ENTRIES_MAX)?,
        keys_only: request.keys_only,
        count_only: request.count_only,
        revision: request.revision,
        descending: request.descending,
        sort,
        filter,
        ..Range::new(select)
    })
}

fn sort(sort: i32) -> Result<Sort, Status> {
    use v1::range_request::Sort as Wire;
    Ok(match Wire::try_from(sort) {
        Ok(Wire::Key) => Sort::Key,
        Ok(Wire::Version) => Sort::Version,
        Ok(Wire::CreateRevision) => Sort::CreateRevision,
        Ok(Wire::ModRevision) => Sort::ModRevision,
        Ok(Wire::Value) => Sort::Value,
        Err(_) => return Err(invalid(format!("sort {sort} is not known: use 0 to 4, where 0 sorts by key"))),
    })
}

/// Converts a put request.
///
/// # Errors
/// INVALID_ARGUMENT for a bad session id.
pub fn put(request: v1::PutRequest) -> Result<Put, Status> {
    Ok(Put {
        session: session_id_or_none(request.session_id)?,
        sequential: request.sequential,
        prev: request.prev_kv,
        keep_value: request.keep_value,
        keep_session: request.keep_session,
        ..Put::new(request.key, request.value)
    })
}

/// Converts a delete request.
///
/// # Errors
/// INVALID_RANGE in the same cases as [`span`], and also if the prefix or the first key is empty,
/// because an omitted field must never delete everything.
pub fn delete(request: v1::DeleteRequest) -> Result<Delete, Status> {
    if (request.prefix || request.from_key) && request.key.is_empty() {
        let which = if request.prefix { "prefix" } else { "first key" };
        return Err(refused(Refusal::InvalidRange(format!("the {which} of a deletion must not be empty"))));
    }
    let span = span(request.key, request.range_end, request.prefix, request.from_key)?;
    Ok(Delete { prev: request.prev_kv, ..Delete::new(span) })
}

/// Converts a transaction. Its reads are whole, so a limit of 0 means all keys.
///
/// # Errors
/// INVALID_ARGUMENT for an empty operation or comparison, or for an operation with its own request
/// id. Also fails if any comparison or operation fails to convert.
pub fn txn(request: v1::TxnRequest) -> Result<Txn, Status> {
    // Check the lengths before converting anything, so that a long list costs no more.
    for (what, count) in [
        ("number of comparisons", request.compare.len()),
        ("number of operations in then", request.then.len()),
        ("number of operations in else", request.r#else.len()),
    ] {
        if count > limits::TXN_OPS_MAX {
            return Err(limit_exceeded(what, limits::TXN_OPS_MAX, count));
        }
    }
    Ok(Txn {
        compare: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        then: request.then.into_iter().map(op).collect::<Result<_, _>>()?,
        otherwise: request.r#else.into_iter().map(op).collect::<Result<_, _>>()?,
    })
}

fn op(op: v1::TxnOp) -> Result<Op, Status> {
    use v1::txn_op;
    let with_id = || invalid("request_id must not be set inside a transaction: the transaction has one");
    match op.op {
        Some(txn_op::Op::Range(request)) => {
            let has_limit = request.limit > 0;
            let range = range(request)?;
            Ok(Op::Range(Range { limit: if has_limit { range.limit } else { usize::MAX }, whole: true, ..range }))
        }
        Some(txn_op::Op::Put(request)) if request.request_id.is_some() => Err(with_id()),
        Some(txn_op::Op::Put(request)) => put(request).map(Op::Put),
        Some(txn_op::Op::Delete(request)) if request.request_id.is_some() => Err(with_id()),
        Some(txn_op::Op::Delete(request)) => delete(request).map(Op::Delete),
        Some(txn_op::Op::Txn(request)) if request.request_id.is_some() => Err(with_id()),
        // This recursion is bounded by the protobuf decoder's depth limit. The core checks a lower
        // limit later.
        Some(txn_op::Op::Txn(request)) => Ok(Op::Txn(txn(request)?)),
        None => Err(invalid("an operation of the transaction is empty, or of a kind that this server doesn't know")),
    }
}

fn compare(compare: v1::Compare) -> Result<Compare, Status> {
    use v1::compare::{Op, Target as Wire};
    let relation = match Op::try_from(compare.op) {
        Ok(Op::Equal) => Relation::Equal,
        Ok(Op::NotEqual) => Relation::NotEqual,
        Ok(Op::Less) => Relation::Less,
        Ok(Op::Greater) => Relation::Greater,
        Err(_) => return Err(invalid(format!("comparison {} is not known", compare.op))),
    };
    let target = match compare.target {
        Some(Wire::Value(value)) => Target::Value(value),
        Some(Wire::CreateRevision(revision)) => Target::CreateRevision(revision),
        Some(Wire::ModRevision(revision)) => Target::ModRevision(revision),
        Some(Wire::Version(version)) => Target::Version(version),
        Some(Wire::SessionId(session)) => Target::Session(session),
        Some(Wire::Holds(token)) => Target::Holds(token),
        None => {
            return Err(invalid("a comparison has no target, or one that this server doesn't know"));
        }
    };
    let span = match compare.prefix || compare.from_key || !compare.range_end.is_empty() {
        true => span(compare.key, compare.range_end, compare.prefix, compare.from_key)?,
        // Leave the key's validation to the core, because the key may be a lock's name.
        false => Span::Key(compare.key),
    };
    Ok(Compare { span, relation, target, value_required: false })
}
