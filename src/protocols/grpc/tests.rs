//! Tests request validation, and the details of error statuses.

use bytes::Bytes;
use ringfence_core::{
    Command, Mode, Op, Refusal, Relation, SessionId, Span, Target, Txn,
    levels::LEVEL_NEWEST,
    limits,
    query::{Select, Sort},
};
use ringfence_proto::{ERROR_DOMAIN, v1};
use ringfence_service::{Freshness, member::check, proposer::WriteError, reader::ReadError};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{convert_request as request, errors};

#[track_caller]
fn reason(status: &Status) -> (Code, String) {
    let info = status.get_details_error_info().expect("a reason");
    assert_eq!(info.domain, ERROR_DOMAIN);
    (status.code(), info.reason)
}

#[track_caller]
fn invalid<T: std::fmt::Debug>(result: Result<T, Status>, wanted: &str) {
    assert_eq!(reason(&result.unwrap_err()), (Code::InvalidArgument, wanted.to_owned()));
}

fn metadata(status: &Status, key: &str) -> String {
    status.get_details_error_info().unwrap().metadata.get(key).cloned().unwrap_or_default()
}

#[test]
fn a_refusal_keeps_its_reason_and_its_numbers() {
    let status = errors::refused(Refusal::LimitExceeded { what: "value bytes".to_owned(), limit: 5, actual: 6 });
    assert_eq!(reason(&status), (Code::InvalidArgument, "LIMIT_EXCEEDED".to_owned()));
    assert_eq!((metadata(&status, "limit"), metadata(&status, "actual")), ("5".to_owned(), "6".to_owned()));
    assert_eq!(status.message(), "value bytes is 6, and 5 is the limit");

    let status = errors::refused(Refusal::RevisionCompacted { requested: 3, compacted: 7 });
    assert_eq!(reason(&status), (Code::OutOfRange, "REVISION_COMPACTED".to_owned()));
    assert_eq!(metadata(&status, "compacted"), "7");

    let status = errors::refused(Refusal::ReplyNotKept { revision: 6, succeeded: true });
    assert_eq!(reason(&status), (Code::FailedPrecondition, "REPLY_NOT_KEPT".to_owned()));
    assert_eq!((metadata(&status, "revision"), metadata(&status, "succeeded")), ("6".to_owned(), "true".to_owned()));

    let status = errors::refused(Refusal::LockHeld { owner: SessionId(8), token: 9 });
    assert_eq!(reason(&status), (Code::FailedPrecondition, "LOCK_HELD".to_owned()));
    assert_eq!(metadata(&status, "token"), "9");
}

#[test]
fn a_status_fits_within_the_header_limit_of_clients() {
    let key = "ü".repeat(limits::KEY_BYTES_MAX / 2);
    let status = errors::refused(Refusal::DuplicateKey(key));
    let headers = status.into_http::<()>().into_parts().0.headers;
    let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
    assert!(bytes < 8 << 10, "{bytes}");
}

#[test]
fn a_call_about_an_unknown_session_gets_not_found() {
    let unknown = Refusal::SessionUnknown(SessionId(1));
    assert_eq!(reason(&errors::refused(unknown.clone())), (Code::FailedPrecondition, "SESSION_UNKNOWN".to_owned()));
    assert_eq!(reason(&errors::refused_subject(unknown)), (Code::NotFound, "SESSION_UNKNOWN".to_owned()));
}

#[test]
fn errors_say_whether_anything_was_applied() {
    let reasons = [
        (errors::write_error(WriteError::NoLeader), Code::Unavailable, "NO_LEADER"),
        (errors::write_error(WriteError::Unknown), Code::Unknown, "OUTCOME_UNKNOWN"),
        (errors::write_error(WriteError::Overloaded { retry_after_ms: 70 }), Code::ResourceExhausted, "OVERLOADED"),
        (errors::write_error(WriteError::Stopping), Code::Unavailable, "STOPPING"),
        (errors::read_error(ReadError::NoLeader), Code::Unavailable, "NO_LEADER"),
        (errors::read_error(ReadError::Behind { wanted: 2, applied: 1 }), Code::Unavailable, "READ_TIMEOUT"),
        (errors::read_error(ReadError::Stopping), Code::Unavailable, "STOPPING"),
        (
            errors::write_error(WriteError::StateFull { limit: 9, actual: 8, largest: None }),
            Code::ResourceExhausted,
            "STATE_FULL",
        ),
        (errors::request_too_large(5), Code::ResourceExhausted, "REQUEST_TOO_LARGE"),
    ];
    for (status, code, wanted) in reasons {
        assert_eq!(reason(&status), (code, wanted.to_owned()));
    }
    assert_eq!(metadata(&errors::write_error(WriteError::Overloaded { retry_after_ms: 70 }), "retry_after_ms"), "70");
}

#[test]
fn statuses_set_the_retry_delay_or_forbid_retries() {
    let pushback = |status: &Status| status.metadata().get("grpc-retry-pushback-ms").cloned();
    let overloaded = errors::write_error(WriteError::Overloaded { retry_after_ms: 70 });
    let retry = overloaded.get_details_retry_info().unwrap();
    assert_eq!(retry.retry_delay, Some(std::time::Duration::from_millis(70)));
    assert_eq!(pushback(&overloaded).unwrap(), "70");
    for status in [
        errors::write_error(WriteError::Unknown),
        errors::deadline_exceeded(),
        errors::request_too_large(5),
        errors::write_error(WriteError::StateFull { limit: 9, actual: 8, largest: None }),
    ] {
        assert_eq!(pushback(&status).unwrap(), "-1", "{status:?}");
    }
    assert!(pushback(&errors::write_error(WriteError::Stopping)).is_none(), "another member may be asked at once");
}

#[test]
fn session_ids_and_sequence_numbers_are_validated() {
    assert_eq!(request::session_id(7).unwrap(), SessionId(7));
    invalid(request::session_id(0), "INVALID_ARGUMENT");
    invalid(request::session_id(1 << 63), "INVALID_ARGUMENT");
    assert_eq!(request::session_id_or_none(0).unwrap(), None);
    invalid(request::session_id_or_none(u64::MAX), "INVALID_ARGUMENT");
    assert!(request::request_id(None).unwrap().is_none());
    let id = |session_id, sequence| request::request_id(Some(v1::RequestId { session_id, sequence, write_id: 0 }));
    assert_eq!(id(1, 2).unwrap().unwrap().sequence, 2);
    invalid(id(1, 0), "INVALID_ARGUMENT");
    invalid(id(0, 1), "INVALID_ARGUMENT");
}

#[test]
fn permits_are_only_for_semaphores() {
    let mode = |mode: v1::LockMode, permits| request::mode(mode.into(), permits);
    assert_eq!(mode(v1::LockMode::Exclusive, 0).unwrap(), Mode::Exclusive);
    assert_eq!(mode(v1::LockMode::Semaphore, 3).unwrap(), Mode::Semaphore(3));
    invalid(mode(v1::LockMode::Semaphore, 0), "INVALID_ARGUMENT");
    invalid(mode(v1::LockMode::Semaphore, limits::PERMITS_MAX + 1), "LIMIT_EXCEEDED");
    invalid(mode(v1::LockMode::Shared, 1), "INVALID_ARGUMENT");
    invalid(request::mode(9, 0), "INVALID_ARGUMENT");
}

#[test]
fn page_sizes_waits_and_consistency_are_converted() {
    assert_eq!(request::page(0, 10).unwrap(), 10);
    assert_eq!(request::page(10, 10).unwrap(), 10);
    invalid(request::page(11, 10), "LIMIT_EXCEEDED");
    assert!(request::wait(0).unwrap().is_none());
    invalid(request::wait(86_400_001), "LIMIT_EXCEEDED");
    assert_eq!(request::freshness(0, 5).unwrap(), Freshness::Linearizable);
    assert_eq!(request::freshness(1, 5).unwrap(), Freshness::AtLeast(5));
    invalid(request::freshness(2, 0), "INVALID_ARGUMENT");
}

#[test]
fn conflicting_key_selectors_are_refused() {
    let span = |key: &'static str, end: &'static str, prefix| request::span(key.into(), end.into(), prefix, false);
    assert_eq!(span("a", "", false).unwrap(), Span::Key("a".into()));
    assert_eq!(span("", "", true).unwrap(), Span::Prefix(Bytes::new()));
    assert_eq!(span("a", "b", false).unwrap(), Span::Between { start: "a".into(), end: "b".into() });
    for (key, end, prefix) in
        [("", "", false), ("", "b", false), ("b", "a", false), ("a", "a", false), ("a", "b", true)]
    {
        invalid(span(key, end, prefix), "INVALID_RANGE");
    }
    invalid(request::delete(v1::DeleteRequest { prefix: true, ..Default::default() }), "INVALID_RANGE");
    let children = v1::RangeRequest { key: "a".into(), children: true, ..Default::default() };
    assert_eq!(request::range(children.clone()).unwrap().select, Select::Children("a".into()));
    invalid(request::range(v1::RangeRequest { prefix: true, ..children }), "INVALID_RANGE");
}

#[test]
fn a_transaction_is_converted_whole() {
    let compare = v1::Compare {
        op: v1::compare::Op::Less.into(),
        key: "k".into(),
        target: Some(v1::compare::Target::Version(3)),
        ..Default::default()
    };
    let put = v1::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    let op = |put| v1::TxnOp { op: Some(v1::txn_op::Op::Put(put)) };
    let txn = v1::TxnRequest { compare: vec![compare.clone()], then: vec![op(put.clone())], ..Default::default() };
    let converted = request::txn(txn.clone()).unwrap();
    assert_eq!((converted.compare[0].relation, &converted.compare[0].target), (Relation::Less, &Target::Version(3)));
    assert!(matches!(&converted.then[0], Op::Put(put) if put.value == "v"));

    let many = vec![compare.clone(); limits::TXN_OPS_MAX + 1];
    invalid(request::txn(v1::TxnRequest { compare: many, ..txn.clone() }), "LIMIT_EXCEEDED");
    let nothing = v1::Compare { target: None, ..compare };
    invalid(request::txn(v1::TxnRequest { compare: vec![nothing], ..txn.clone() }), "INVALID_ARGUMENT");
    invalid(request::txn(v1::TxnRequest { then: vec![v1::TxnOp { op: None }], ..txn.clone() }), "INVALID_ARGUMENT");
    let numbered =
        v1::PutRequest { request_id: Some(v1::RequestId { session_id: 1, sequence: 1, write_id: 0 }), ..put };
    invalid(request::txn(v1::TxnRequest { r#else: vec![op(numbered)], ..txn }), "INVALID_ARGUMENT");
}

#[test]
fn sorted_and_filtered_ranges_are_converted() {
    let sorted = v1::RangeRequest {
        key: "a".into(),
        from_key: true,
        sort: v1::range_request::Sort::ModRevision.into(),
        min_create_revision: 3,
        max_mod_revision: Some(9),
        ..Default::default()
    };
    let range = request::range(sorted.clone()).unwrap();
    assert_eq!((&range.select, range.sort), (&Select::Span(Span::From("a".into())), Sort::ModRevision));
    assert_eq!((range.filter.create_revision, range.filter.mod_revision), ((3, u64::MAX), (0, 9)));
    invalid(request::range(v1::RangeRequest { sort: 9, ..sorted.clone() }), "INVALID_ARGUMENT");
    for request in [
        v1::RangeRequest { prefix: true, ..sorted.clone() },
        v1::RangeRequest { children: true, ..sorted.clone() },
        v1::RangeRequest { range_end: "b".into(), ..sorted },
    ] {
        invalid(request::range(request), "INVALID_RANGE");
    }
    let everything = v1::DeleteRequest { from_key: true, ..Default::default() };
    invalid(request::delete(everything), "INVALID_RANGE");
}

#[test]
fn nested_transactions_are_converted() {
    let op = |txn| v1::TxnOp { op: Some(v1::txn_op::Op::Txn(txn)) };
    let compare = v1::Compare {
        key: "jobs/".into(),
        prefix: true,
        target: Some(v1::compare::Target::Version(0)),
        ..Default::default()
    };
    let inner = v1::TxnRequest { compare: vec![compare], ..Default::default() };
    let outer = v1::TxnRequest { then: vec![op(inner.clone())], ..Default::default() };
    let converted = request::txn(outer.clone()).unwrap();
    let Op::Txn(converted) = &converted.then[0] else { panic!("{converted:?}") };
    assert_eq!(converted.compare[0].span, Span::Prefix("jobs/".into()));
    let id = Some(v1::RequestId { session_id: 1, sequence: 1, write_id: 0 });
    let numbered = v1::TxnRequest { then: vec![op(v1::TxnRequest { request_id: id, ..inner })], ..Default::default() };
    invalid(request::txn(numbered), "INVALID_ARGUMENT");

    let deep =
        (0..limits::TXN_DEPTH_MAX).fold(outer, |txn, _| v1::TxnRequest { then: vec![op(txn)], ..Default::default() });
    let deep = Command::Txn(request::txn(deep).unwrap()).into();
    invalid(check(&deep, LEVEL_NEWEST).map_err(errors::refused), "LIMIT_EXCEEDED");
}

#[test]
fn limits_are_checked_before_anything_is_proposed() {
    for level in 0..=LEVEL_NEWEST {
        let put = |key: Vec<u8>, value: Vec<u8>| {
            let put = v1::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
            let txn = Txn { then: vec![ringfence_core::Op::Put(request::put(put)?)], ..Txn::default() };
            check(&Command::Txn(txn).into(), level).map_err(errors::refused)
        };
        let value_bytes_max = limits::at(level).value_bytes_max;
        assert!(put(vec![b'k'; limits::KEY_BYTES_MAX], vec![0; value_bytes_max]).is_ok());
        invalid(put(vec![b'k'; limits::KEY_BYTES_MAX + 1], Vec::new()), "LIMIT_EXCEEDED");
        invalid(put(vec![b'k'], vec![0; value_bytes_max + 1]), "LIMIT_EXCEEDED");
        invalid(put(Vec::new(), Vec::new()), "INVALID_KEY");
    }
}
