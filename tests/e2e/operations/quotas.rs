//! A role's quotas.

use ringfence_client::{Credentials, SessionOptions, WatchOptions};
use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, kv_client::KvClient, lease_client::LeaseClient,
};
use ringfence_harness::{TestCluster, cli::Cli};
use serde_json::json;

use crate::{
    common::{path, roles_on, save_as_etcdctl, with_header, words},
    redis::{access::logged_in, client::begins},
};

const APP: &[&str] = &["--read", "app/*", "--write", "app/*", "--lock", "app/*"];

async fn token(admin: &Cli, cluster: &TestCluster, user: &str) -> String {
    let password = cluster.directory().join("password");
    admin.text(&["login", user, "--password-file", path(&password), "--out", "-"]).await.trim().to_owned()
}

#[tokio::test]
async fn a_quota_binds_open_connections_of_each_protocol_and_a_user_who_may_write_everything() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).redis().setting("watches_each", 5)).await;
    cluster.level().await;
    let admin = roles_on(&cluster, &[("web", &["--read", "*", "--write", "*"])]).await;
    let token = token(&admin, &cluster, "web").await;
    let native = cluster.client_builder().credentials(Credentials::token(&token)).build().unwrap();
    let mut redis = logged_in(&cluster, "web").await;
    let (mut etcd, mut leases) = (KvClient::new(cluster.raw(1).channel), LeaseClient::new(cluster.raw(1).channel));
    let put = |key: &'static str| with_header("token", &token, PutRequest { key: key.into(), ..Default::default() });
    let grant = || with_header("token", &token, LeaseGrantRequest { ttl: 3600, ..Default::default() });
    etcd.put(put("first")).await.unwrap();
    leases.lease_grant(grant()).await.unwrap();
    let _watch = native.watch(WatchOptions::key("first")).await.unwrap();

    admin.text(&words("role quota web --keys 1 --sessions 1 --watches 1")).await;
    assert_eq!(native.kv().put("second", "").await.unwrap_err().kind(), "STATE_FULL");
    assert_eq!(native.open_session(SessionOptions::new()).await.unwrap_err().kind(), "STATE_FULL");
    assert!(etcd.put(put("second")).await.unwrap_err().message().contains("web may have 1 keys"));
    assert!(leases.lease_grant(grant()).await.unwrap_err().message().contains("web may have 1 sessions"));
    begins(&redis.ask("SET second 1").await, "-OOM");
    begins(&redis.ask("SUBSCRIBE news").await, "-ERR web may have 1 watches");
    admin.text(&words("kv put of-the-admin 1")).await;

    admin.text(&words("role quota web --keys none --bytes 1KiB")).await;
    native.kv().put("second", "").await.unwrap();
    assert_eq!(native.kv().put("second", [0; 1024]).await.unwrap_err().kind(), "STATE_FULL");
    assert_eq!(native.access().set_quotas("web", &[]).await.unwrap_err().kind(), "FORBIDDEN");
}

#[tokio::test]
async fn the_sessions_of_records_count_as_keys() {
    let cluster = TestCluster::start(1).await;
    cluster.level().await;
    let admin = roles_on(&cluster, &[("web", APP)]).await;
    admin.text(&words("role quota web --sessions 1 --keys 4")).await;
    let home = tempfile::tempdir().unwrap();
    let web = Cli::of(&cluster).at_home(home.path());
    web.text(&["login", "web", "--password-file", path(&cluster.directory().join("password"))]).await;
    web.text(&words("once app/1 --keep 1h -- true")).await;
    web.text(&words("once app/2 --keep 1h -- true")).await;
    let refusal = web.fails(1, &words("once app/3 --keep 1h -- true")).await;
    assert!(refusal.to_string().contains("web may have 4 keys"), "{refusal}");
    assert_eq!(web.fails(1, &words("kv put app/key 1")).await["error"], "STATE_FULL");
}

#[tokio::test]
async fn the_command_names_unbound_users_and_both_kinds_of_backups_keep_its_quotas() {
    let cluster = TestCluster::start(1).await;
    cluster.level().await;
    let admin = roles_on(&cluster, &[("web", APP), ("batch", APP)]).await;
    admin.text(&words("user grant batch web")).await;
    admin.text(&words("role quota batch --keys 50 --watches 1")).await;
    admin.text(&words("role quota web --keys 10 --watches 2")).await;
    admin.text(&words("role put web --read app/*")).await;
    let set = admin.object(&words("role quota web --requests 99")).await;
    assert_eq!(set["quotas"], json!({"requests": 99, "watches": 2, "sessions": null, "keys": 10, "bytes": null}));
    assert_eq!(set["unbound"], json!([{"user": "batch", "quota": "keys", "role": "batch", "limit": 50}]));
    assert!(admin.text(&words("role show web")).await.contains("batch may have 50 keys by the role batch"));
    assert!(admin.text(&words("role list")).await.contains("99 requests a second, 2 watches, 10 keys"));
    assert_eq!(admin.fails(1, &words("role quota wbe --keys 1")).await["error"], "ROLE_UNKNOWN");
    for wrong in ["role quota web", "role quota web --requests 0", "role quota web --bytes 1.5TB"] {
        admin.fails(2, &words(wrong)).await;
    }

    admin.text(&words("access off")).await;
    let (own, of_etcd) = (cluster.directory().join("own"), cluster.directory().join("etcd"));
    admin.text(&["backup", path(&own)]).await;
    save_as_etcdctl(&cluster, &of_etcd).await;
    for backup in [own, of_etcd] {
        let restored = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
        restored.restore(1, &backup).await;
        restored.revive(1).await;
        assert_eq!(Cli::of(&restored).object(&words("role show web")).await, set);
    }
}
