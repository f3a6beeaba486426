//! Responses to etcd's clients, checked field by field where clients depend on them. The tests use
//! clients generated from the etcd API's proto files.

use ringfence_etcd::proto::{
    etcdserverpb::{
        compare::{CompareResult, CompareTarget, TargetUnion},
        kv_client::KvClient,
        lease_client::LeaseClient,
        maintenance_client::MaintenanceClient,
        range_request::{SortOrder, SortTarget},
        request_op::Request as Op,
        response_op::Response as Done,
        *,
    },
    mvccpb::KeyValue,
};
use ringfence_harness::{TestCluster, raw::bytes};
use tonic::{Code, Response, Status, transport::Channel};

struct Calls {
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    _cluster: TestCluster,
}

impl Calls {
    async fn start() -> Self {
        let (cluster, node) = TestCluster::single().await;
        Self { kv: KvClient::new(node.channel.clone()), lease: LeaseClient::new(node.channel), _cluster: cluster }
    }

    async fn put(&mut self, key: &str, value: &str) -> i64 {
        revision(self.kv.put(put(key, value)).await.unwrap().into_inner().header)
    }

    async fn range(&mut self, range: RangeRequest) -> RangeResponse {
        self.kv.range(range).await.unwrap().into_inner()
    }

    async fn get(&mut self, key: &str) -> Option<KeyValue> {
        self.range(one(key)).await.kvs.pop()
    }

    async fn delete(&mut self, key: &str) -> (i64, i64) {
        let delete = DeleteRangeRequest { key: bytes(key), ..Default::default() };
        let done = self.kv.delete_range(delete).await.unwrap().into_inner();
        (done.deleted, revision(done.header))
    }

    async fn txn(&mut self, compare: Vec<Compare>, then: Vec<Op>) -> Result<TxnResponse, Status> {
        let success = then.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        Ok(self.kv.txn(TxnRequest { compare, success, failure: vec![] }).await?.into_inner())
    }

    async fn grant(&mut self, ttl: i64, id: i64) -> Result<LeaseGrantResponse, Status> {
        self.lease.lease_grant(LeaseGrantRequest { ttl, id }).await.map(Response::into_inner)
    }
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..Default::default() }
}

fn one(key: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), ..Default::default() }
}

fn all(key: &str, end: &str) -> RangeRequest {
    RangeRequest { range_end: bytes(end), ..one(key) }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.unwrap().revision
}

fn keys(answer: &RangeResponse) -> Vec<&str> {
    answer.kvs.iter().map(|kv| std::str::from_utf8(&kv.key).unwrap()).collect()
}

pub fn refused<T: std::fmt::Debug>(answer: Result<T, Status>) -> (Code, String) {
    let status = answer.unwrap_err();
    (status.code(), status.message().strip_prefix("etcdserver: ").unwrap().to_owned())
}

fn compare(key: &str, result: CompareResult, target: CompareTarget, operand: TargetUnion) -> Compare {
    let (result, target) = (result.into(), target.into());
    Compare { result, target, key: bytes(key), target_union: Some(operand), ..Default::default() }
}

#[tokio::test]
async fn keys_have_the_revisions_and_versions_of_etcd() {
    let mut calls = Calls::start().await;
    let first = calls.put("a", "1").await;
    assert_eq!(first, 2, "a new cluster is at revision 1");
    assert_eq!(calls.put("a", "1").await, first + 1, "an equal value makes a revision");
    assert_eq!(calls.delete("a").await, (1, first + 2));
    assert_eq!(calls.delete("a").await, (0, first + 2), "deleting nothing makes none");
    let again = calls.put("a", "2").await;
    let kv = calls.get("a").await.unwrap();
    assert_eq!((kv.version, kv.create_revision, kv.mod_revision, kv.lease), (1, again, again, 0));

    for (key, value) in [("r/3", "x"), ("r/1", "z"), ("r/2", "y")] {
        calls.put(key, value).await;
    }
    assert_eq!(keys(&calls.range(all("r/2", "\0")).await), ["r/2", "r/3"]);
    assert_eq!(calls.range(all("\0", "\0")).await.count, 4);
    assert_eq!(calls.range(all("r/2", "r/1")).await.count, 0, "an inverted range is empty");
    let oldest = RangeRequest {
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..all("r/", "r0")
    };
    let oldest = calls.range(oldest).await;
    assert_eq!((keys(&oldest), oldest.more, oldest.count), (vec!["r/3"], true, 3), "sorted before it is cut");
    let newer = RangeRequest { min_mod_revision: again + 2, ..all("r/", "r0") };
    let newer = calls.range(newer).await;
    assert_eq!((keys(&newer), newer.count), (vec!["r/1", "r/2"], 3), "all are counted");
}

#[tokio::test]
async fn an_empty_cluster_has_a_size() {
    let cluster = TestCluster::start(1).await;
    let mut maintenance = MaintenanceClient::connect(cluster.endpoints().remove(0)).await.unwrap();
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    // etcdctl divides `db_size_in_use` by `db_size`, so neither may be 0.
    assert!(0 < status.db_size_in_use && status.db_size_in_use <= status.db_size, "{status:?}");
}

#[tokio::test]
async fn a_range_is_never_truncated_silently() {
    let mut calls = Calls::start().await;
    let value = "v".repeat(1 << 20);
    for key in ["a", "b", "c", "d", "e"] {
        calls.put(key, &value).await;
    }
    calls.kv = calls.kv.max_decoding_message_size(usize::MAX);
    let whole = calls.range(all("\0", "\0")).await;
    assert_eq!((whole.kvs.len(), whole.more), (5, false));
    let mut parts = calls.kv.range_stream(all("\0", "\0")).await.unwrap().into_inner();
    let (mut got, mut last) = (0, None);
    while let Some(part) = parts.message().await.unwrap() {
        let part = part.range_response.unwrap();
        got += part.kvs.len();
        last = Some((part.header.is_some(), part.count));
    }
    assert_eq!((got, last), (5, Some((true, 5))));
}

#[tokio::test]
async fn a_transaction_is_one_revision() {
    let mut calls = Calls::start().await;
    let before = calls.put("t", "b").await;
    let nested = TxnRequest {
        compare: vec![compare("n", CompareResult::Equal, CompareTarget::Version, TargetUnion::Version(1))],
        ..Default::default()
    };
    let ops = vec![Op::RequestPut(put("n", "1")), Op::RequestRange(one("n")), Op::RequestTxn(nested)];
    let done = calls.txn(vec![], ops).await.unwrap();
    assert_eq!(done.header.unwrap().revision, before + 1);
    let answers: Vec<Done> = done.responses.into_iter().map(|answer| answer.response.unwrap()).collect();
    let [Done::ResponsePut(put_done), Done::ResponseRange(seen), Done::ResponseTxn(inner)] = &answers[..] else {
        panic!("{answers:?}")
    };
    let alone = ResponseHeader { revision: before + 1, ..Default::default() };
    assert_eq!((put_done.header, seen.count), (Some(alone), 1), "reads see the writes before them");
    assert!(!inner.succeeded, "comparisons see the state before any write");

    let delete = || Op::RequestDeleteRange(DeleteRangeRequest { key: bytes("n"), ..Default::default() });
    assert!(calls.txn(vec![], vec![delete(), delete()]).await.unwrap().succeeded);
    let duplicate = (Code::InvalidArgument, "duplicate key given in txn request".to_owned());
    assert_eq!(refused(calls.txn(vec![], vec![delete(), Op::RequestPut(put("n", ""))]).await), duplicate);
    let many = (0..129).map(|number| Op::RequestPut(put(&number.to_string(), ""))).collect();
    assert_eq!(refused(calls.txn(vec![], many).await).1, "too many operations in txn request");

    let operand = || TargetUnion::Value(bytes("x"));
    for (key, holds) in [("t", true), ("absent", false)] {
        let unequal = compare(key, CompareResult::NotEqual, CompareTarget::Value, operand());
        assert_eq!(calls.txn(vec![unequal], vec![]).await.unwrap().succeeded, holds, "{key}");
    }
}

#[tokio::test]
async fn refusals_have_the_codes_and_texts_of_etcd() {
    let mut calls = Calls::start().await;
    let newest = calls.put("a", "1").await;
    let given = PutRequest { ignore_value: true, ..put("a", "2") };
    let leased = PutRequest { ignore_lease: true, lease: 5, ..put("a", "") };
    let absent = PutRequest { ignore_value: true, ..put("absent", "") };
    let unleased = PutRequest { lease: 77, ..put("a", "") };
    for (put, code, text) in [
        (put("", "1"), Code::InvalidArgument, "key is not provided"),
        (given, Code::InvalidArgument, "value is provided"),
        (leased, Code::InvalidArgument, "lease is provided"),
        (absent, Code::InvalidArgument, "key not found"),
        (unleased, Code::NotFound, "requested lease not found"),
        (put("a", &"v".repeat((3 << 19) + 1)), Code::InvalidArgument, "request is too large"),
    ] {
        assert_eq!(refused(calls.kv.put(put).await), (code, text.to_owned()));
    }
    let compact = |revision| CompactionRequest { revision, physical: true };
    calls.kv.compact(compact(newest)).await.unwrap();
    let compacted = (Code::OutOfRange, "mvcc: required revision has been compacted".to_owned());
    assert_eq!(refused(calls.kv.compact(compact(newest)).await), compacted);
    let at = |revision| RangeRequest { revision, ..one("a") };
    assert_eq!(calls.range(at(newest)).await.count, 1, "at the compacted revision itself there is all");
    assert_eq!(refused(calls.kv.range(at(newest - 1)).await), compacted);
    let future = (Code::OutOfRange, "mvcc: required revision is a future revision".to_owned());
    assert_eq!(refused(calls.kv.range(at(newest + 1)).await), future);
}

#[tokio::test]
async fn leases_behave_as_in_etcd() {
    let mut calls = Calls::start().await;
    assert_eq!(calls.grant(0, 0).await.unwrap().ttl, 2, "the shortest");
    assert_eq!(refused(calls.grant(9_000_000_001, 0).await), (Code::OutOfRange, "too large lease TTL".to_owned()));
    assert_eq!(calls.grant(60, 7).await.unwrap().id, 7);
    assert_eq!(refused(calls.grant(60, 7).await), (Code::FailedPrecondition, "lease already exists".to_owned()));
    for key in ["l/1", "l/2"] {
        calls.kv.put(PutRequest { lease: 7, ..put(key, "") }).await.unwrap();
    }
    let kept = calls.lease.lease_keep_alive(tokio_stream::iter([7, 99].map(|id| LeaseKeepAliveRequest { id })));
    let mut kept = kept.await.unwrap().into_inner();
    for expected in [(7, 60), (99, 0)] {
        let answer = kept.message().await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), expected);
    }
    assert_eq!(kept.message().await.unwrap(), None);
    let about = |id| LeaseTimeToLiveRequest { id, keys: true };
    let known = calls.lease.lease_time_to_live(about(7)).await.unwrap().into_inner();
    assert_eq!((known.granted_ttl, known.keys), (60, vec![bytes("l/1"), bytes("l/2")]));
    assert_eq!(calls.lease.lease_time_to_live(about(99)).await.unwrap().into_inner().ttl, -1);
    let before = revision(calls.range(one("l/1")).await.header);
    calls.lease.lease_revoke(LeaseRevokeRequest { id: 7 }).await.unwrap();
    let after = calls.range(all("l/", "l0")).await;
    assert_eq!((after.count, revision(after.header)), (0, before + 1), "all keys go in one revision");
    let again = calls.lease.lease_revoke(LeaseRevokeRequest { id: 7 }).await;
    assert_eq!(refused(again), (Code::NotFound, "requested lease not found".to_owned()));
}

#[tokio::test]
async fn a_numbered_write_is_done_once() {
    let mut calls = Calls::start().await;
    calls.grant(60, 7).await.unwrap();
    let numbered = |metadata: &[(&'static str, &'static str)]| {
        let mut request = tonic::Request::new(put("a", "1"));
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    };
    let once = [("ringfence-lease", "7"), ("ringfence-sequence", "1")];
    let first = calls.kv.put(numbered(&once)).await.unwrap().into_inner();
    calls.put("other", "").await;
    let again = calls.kv.put(numbered(&once)).await.unwrap().into_inner();
    assert_eq!(revision(first.header), revision(again.header), "the first one's answer");
    assert_eq!(calls.get("a").await.unwrap().version, 1);
    calls.kv.put(numbered(&[once[0], ("ringfence-sequence", "2")])).await.unwrap();
    assert_eq!(calls.get("a").await.unwrap().version, 2);
    for wrong in [&once[1..], &[once[0], ("ringfence-sequence", "0")], &[("ringfence-lease", "x"), once[1]]] {
        assert_eq!(refused(calls.kv.put(numbered(wrong)).await).0, Code::InvalidArgument, "{wrong:?}");
    }
    assert_eq!(calls.get("a").await.unwrap().version, 2);
}

#[tokio::test]
async fn a_range_in_a_transaction_names_the_revision_that_it_shows() {
    let mut calls = Calls::start().await;
    let before = calls.put("a", "1").await;
    let success = vec![RequestOp { request: Some(Op::RequestPut(put("a", "2"))) }];
    let nested = Op::RequestTxn(TxnRequest { success, ..Default::default() });
    let done = calls.txn(vec![], vec![Op::RequestRange(one("a")), nested, Op::RequestRange(one("a"))]).await.unwrap();
    let shown = done.responses.into_iter().filter_map(|op| match op.response {
        Some(Done::ResponseRange(range)) => Some(revision(range.header)),
        _ => None,
    });
    assert_eq!(shown.collect::<Vec<_>>(), [before, before + 1]);
}

#[tokio::test]
async fn an_alarm_that_would_stop_no_write_is_refused() {
    let (_cluster, node) = TestCluster::single().await;
    let mut maintenance = MaintenanceClient::new(node.channel);
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt].map(i32::from) {
        let request = |action: alarm_request::AlarmAction| AlarmRequest { action: action.into(), member_id: 0, alarm };
        let activated = maintenance.alarm(request(alarm_request::AlarmAction::Activate)).await;
        assert_eq!(refused(activated).0, Code::Unimplemented);
        for action in [alarm_request::AlarmAction::Get, alarm_request::AlarmAction::Deactivate] {
            assert_eq!(maintenance.alarm(request(action)).await.unwrap().into_inner().alarms, []);
        }
    }
}
