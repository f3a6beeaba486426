//! A change of password costs no holder its lock, and an operator sees when it is safe.

use std::path::Path;

use ringfence_client::{Client, Credentials};
use ringfence_etcd::proto::{
    etcdserverpb::{AuthUserChangePasswordRequest, auth_client::AuthClient},
    v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use ringfence_harness::{
    TestCluster,
    raw::put,
    wait::{poll, within},
    zookeeper::{Zk, create},
};
use ringfence_zookeeper_wire::flags::EPHEMERAL;
use serde_json::Value;
use tonic::Code;

use super::{
    logins::by,
    owners::{grant, keep_alive, token},
};
use crate::{
    common::{roles_on, write_file},
    http::api::{line, open},
    redis::client::{CLOSED, Redis},
    zookeeper::logins::log_in,
};

const APP: &[&str] = &["--read", "*", "--write", "*", "--lock", "*"];

fn write_jaas(directory: &Path, password: &str) -> String {
    write_file(directory, "jaas.conf", &format!("Server {{ Module required user_app=\"{password}\"; }};"))
}

#[tokio::test]
async fn holders_in_all_five_protocols_keep_their_locks() {
    let files = tempfile::tempdir().unwrap();
    let builder = TestCluster::steady(1).redis().zookeeper().setting("zookeeper_timeout_ms_max", 120_000);
    let cluster = TestCluster::of(builder.setting("zookeeper_sasl_jaas", write_jaas(files.path(), "secret"))).await;
    let admin = roles_on(&cluster, &[("app", APP)]).await;
    admin.text(&["user", "add", "(anonymous)", "--role", "app", "--no-password"]).await;
    let (file, old) = (write_file(files.path(), "password", "secret"), token(&cluster, "app", "secret").await);

    let client = Client::builder(cluster.endpoints()).credentials(Credentials::password_file("app", &file));
    let client = client.build().unwrap();
    let native = client.lock("grpc").acquire().await.unwrap();
    let (lease, mut locks) = (grant(&cluster, &old).await, LockClient::new(cluster.raw(1).channel));
    let claim = LockRequest { name: "etcd".into(), lease: lease.cast_signed() };
    let key = locks.lock(by(&old, claim)).await.unwrap().into_inner().key;
    let hold = format!("POST /v1/locks/http/hold?ttl=6s HTTP/1.1\r\nAuthorization: Bearer {old}\r\nX:");
    let mut http = open(cluster.node(1).client_address(), &hold).await;
    let is_token = |line: &str| line.parse::<u64>().is_ok_and(|token| token > native.token());
    line(&mut http, is_token).await.unwrap();
    let mut redis = Redis::open(&cluster, 1).await;
    assert_eq!(redis.all(["AUTH app secret", "SET redis mine NX PX 600000"]).await, ["+OK", "+OK"]);
    let mut zk = log_in(Zk::open(&cluster, 1).await, "app", "secret").await.unwrap();
    zk.all([create("/held", "", EPHEMERAL)]).await;

    write_file(files.path(), "password", "newer");
    admin.text(&["user", "password", "app", "--keep-old", "--password-file", &file]).await;
    assert_eq!(redis.ask("PEXPIRE redis 600000").await, ":1");
    admin.text(&["user", "password", "app", "--retire-old"]).await;

    // Redis' clients log in when they connect, so an idle connection must close.
    assert_eq!(redis.reply().await, CLOSED);
    let mut redis = Redis::open(&cluster, 1).await;
    assert_eq!(redis.all(["AUTH app newer", "PEXPIRE redis 600000"]).await, ["+OK", ":1"]);
    // More renewals than fit into the TTL follow, while the Rust client renews too.
    for _ in 0..6 {
        line(&mut http, is_token).await.unwrap();
    }
    assert_eq!(keep_alive(&cluster, &old, lease).await.unwrap(), 600);
    locks.unlock(by(&token(&cluster, "app", "newer").await, UnlockRequest { key })).await.unwrap();
    within("the release", native.release()).await.unwrap();
    assert_eq!(admin.object(&["lock", "history"]).await["holds"], Value::Array(Vec::new()), "no lock was lost");

    // A member reads ZooKeeper's passwords when it starts.
    write_jaas(files.path(), "newer");
    cluster.restart(1).await.unwrap();
    cluster.leader().await;
    let mut resumed = log_in(Zk::connect(&cluster, 1, &zk.resumption()).await, "app", "newer").await.unwrap();
    assert_eq!(resumed.node("/held").await.1.owner, zk.session.session);
}

#[tokio::test]
async fn setting_a_password_again_ends_only_the_logins_with_another() {
    let cluster = TestCluster::of(TestCluster::steady(1).redis()).await;
    let admin = roles_on(&cluster, &[("app", APP)]).await;
    let [first, second] = ["secret", "newer"].map(|text| write_file(cluster.directory(), text, text));
    let counts = async |token: &str| match cluster.raw(1).kv.put(by(token, put("key", ""))).await {
        Ok(_) => true,
        Err(status) if status.code() == Code::Unauthenticated => false,
        Err(status) => panic!("{status}"),
    };
    let (login, mut redis) = (token(&cluster, "app", "secret").await, Redis::open(&cluster, 1).await);
    assert_eq!(redis.ask("AUTH app secret").await, "+OK");

    admin.text(&["user", "password", "app", "--password-file", &first]).await;
    admin.text(&["user", "password", "app", "--password-file", &first, "--present-password-file", &first]).await;
    let change = AuthUserChangePasswordRequest { name: "app".into(), password: "secret".into(), ..Default::default() };
    let change = by(&token(&cluster, "alice", "secret").await, change);
    AuthClient::new(cluster.raw(1).channel).user_change_password(change).await.unwrap();
    assert!(counts(&login).await);
    assert_eq!(redis.ask("SET key value").await, "+OK");

    for (kept, expected) in [(&first, [true, false]), (&second, [false, true])] {
        admin.text(&["user", "password", "app", "--keep-old", "--password-file", &second]).await;
        let newer = token(&cluster, "app", "newer").await;
        admin.text(&["user", "password", "app", "--password-file", kept]).await;
        assert_eq!([counts(&login).await, counts(&newer).await], expected);
    }
}

#[tokio::test]
async fn the_list_of_users_shows_the_old_passwords_last_use_on_any_member() {
    let cluster = TestCluster::start(3).await;
    let admin = roles_on(&cluster, &[("app", APP)]).await;
    let new = write_file(cluster.directory(), "newer", "newer");
    admin.text(&["user", "password", "app", "--keep-old", "--password-file", &new]).await;
    let listed = async || admin.objects(&["user", "list"]).await.remove(1);
    let last_use = async || listed().await["old_password_used_wall_ms"].as_u64();
    cluster.raw(1).kv.put(by(&token(&cluster, "app", "newer").await, put("key", ""))).await.unwrap();
    assert_eq!(last_use().await, None);
    poll("all members' answers", async || admin.text(&["user", "list"]).await, |it| it.contains("not used since"))
        .await;

    let old = token(&cluster, "app", "secret").await;
    for member in 1..=3 {
        let before = poll("the last use", last_use, Option::is_some).await;
        let use_again = async || {
            cluster.raw(member).kv.put(by(&old, put("key", ""))).await.unwrap();
            last_use().await
        };
        poll("a later use", use_again, |after| *after > before).await;
    }

    cluster.node(cluster.follower().await).kill().await.unwrap();
    assert!(admin.text(&["user", "list"]).await.contains("not all members answered"));
}
