//! Runs transactions through etcd's API.

use bytes::Bytes;
use ringfence_core::{
    Compare, Delete, KeyVersion, Op, OpReply, Put, Relation, SessionId, Span, Target, Txn, TxnReply,
    query::{Range, RangeAnswer, Select, Sort},
};
use ringfence_etcd_proto::{
    etcdserverpb::{
        self as pb,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::KeyValue,
};
use tonic::Code;

use super::super::CallResult;
use crate::{history::Ended, workload::worker::Worker};

/// The `range_end` of an unbounded range.
const NO_END: &[u8] = b"\0";

pub(super) async fn ask(worker: &mut Worker, txn: Txn) -> CallResult<TxnReply> {
    let done = worker.new_grpc_caller().ask(asked(txn.clone())).await;
    let done = done.map_err(|status| match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound | Code::OutOfRange => {
            Ended::Refused(status.message().to_owned())
        }
        _ => Ended::Unknown,
    })?;
    let revision = done.header.ok_or(Ended::Unknown)?.revision.unsigned_abs();
    answered(done, revision, &txn).ok_or(Ended::Unknown)
}

fn asked(Txn { compare, then, otherwise }: Txn) -> pb::TxnRequest {
    let ops = |ops: Vec<Op>| ops.into_iter().map(|one| pb::RequestOp { request: Some(op(one)) }).collect();
    pb::TxnRequest {
        compare: compare.into_iter().map(comparison).collect(),
        success: ops(then),
        failure: ops(otherwise),
    }
}

/// Converts a span to etcd's `key` and `range_end`.
fn keys(span: Span) -> (Bytes, Bytes) {
    match span {
        Span::Key(key) => (key, Bytes::new()),
        Span::Prefix(prefix) => {
            let end = Span::end_of_prefix(&prefix);
            (prefix, end.unwrap_or(Bytes::from_static(NO_END)))
        }
        Span::From(first) => (first, Bytes::from_static(NO_END)),
        Span::Between { start, end } => (start, end),
    }
}

fn comparison(Compare { span, relation, target, .. }: Compare) -> pb::Compare {
    let result = match relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Less => CompareResult::Less,
        Relation::Greater => CompareResult::Greater,
    };
    let (target, operand) = match target {
        Target::End(_) | Target::Clock(_) => unreachable!("etcd has no ends"),
        Target::Value(value) => (CompareTarget::Value, Some(TargetUnion::Value(value))),
        Target::CreateRevision(revision) => {
            (CompareTarget::Create, Some(TargetUnion::CreateRevision(revision.cast_signed())))
        }
        Target::ModRevision(revision) => (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision.cast_signed()))),
        Target::Version(version) => (CompareTarget::Version, Some(TargetUnion::Version(version.cast_signed()))),
        Target::Session(session) => (CompareTarget::Lease, Some(TargetUnion::Lease(session.cast_signed()))),
        // etcd has no such comparison, so the transactions generated for etcd's API never reach
        // this case.
        Target::Holds(_) => (CompareTarget::Version, None),
    };
    let (key, range_end) = keys(span);
    pb::Compare { result: result.into(), target: target.into(), key, range_end, target_union: operand }
}

fn op(op: Op) -> Request {
    match op {
        Op::End(_) => unreachable!("etcd has no ends"),
        Op::Txn(txn) => Request::RequestTxn(asked(txn)),
        Op::Range(range) => Request::RequestRange(read(range)),
        Op::Delete(Delete { span, prev, .. }) => {
            let (key, range_end) = keys(span);
            Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: prev })
        }
        Op::Put(Put { key, value, session, prev, keep_value, keep_session, .. }) => {
            Request::RequestPut(pb::PutRequest {
                key,
                value,
                lease: session.map_or(0, |session| session.0.cast_signed()),
                prev_kv: prev,
                ignore_value: keep_value,
                ignore_lease: keep_session,
            })
        }
    }
}

/// Converts a minimum or maximum revision to etcd's type. 0 means no bound.
fn bound(revision: u64) -> i64 {
    i64::try_from(revision).unwrap_or_default()
}

fn read(range: Range) -> pb::RangeRequest {
    let sort = match range.sort {
        Sort::Key => SortTarget::Key,
        Sort::Version => SortTarget::Version,
        Sort::CreateRevision => SortTarget::Create,
        Sort::ModRevision => SortTarget::Mod,
        Sort::Value => SortTarget::Value,
    };
    let order = if range.descending { SortOrder::Descend } else { SortOrder::Ascend };
    let (key, range_end) = match range.select {
        Select::Span(span) => keys(span),
        Select::Children(path) => keys(Span::Prefix(path)),
    };
    pb::RangeRequest {
        key,
        range_end,
        limit: i64::try_from(range.limit).unwrap_or_default(),
        sort_order: order.into(),
        sort_target: sort.into(),
        keys_only: range.keys_only,
        count_only: range.count_only,
        min_mod_revision: bound(range.filter.mod_revision.0),
        max_mod_revision: bound(range.filter.mod_revision.1),
        min_create_revision: bound(range.filter.create_revision.0),
        max_create_revision: bound(range.filter.create_revision.1),
        ..pb::RangeRequest::default()
    }
}

/// Converts etcd's response. That response contains neither a nested transaction's revision nor a
/// put's key.
fn answered(done: pb::TxnResponse, revision: u64, txn: &Txn) -> Option<TxnReply> {
    let all = |kvs: Vec<KeyValue>| kvs.into_iter().map(version).collect();
    let result = |(result, op): (pb::ResponseOp, &Op)| {
        Some(match (result.response?, op) {
            (Response::ResponsePut(done), Op::Put(put)) => {
                OpReply::Put { key: put.key.clone(), prev: done.prev_kv.map(version) }
            }
            (Response::ResponseDeleteRange(done), _) => {
                OpReply::Delete { deleted: done.deleted.unsigned_abs(), prev: all(done.prev_kvs) }
            }
            (Response::ResponseRange(found), _) => {
                let (keys, more, count) = (all(found.kvs), found.more, found.count.unsigned_abs());
                OpReply::Range(RangeAnswer { keys, more, count })
            }
            (Response::ResponseTxn(inner), Op::Txn(txn)) => OpReply::Txn(answered(inner, revision, txn)?),
            _ => return None,
        })
    };
    let ops = if done.succeeded { &txn.then } else { &txn.otherwise };
    let results = done.responses.into_iter().zip(ops).map(result).collect::<Option<_>>()?;
    Some(TxnReply { succeeded: done.succeeded, revision, results })
}

fn version(kv: KeyValue) -> KeyVersion {
    KeyVersion {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision.unsigned_abs(),
        mod_revision: kv.mod_revision.unsigned_abs(),
        version: kv.version.unsigned_abs(),
        session: (kv.lease != 0).then_some(SessionId(kv.lease.unsigned_abs())),
        ..KeyVersion::default()
    }
}
