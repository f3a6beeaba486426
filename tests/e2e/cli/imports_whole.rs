//! An import from a real etcd keeps the order of the keys, and names all that can't move in.

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::{
    authpb::{Permission, UserAddOptions},
    etcdserverpb::{
        AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
        LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, auth_client::AuthClient,
        kv_client::KvClient, lease_client::LeaseClient, request_op::Request,
    },
};
use ringfence_harness::{
    TestCluster, binaries,
    cli::{Cli, json_error, next},
    raw::text,
    real_etcd::Programs,
    wait::until,
};
use tonic::transport::Channel;

/// Writes these keys in one revision.
async fn put(channel: &Channel, keys: impl IntoIterator<Item = String>, value: &str, lease: i64) {
    let put = |key: String| PutRequest { key: key.into(), value: value.to_owned().into(), lease, ..Default::default() };
    let success = keys.into_iter().map(|key| RequestOp { request: Some(Request::RequestPut(put(key))) }).collect();
    KvClient::new(channel.clone()).txn(TxnRequest { success, ..Default::default() }).await.unwrap();
}

/// The keys below `queue/` with their values, oldest first. Keys of one revision are in one list.
async fn queue(channel: &Channel) -> Vec<Vec<String>> {
    let all = RangeRequest { key: "queue/".into(), range_end: "queue0".into(), ..Default::default() };
    let mut kvs = KvClient::new(channel.clone()).range(all).await.unwrap().into_inner().kvs;
    kvs.sort_by_key(|kv| kv.create_revision);
    let together = kvs.chunk_by(|one, other| one.create_revision == other.create_revision);
    together.map(|kvs| kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value))).collect()).collect()
}

#[tokio::test]
async fn keys_keep_their_order_by_creation() {
    let Some(etcd) = Programs::find() else { return };
    let place = tempfile::tempdir().unwrap();
    let (etcd, new) = tokio::join!(etcd.start(place.path(), &[]), TestCluster::start(1));
    let (there, here, cli) = (etcd.connect().await, new.raw(1).channel, Cli::of(&new));
    let add = async |numbers: std::ops::Range<u32>| {
        for number in numbers.rev() {
            put(&there, [format!("queue/{number:03}")], "new", 0).await;
        }
    };
    add(200..300).await;
    put(&there, ["queue/a", "queue/b"].map(str::to_owned), "together", 0).await;
    add(100..200).await;
    put(&there, ["queue/250".to_owned()], "changed", 0).await;
    let import = ["import", "etcd", "--from", &etcd.endpoint];
    let (mut following, mut lines) = cli.start(&import);
    assert_eq!(next(&mut lines).await["event"], "connected");
    let differs = next(&mut lines).await;
    assert!(["versions", "snapshot"].iter().all(|word| differs.to_string().contains(word)), "{differs}");
    assert_eq!(next(&mut lines).await["event"], "copied");
    assert_eq!(queue(&here).await, queue(&there).await);

    add(0..100).await;
    until("the new keys", async || Some(queue(&here).await.len()).filter(|keys| *keys < 301).map_or(Ok(()), Err)).await;
    assert_eq!(queue(&here).await, queue(&there).await);
    following.kill().await.unwrap();

    // A later import mends the order, whether a key is missing or out of place.
    let switch = [&import[..], &["--switch", "--replace"]].concat();
    cli.text(&["kv", "delete", "queue/150"]).await;
    cli.text(&switch).await;
    assert_eq!(queue(&here).await, queue(&there).await);
    cli.text(&["kv", "delete", "queue/050"]).await;
    cli.text(&["kv", "put", "queue/050", "new"]).await;
    cli.text(&switch).await;
    assert_eq!(queue(&here).await, queue(&there).await);
}

#[tokio::test]
async fn a_switch_is_refused_with_the_keys_that_are_missing() {
    let Some(etcd) = Programs::find() else { return };
    let place = tempfile::tempdir().unwrap();
    let (etcd, new) = tokio::join!(etcd.start(place.path(), &["--max-request-bytes=2000000"]), TestCluster::start(1));
    let (there, cli) = (etcd.connect().await, Cli::of(&new));
    put(&there, ["large".to_owned()], &"x".repeat(1_800_000), 0).await;
    LeaseClient::new(there.clone()).lease_grant(LeaseGrantRequest { id: 0xabc, ttl: 600 }).await.unwrap();
    for numbers in Vec::from_iter(0..10_002).chunks(100) {
        put(&there, numbers.iter().map(|number| format!("events/{number:05}")), "", 0xabc).await;
    }
    put(&there, ["last".to_owned()], "", 0).await;

    let switch = ["import", "etcd", "--from", &etcd.endpoint, "--switch"];
    let output = cli.run(&[&["--json"], &switch[..]].concat()).await;
    let (error, reported) = (json_error(&output), text(&output.stdout));
    assert_eq!((output.status.code(), error["error"].as_str()), (Some(1), Some("INCOMPLETE")), "{output:?}");
    let missing = "3 of etcd's 10004 keys couldn't be copied: large, events/10000, events/10001";
    assert!(error.to_string().contains(missing), "{error}");
    for limit in ["a value has 1572864 bytes at most", "a lease has 10000 keys at most, and its lease abc"] {
        assert!(reported.contains(limit), "{reported}");
    }
    cli.text(&["kv", "get", "ringfence-import"]).await;

    let accepted = cli.objects(&[&switch[..], &["--allow-incomplete"]].concat()).await;
    let copied = accepted.iter().find(|event| event["event"] == "copied").unwrap();
    assert_eq!(copied["written"], 0, "a refused key displaces no other");
    assert_eq!(cli.object(&["kv", "list", "--count"]).await["count"], 10_001);
}

#[tokio::test]
async fn users_and_roles_beyond_the_limits_are_named() {
    let Some(programs) = Programs::find() else { return };
    let place = tempfile::tempdir().unwrap();
    let data = place.path().join("data");
    let (etcd, new) = tokio::join!(programs.start(&data, &[]), TestCluster::start(1));
    let (auth, cli) = (AuthClient::new(etcd.connect().await), Cli::of(&new));
    let options = Some(UserAddOptions { no_password: true });
    auth.clone().user_add(AuthUserAddRequest { name: "busy".into(), options, ..Default::default() }).await.unwrap();
    for role in (0..65).map(|number| format!("role-{number}")) {
        auth.clone().role_add(AuthRoleAddRequest { name: role.clone() }).await.unwrap();
        auth.clone().user_grant_role(AuthUserGrantRoleRequest { user: "busy".into(), role }).await.unwrap();
    }
    for number in 0..1001 {
        let perm = Some(Permission { key: format!("key-{number}").into(), ..Permission::default() });
        let grant = AuthRoleGrantPermissionRequest { name: "role-7".into(), perm };
        auth.clone().role_grant_permission(grant).await.unwrap();
    }

    let refused = cli.fails(1, &["import", "etcd", "--from", &etcd.endpoint, "--users", "--switch"]).await;
    let message = refused["message"].as_str().unwrap();
    for part in [r#""role-7" has 1001 permissions, and 1000 is"#, r#""busy" has 65 roles, and 64 is"#] {
        assert!(message.contains(part), "{message}");
    }
    assert_eq!(cli.objects(&["role", "list"]).await.len(), 0);

    let file = place.path().join("etcd.db");
    assert!(
        programs.client(&["--endpoints", &etcd.endpoint, "snapshot", "save", file.to_str().unwrap()]).status.success()
    );
    let empty = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let mut restore = std::process::Command::new(binaries::server());
    let output = restore.arg("restore").arg(file).arg("--config").arg(empty.node(1).config()).output().unwrap();
    let error = text(&output.stderr);
    assert!(!output.status.success() && error.contains("exceed Ringfence's limits"), "{error}");
    for part in [r#""role-7": rules of a role is 1001, and 1000 is"#, r#""busy": roles of a user is 65, and 64 is"#] {
        assert!(error.contains(part), "{error}");
    }
}
