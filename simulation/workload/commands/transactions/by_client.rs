//! Runs transactions through our own client, over both of its transports: links and gRPC.

use ringfence_client::{
    Compare, DeleteOptions, GetOptions, KeyValue, Kv, Op, OpResult, PutOptions, RangeResult, SortBy, Txn, TxnResult,
};
use ringfence_core::{
    self as core, KeyVersion, OpReply, Relation, SessionId, Span, Target, TxnReply,
    query::{Range, RangeAnswer, Select, Sort},
};

use super::super::CallResult;
use crate::{
    history::Ended,
    workload::{ended, worker::Worker},
};

/// Reads a range, and returns the reply that a transaction with only this read would get.
pub(super) async fn read(worker: &mut Worker, range: Range) -> CallResult<TxnReply> {
    let found = worker.client().kv().get_with(options(range)).await;
    let found = found.map_err(|error| ended::read(&error))?;
    let revision = found.revision;
    Ok(TxnReply { succeeded: true, revision, results: vec![OpReply::Range(page(found))] })
}

pub(super) async fn ask(kv: &Kv, txn: core::Txn) -> CallResult<TxnReply> {
    let done = kv.txn(asked(txn)).await;
    done.map_err(|error| ended::write(&error)).and_then(|done| answered(done).ok_or(Ended::Unknown))
}

fn asked(core::Txn { compare, then, otherwise }: core::Txn) -> Txn {
    let txn = compare.into_iter().map(comparison).fold(Txn::new(), Txn::when);
    let txn = then.into_iter().map(op).fold(txn, Txn::then);
    otherwise.into_iter().map(op).fold(txn, Txn::otherwise)
}

fn comparison(core::Compare { span, relation, target, .. }: core::Compare) -> Compare {
    let (Span::Key(first) | Span::Prefix(first) | Span::From(first) | Span::Between { start: first, .. }) = &span;
    let (what, number) = match target {
        Target::End(_) | Target::Clock(_) => unreachable!("the public API has no ends"),
        Target::Value(value) => {
            let compare = Compare::value(first);
            let compare = match relation {
                Relation::Equal => compare.equals(value),
                Relation::NotEqual => compare.differs(value),
                Relation::Less => compare.less_than(value),
                Relation::Greater => compare.greater_than(value),
            };
            return each(compare, &span);
        }
        Target::Holds(token) => return Compare::holds(first, token),
        Target::CreateRevision(revision) => (Compare::create_revision(first), revision),
        Target::ModRevision(revision) => (Compare::mod_revision(first), revision),
        Target::Version(version) => (Compare::version(first), version),
        Target::Session(session) => (Compare::session(first), session),
    };
    let compare = match relation {
        Relation::Equal => what.equals(number),
        Relation::NotEqual => what.differs(number),
        Relation::Less => what.less_than(number),
        Relation::Greater => what.greater_than(number),
    };
    each(compare, &span)
}

fn each(compare: Compare, span: &Span) -> Compare {
    match span {
        Span::Key(_) => compare,
        Span::Prefix(_) => compare.each_with_prefix(),
        Span::From(_) => compare.each_from(),
        Span::Between { end, .. } => compare.each_below(end),
    }
}

fn op(op: core::Op) -> Op {
    match op {
        core::Op::End(_) => unreachable!("the public API has no ends"),
        core::Op::Txn(txn) => Op::txn(asked(txn)),
        core::Op::Range(range) => Op::get_with(options(range)),
        core::Op::Delete(core::Delete { span, prev, .. }) => {
            let options = match span {
                Span::Key(key) => DeleteOptions::key(key),
                Span::Prefix(prefix) => DeleteOptions::prefix(prefix),
                Span::From(first) => DeleteOptions::from_key(first),
                Span::Between { start, end } => DeleteOptions::range(start, end),
            };
            Op::delete_with(if prev { options.prev() } else { options })
        }
        core::Op::Put(put) => {
            let options = put.session.map(|session| PutOptions::new().bind_id(session.0)).unwrap_or_default();
            let with =
                |options, wanted, option: fn(PutOptions) -> PutOptions| if wanted { option(options) } else { options };
            let options = with(options, put.prev, PutOptions::prev);
            let options = with(options, put.sequential, PutOptions::sequential);
            let options = with(options, put.keep_value, PutOptions::keep_value);
            Op::put_with(put.key, put.value, with(options, put.keep_session, PutOptions::keep_session))
        }
    }
}

fn options(range: Range) -> GetOptions {
    let options = match range.select {
        Select::Span(Span::Key(key)) => GetOptions::key(key),
        Select::Span(Span::Prefix(prefix)) => GetOptions::prefix(prefix),
        Select::Span(Span::From(first)) => GetOptions::from_key(first),
        Select::Span(Span::Between { start, end }) => GetOptions::range(start, end),
        Select::Children(path) => GetOptions::children(path),
    };
    let with = |options, wanted, option: fn(GetOptions) -> GetOptions| if wanted { option(options) } else { options };
    let options = with(options, range.keys_only, GetOptions::keys_only);
    let options = with(options, range.count_only, GetOptions::count_only);
    let options = with(options, range.descending, GetOptions::descending);
    let sort = match range.sort {
        Sort::Key => SortBy::Key,
        Sort::Version => SortBy::Version,
        Sort::CreateRevision => SortBy::CreateRevision,
        Sort::ModRevision => SortBy::ModRevision,
        Sort::Value => SortBy::Value,
    };
    let options = options.sort_by(sort).limit(u32::try_from(range.limit).unwrap_or_default());
    let ((created, create_end), (modified, mod_end)) = (range.filter.create_revision, range.filter.mod_revision);
    let options =
        if create_end == u64::MAX { options.created_in(created..) } else { options.created_in(created..=create_end) };
    if mod_end == u64::MAX { options.modified_in(modified..) } else { options.modified_in(modified..=mod_end) }
}

fn answered(TxnResult { succeeded, revision, results, .. }: TxnResult) -> Option<TxnReply> {
    let result = |result| {
        Some(match result {
            OpResult::Put(put) => OpReply::Put { key: put.key, prev: put.prev.map(version) },
            OpResult::Delete(done) => {
                OpReply::Delete { deleted: done.deleted, prev: done.prev.into_iter().map(version).collect() }
            }
            OpResult::Range(found) => OpReply::Range(page(found)),
            OpResult::Txn(inner) => OpReply::Txn(answered(inner)?),
            _ => return None,
        })
    };
    Some(TxnReply { succeeded, revision, results: results.into_iter().map(result).collect::<Option<_>>()? })
}

fn page(RangeResult { kvs, more, count, .. }: RangeResult) -> RangeAnswer {
    RangeAnswer { keys: kvs.into_iter().map(version).collect(), more, count }
}

fn version(kv: KeyValue) -> KeyVersion {
    KeyVersion {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        session: kv.session.map(SessionId),
        wall_ms: kv.modified_wall_ms,
        claim: kv.claim,
        deleted: false,
    }
}
