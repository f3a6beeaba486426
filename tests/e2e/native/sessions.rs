//! Sessions over raw gRPC, as session.proto specifies them.

use ringfence_harness::{
    TestCluster,
    raw::{bytes, describe, put, refusal},
    wait::{poll, within},
};
use ringfence_proto::v1::*;
use tonic::Code;

#[tokio::test]
async fn renewal_keeps_a_session_alive_and_expiry_deletes_its_keys() {
    let (_cluster, mut node) = TestCluster::single().await;
    let id = node.open(60_000).await.unwrap();
    // The short TTL must still outlast two disk syncs: one to open the session, and one for the
    // first put.
    let short = node.open(3000).await.unwrap();
    for session_id in [short, id] {
        let key = format!("bound/{session_id}");
        node.kv.put(PutRequest { session_id, ..put(&key, "") }).await.unwrap();
    }
    let (sender, receiver) = tokio::sync::mpsc::channel(4);
    let requests = tokio_stream::wrappers::ReceiverStream::new(receiver);
    sender.send(SessionRenewRequest { session_ids: vec![id, 77], request: 9 }).await.unwrap();
    let mut answers = node.session.renew(requests).await.unwrap().into_inner();
    let answer = within("a renewal", answers.message()).await.unwrap().unwrap();
    assert_eq!(answer.request, 9);
    let renewed: Vec<_> = answer.renewals.iter().map(|one| (one.session_id, one.alive, one.ttl_ms)).collect();
    assert_eq!(renewed, [(id, true, 60_000), (77, false, 0)]);

    let once = SessionRenewRequest { session_ids: vec![77, id], request: 10 };
    let answer = node.session.renew_once(once).await.unwrap().into_inner();
    let renewed: Vec<_> = answer.renewals.iter().map(|one| (one.session_id, one.alive, one.ttl_ms)).collect();
    assert_eq!((answer.request, renewed), (10, vec![(77, false, 0), (id, true, 60_000)]));
    let many = SessionRenewRequest { session_ids: vec![id; 1001], request: 11 };
    assert_eq!(refusal(node.session.renew_once(many).await), (Code::InvalidArgument, "LIMIT_EXCEEDED".into()));

    poll("one key to expire", async || node.list("bound/").await.unwrap(), |left| left.count == 1).await;
    assert_eq!(refusal(node.session.describe(describe(short)).await), (Code::NotFound, "SESSION_UNKNOWN".into()));
}

#[tokio::test]
async fn sessions_are_described_listed_and_closed() {
    let (_cluster, mut node) = TestCluster::single().await;
    let id = node.open(60_000).await.unwrap();
    let bound = PutRequest { session_id: id, ..put(&format!("bound/{id}"), "") };
    node.kv.put(bound).await.unwrap();
    let reported = node.session.describe(describe(id)).await.unwrap().into_inner();
    let info = reported.session.unwrap();
    assert_eq!((info.session_id, info.owner.as_str(), info.ttl_ms, info.keys), (id, "a test", 60_000, 1));
    assert_eq!(reported.keys, [bytes(&format!("bound/{id}"))]);
    let list = node.session.list(SessionListRequest::default()).await.unwrap().into_inner();
    assert_eq!(list.sessions.iter().map(|info| info.session_id).collect::<Vec<_>>(), [id]);
    let closed = node.session.close(SessionCloseRequest { session_id: id, outcome: None }).await.unwrap().into_inner();
    assert_eq!(closed.deleted, 1);
    assert_eq!(node.list("bound/").await.unwrap().count, 0);
    let twice = node.session.close(SessionCloseRequest { session_id: id, outcome: None }).await;
    assert_eq!(refusal(twice), (Code::NotFound, "SESSION_UNKNOWN".into()));
}
