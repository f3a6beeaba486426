//! Listing keys through etcd's API: many large lists at once, lists that arrive in parts, and the
//! order of the keys.

use bytes::Bytes;
use futures::future::join_all;
use ringfence_etcd::proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
    kv_client::KvClient,
    range_request::{SortOrder, SortTarget},
    request_op::Request as Op,
    response_op::Response as Done,
};
use ringfence_harness::{TestCluster, wait::within};
use tonic::transport::Channel;

/// The number of keys, and the size of each value. All the values together fill half of a member's
/// memory budget for responses to native clients.
const KEYS: usize = 32;
const VALUE_BYTES: usize = 1 << 20;

fn client(cluster: &TestCluster) -> KvClient<Channel> {
    KvClient::new(cluster.raw(1).channel).max_decoding_message_size(usize::MAX)
}

fn all() -> RangeRequest {
    RangeRequest { key: Bytes::from_static(b"\0"), range_end: Bytes::from_static(b"\0"), ..Default::default() }
}

async fn put(client: &mut KvClient<Channel>, key: &str, value: Vec<u8>) {
    let put = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    client.put(put).await.unwrap();
}

async fn fill(cluster: &TestCluster) {
    for key in 0..KEYS {
        put(&mut client(cluster), &format!("k/{key:02}"), vec![b'v'; VALUE_BYTES]).await;
    }
}

#[tokio::test]
async fn all_concurrent_lists_are_answered() {
    let cluster = TestCluster::start(1).await;
    fill(&cluster).await;
    let lists =
        join_all((0..6).map(async |_| client(&cluster).range(all()).await.map(|answer| answer.into_inner().kvs.len())));
    for keys in within("all lists", lists).await {
        assert_eq!(keys.unwrap(), KEYS);
    }
    let mut node = cluster.raw(1);
    node.put("k", "v").await.unwrap();
    let pages = join_all((0..3 * KEYS).map(|_| {
        let mut node = node.clone();
        async move { node.list("k/").await }
    }));
    for page in within("all pages", pages).await {
        let page = page.unwrap();
        assert!(page.more && !page.kvs.is_empty());
    }
}

#[tokio::test]
async fn a_list_in_parts_shows_one_revision() {
    let cluster = TestCluster::start(1).await;
    fill(&cluster).await;
    let mut client = client(&cluster);
    let mut parts = client.range_stream(all()).await.unwrap().into_inner();
    let first = parts.message().await.unwrap().unwrap().range_response.unwrap();
    assert!(first.header.is_none() && first.kvs.len() < KEYS, "the last part has the header");
    let delete = DeleteRangeRequest { key: all().key, range_end: all().range_end, ..Default::default() };
    let deleted = client.delete_range(delete).await.unwrap().into_inner();
    put(&mut client, "k/new", Vec::new()).await;
    let (mut keys, mut end) = (first.kvs, None);
    while let Some(part) = within("a part", parts.message()).await.unwrap() {
        let RangeResponse { header, kvs, more, count } = part.range_response.unwrap();
        keys.extend(kvs);
        end = header.map(|header| (header.revision, more, count));
    }
    assert_eq!(end, Some((deleted.header.unwrap().revision - 1, false, KEYS as i64)));
    let expected = (0..KEYS).map(|key| format!("k/{key:02}"));
    assert!(keys.iter().map(|kv| &kv.key[..]).eq(expected.collect::<Vec<_>>().iter().map(String::as_bytes)));
}

#[tokio::test]
async fn ties_in_a_sorted_range_are_in_key_order() {
    let cluster = TestCluster::start(1).await;
    let mut client = client(&cluster);
    for (key, value) in [("a", "1"), ("b", "1"), ("c", "2"), ("d", "1")] {
        put(&mut client, key, value.into()).await;
    }
    let keys = |answer: RangeResponse| {
        answer.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect::<String>()
    };
    for (target, order, limit, expected) in [
        (SortTarget::Value, SortOrder::Descend, 0, "cabd"),
        (SortTarget::Value, SortOrder::Ascend, 0, "abdc"),
        (SortTarget::Version, SortOrder::Descend, 0, "abcd"),
        (SortTarget::Version, SortOrder::Descend, 1, "a"),
        (SortTarget::Mod, SortOrder::Descend, 0, "dcba"),
        (SortTarget::Key, SortOrder::Descend, 0, "dcba"),
    ] {
        let range = RangeRequest { sort_target: target.into(), sort_order: order.into(), limit, ..all() };
        let alone = client.range(range.clone()).await.unwrap().into_inner();
        assert_eq!(keys(alone), expected, "{target:?}, {order:?}");
        let reads = |op| TxnRequest { success: vec![RequestOp { request: Some(op) }], ..Default::default() };
        let nested = reads(Op::RequestTxn(reads(Op::RequestRange(range))));
        let mut done = client.txn(nested).await.unwrap().into_inner();
        let Some(Done::ResponseTxn(mut inner)) = done.responses.remove(0).response else { panic!("{done:?}") };
        let Some(Done::ResponseRange(found)) = inner.responses.remove(0).response else { panic!("{inner:?}") };
        assert_eq!(keys(found), expected, "in a transaction, {target:?}, {order:?}");
    }
}
