//! Snapshots in etcd's own format, restored into etcd and into Ringfence.

use std::path::Path;

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::{
    etcdserverpb::{auth_client::AuthClient, kv_client::KvClient, lease_client::LeaseClient, *},
    mvccpb::KeyValue,
};
use ringfence_harness::{TestCluster, cli::Cli, raw::try_acquire, real_etcd::Programs};
use ringfence_proto::v1::{LockMode, LockTryAcquireRequest};
use serde_json::Value;
use tonic::{Request, transport::Channel};

use crate::common::{roles_on, save_as_etcdctl};

/// Reads all keys with their metadata, through etcd's API.
async fn keys(channel: &Channel) -> Vec<KeyValue> {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    KvClient::new(channel.clone()).range(all).await.unwrap().into_inner().kvs
}

/// Returns each lease's id, TTL and keys.
async fn leases(channel: &Channel) -> Vec<(i64, i64, Vec<bytes::Bytes>)> {
    let mut client = LeaseClient::new(channel.clone());
    let mut leases = Vec::new();
    for lease in client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner().leases {
        let asked = LeaseTimeToLiveRequest { id: lease.id, keys: true };
        let mut found = client.lease_time_to_live(asked).await.unwrap().into_inner();
        found.keys.sort();
        leases.push((lease.id, found.granted_ttl, found.keys));
    }
    leases.sort();
    leases
}

/// Starts a cluster and fills it with keys, sessions, users, and locks taken through both APIs.
async fn used() -> TestCluster {
    let cluster = TestCluster::start(1).await;
    let (cli, mut node) = (Cli::of(&cluster), cluster.raw(1));
    for number in 0..200 {
        node.put(&format!("many/{}", number % 70), &"v".repeat(number * 40)).await.unwrap();
    }
    cli.text(&["kv", "delete", "many/7"]).await;
    for session in [node.open(600_000).await.unwrap(), node.open(600_000).await.unwrap()] {
        let claim = LockTryAcquireRequest { mode: LockMode::Shared.into(), ..try_acquire("reports", session) };
        node.lock.try_acquire(claim).await.unwrap();
    }
    cli.text(&["role", "put", "app", "--read", "many/*"]).await;
    cli.text(&["user", "add", "web", "--role", "app", "--no-password"]).await;
    cluster
}

#[tokio::test]
async fn etcd_starts_from_our_snapshot_with_all_data_that_it_supports() {
    let Some(etcd) = Programs::find() else { return };
    let cluster = used().await;
    let place = tempfile::tempdir().unwrap();
    let (file, data) = (place.path().join("snapshot.db"), place.path().join("data"));
    let saved = etcd.client(&["--endpoints", &cluster.endpoints()[0], "snapshot", "save", file.to_str().unwrap()]);
    assert!(saved.status.success(), "{saved:?}");
    etcd.restore(&file, &data);
    let etcd = etcd.start(&data, &[]).await;
    let (there, here) = (etcd.connect().await, cluster.raw(1).channel);
    assert_eq!(keys(&there).await, keys(&here).await);
    assert_eq!(leases(&there).await, leases(&here).await);
    let users = AuthClient::new(there.clone()).user_list(AuthUserListRequest {}).await.unwrap().into_inner().users;
    assert_eq!(users, ["web"]);
    let revision = |header: Option<ResponseHeader>| header.unwrap().revision;
    let put = || PutRequest { key: "new".into(), ..Default::default() };
    let [theirs, ours] = [there, here].map(async |side| {
        let done = KvClient::new(side).put(put()).await.unwrap().into_inner();
        revision(done.header)
    });
    assert_eq!(theirs.await, ours.await, "both go on from the same revision");
}

#[tokio::test]
async fn old_passwords_do_not_work_in_an_etcd_restored_from_our_snapshot() {
    let Some(etcd) = Programs::find() else { return };
    let cluster = TestCluster::start(1).await;
    let place = tempfile::tempdir().unwrap();
    let (file, data) = (place.path().join("db"), place.path().join("data"));
    roles_on(&cluster, &[]).await;
    let login = ["--user", "alice:secret", "--endpoints", &cluster.endpoints()[0]];
    let saved = etcd.client(&[&login[..], &["snapshot", "save", file.to_str().unwrap()]].concat());
    assert!(saved.status.success(), "{saved:?}");
    etcd.restore(&file, &data);
    let etcd = etcd.start(&data, &[]).await;
    let there = etcd.connect().await;
    let read = RangeRequest { key: "a".into(), ..Default::default() };
    let refused = KvClient::new(there.clone()).range(Request::new(read)).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    for password in ["secret", ""] {
        let login = AuthenticateRequest { name: "alice".to_owned(), password: password.to_owned() };
        let refused = AuthClient::new(there.clone()).authenticate(login).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: authentication failed, invalid user ID or password");
    }
}

#[tokio::test]
async fn restoring_our_etcd_snapshot_loses_nothing() {
    let cluster = used().await;
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("snapshot.db");
    save_as_etcdctl(&cluster, &file).await;
    let file = file.to_str().unwrap();
    let before = Cli::of(&cluster);
    let reported = before.object(&["backup", "inspect", file]).await;
    assert_eq!((&reported["cluster"], &reported["claims"], &reported["keys"]), (&"test".into(), &2.into(), &71.into()));

    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    new.restore(1, file).await;
    new.revive(1).await;
    let after = Cli::of(&new);
    let owners = async |cli: &Cli| {
        let mut queue = cli.object(&["lock", "show", "reports"]).await;
        let owners = queue["owners"].take();
        owners.as_array().unwrap().iter().map(|owner| owner["session"].clone()).collect::<Vec<Value>>()
    };
    assert_eq!(owners(&after).await.len(), 2, "both share the lock");
    assert_eq!(owners(&after).await, owners(&before).await);
    for list in [["user", "list"], ["role", "list"], ["session", "list"]] {
        assert_eq!(after.objects(&list).await.len(), before.objects(&list).await.len(), "{list:?}");
    }
    assert_eq!(keys(&new.raw(1).channel).await, keys(&cluster.raw(1).channel).await);
}

#[tokio::test]
async fn a_snapshot_from_etcd_can_be_restored() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/golden/etcd-3.7.snapshot");
    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let config = new.node(1).config().display().to_string();
    let file = Path::new(golden).display().to_string();
    // Restore from a pipe. A pipe can't seek, so the restore can't read the snapshot's pages in key
    // order.
    let script = format!(
        "cat {file} | {} restore - --lock-wait=0 --config {config}",
        ringfence_harness::binaries::server().display()
    );
    let done = tokio::process::Command::new("sh").args(["-c", &script]).output().await.unwrap();
    let said = String::from_utf8(done.stdout).unwrap();
    assert!(said.contains("from etcd, revision 70") && said.contains("2 users need a new password"), "{said}");
    new.revive(1).await;
    let refused = Cli::of(&new).fails(1, &["kv", "get", "a"]).await;
    assert_eq!(refused["error"], "FORBIDDEN", "rules stay enforced");
    let token = new.node(1).data().join(".machine-token").display().to_string();
    let cli = Cli::of(&new);
    assert_eq!(cli.text(&["--credentials", &token, "kv", "get", "a", "--raw"]).await, "2");
}
