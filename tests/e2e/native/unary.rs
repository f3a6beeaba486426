//! Unary calls from any gRPC client: what the transport guarantees besides an answer.

use std::time::Duration;

use bytes::Bytes;
use ringfence_etcd::proto::{
    etcdserverpb::{self, LeaseGrantRequest, LeaseKeepAliveRequest, kv_client::KvClient, lease_client::LeaseClient},
    v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use ringfence_harness::{TestCluster, cli::Cli, raw::Raw, wait::within};
use ringfence_proto::v1;
use serde_json::Value;
use tonic::{Code, Request, Status, transport::Channel};
use tonic_types::StatusExt;

/// Waits until `count` claims wait for the lock.
async fn waiting(cli: &Cli, count: u64) {
    cli.until_prints(&["lock", "show", "a"], |queue| queue["waiting"] == count).await;
}

#[tokio::test]
async fn a_cancelled_call_leaves_the_queue() {
    let (cluster, Raw { channel, .. }) = TestCluster::single().await;
    let cli = Cli::of(&cluster);
    let mut locks = LockClient::new(channel.clone());
    let lock = || LockRequest { name: "a".into(), lease: 0 };
    locks.lock(lock()).await.unwrap();
    let waits = tokio::spawn({
        let mut locks = locks.clone();
        async move { locks.lock(lock()).await }
    });
    waiting(&cli, 1).await;
    waits.abort();
    waiting(&cli, 0).await;

    let session_id = cluster.raw(1).open(60_000).await.unwrap();
    let acquire = v1::LockAcquireRequest { name: "a".into(), session_id, ..Default::default() };
    let mut request = Request::new(acquire);
    request.set_timeout(Duration::from_millis(50));
    let late = v1::lock_client::LockClient::new(channel).acquire(request).await.unwrap_err();
    assert!(matches!(late.code(), Code::DeadlineExceeded | Code::Cancelled), "{late:?}");
    waiting(&cli, 0).await;
}

/// The number of waiting calls. It exceeds the usual limit of 2048 concurrent calls on one
/// connection.
const WAITERS: usize = 2100;

#[tokio::test]
async fn waits_do_not_hold_back_the_calls_that_end_them() {
    let cluster = TestCluster::start(1).await;
    // The harness's channel has a timeout, which would end the waits on a busy machine.
    let channel = Channel::from_shared(cluster.endpoints().remove(0)).unwrap().connect_lazy();
    let mut locks = LockClient::new(channel.clone());
    let mut leases = LeaseClient::new(channel);
    let lease = leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().into_inner().id;
    let first = locks.lock(LockRequest { name: "a".into(), lease }).await.unwrap().into_inner();
    let wait = |_| {
        let mut locks = locks.clone();
        tokio::spawn(async move { locks.lock(LockRequest { name: "a".into(), lease: 0 }).await })
    };
    let waits: Vec<_> = (0..WAITERS).map(wait).collect();
    waiting(&Cli::of(&cluster), WAITERS as u64).await;
    let renewals = tokio_stream::iter([LeaseKeepAliveRequest { id: lease }]);
    let mut renewed = within("a renewal", leases.lease_keep_alive(renewals)).await.unwrap().into_inner();
    assert_eq!(within("its answer", renewed.message()).await.unwrap().unwrap().id, lease);
    within("the lock to be given back", locks.unlock(UnlockRequest { key: first.key })).await.unwrap();
    waiting(&Cli::of(&cluster), WAITERS as u64 - 1).await;
    waits.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn an_oversized_message_gets_the_error_of_its_api() {
    let (_cluster, Raw { channel, .. }) = TestCluster::single().await;
    let value = Bytes::from(vec![0; 5 << 20]);
    let put = v1::PutRequest { key: "a".into(), value: value.clone(), ..Default::default() };
    let refused = v1::kv_client::KvClient::new(channel.clone()).put(put).await.unwrap_err();
    assert_eq!(refused.get_details_error_info().unwrap().reason, "REQUEST_TOO_LARGE", "{refused:?}");
    let put = etcdserverpb::PutRequest { key: "a".into(), value, ..Default::default() };
    let refused = KvClient::new(channel).put(put).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::InvalidArgument, "etcdserver: request is too large"));
}

/// Puts a value that spans many frames and reads it back.
async fn round_trip(mut kv: KvClient<Channel>, number: u8) -> Result<bool, Status> {
    let (key, value) = (Bytes::from(vec![b'k', number]), Bytes::from(vec![number; 100_000 * usize::from(number % 8)]));
    kv.put(etcdserverpb::PutRequest { key: key.clone(), value: value.clone(), ..Default::default() }).await?;
    let read = kv.range(etcdserverpb::RangeRequest { key, ..Default::default() }).await?.into_inner();
    Ok(read.kvs.len() == 1 && read.kvs[0].value == value)
}

#[tokio::test]
async fn large_and_small_calls_share_a_connection() {
    let (cluster, Raw { channel, .. }) = TestCluster::single().await;
    let kv = KvClient::new(channel);
    let calls = (0..64).map(|number| round_trip(kv.clone(), number));
    for is_whole in futures::future::join_all(calls).await {
        assert!(is_whole.unwrap());
    }
    let listed: Vec<Value> = Cli::of(&cluster).objects(&["kv", "list", "--keys-only"]).await;
    assert_eq!(listed.len(), 64);
}
