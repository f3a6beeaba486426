//! SASL logins, superusers, and how an admin repairs ACLs.

use md5::{Digest as _, Md5};
use ringfence_harness::{
    TestCluster,
    raw::{bytes, text},
    zookeeper::{Zk, create, delete, get, set},
};
use ringfence_zookeeper_wire::{Acl, Request, Response, code, flags::PERSISTENT, perms};

use super::{
    access::{acl, create_with, set_acl},
    sessions::cluster,
};
use crate::common::{open_acl, roles_on, write_file};

/// The ACL id that ZooKeeper's `digest` scheme derives from the login `super:secret`.
const SUPER_DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// The code that ZooKeeper's clients report for a closed connection.
const CONNECTION_LOSS: i32 = -4;

fn add_auth(scheme: &str, credentials: &str) -> Request {
    Request::Auth { scheme: scheme.into(), credentials: bytes(credentials) }
}

async fn sasl(cluster: &TestCluster, user: &str, password: &str) -> Result<Zk, i32> {
    log_in(Zk::open(cluster, 1).await, user, password).await
}

pub async fn log_in(mut zk: Zk, user: &str, password: &str) -> Result<Zk, i32> {
    let Response::Token(challenge) = zk.call(Request::Sasl { token: bytes("") }).await? else { panic!("no token") };
    let challenge = text(&challenge);
    let nonce = challenge.split("nonce=\"").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
    let secret = Md5::digest(format!("{user}:zk-sasl-md5:{password}"));
    let hex = |hash: Md5| format!("{:032x}", u128::from_be_bytes(hash.finalize().into()));
    let session = hex(Md5::new_with_prefix(secret).chain_update(format!(":{nonce}:c:other")));
    let request = hex(Md5::new_with_prefix("AUTHENTICATE:zookeeper/zk-sasl-md5"));
    let hash = hex(Md5::new_with_prefix(format!("{session}:{nonce}:00000001:c:auth:{request}")));
    let response = format!(
        "username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",nc=00000001,cnonce=\"c\",authzid=\"other\",\
         digest-uri=\"zookeeper/zk-sasl-md5\",response={hash},qop=auth"
    );
    zk.send([Request::Sasl { token: bytes(&response) }]).await;
    zk.reply_unless_closed().await.ok_or(CONNECTION_LOSS)?.map(|_| zk)
}

#[tokio::test]
async fn sasl_users_and_superusers_pass_acls() {
    let files = tempfile::tempdir().unwrap();
    let jaas = files.path().join("jaas.conf");
    let users = "\u{feff}Server {\r\n Module required\r\n user_kafka=\"hunter1\" user_root=\"hunter2\";\r\n};";
    std::fs::write(&jaas, users).unwrap();
    let settings = cluster(1).setting("zookeeper_sasl_jaas", jaas.to_str().unwrap());
    let settings =
        settings.setting("zookeeper_sasl_superusers", "root").setting("zookeeper_super_digest", SUPER_DIGEST);
    let cluster = TestCluster::of(settings).await;

    let mut kafka = sasl(&cluster, "kafka", "hunter1").await.unwrap();
    kafka.all([create_with("/own", acl(perms::ALL, "auth", ""), PERSISTENT)]).await;
    let shown = kafka.call(Request::GetAcl { path: "/own".into() }).await;
    assert!(matches!(&shown, Ok(Response::Acl(shown, _)) if *shown == acl(perms::ALL, "sasl", "kafka")), "{shown:?}");
    kafka.all([create_with("/other", acl(perms::ALL, "sasl", "other"), PERSISTENT)]).await;
    assert_eq!(kafka.call(get("/other", false)).await, Err(code::NO_AUTH));
    assert_eq!(sasl(&cluster, "kafka", "hunter2").await.err(), Some(code::AUTH_FAILED));
    cluster.until_logged(1, "password of the SASL user").await;

    sasl(&cluster, "root", "hunter2").await.unwrap().all([get("/own", false), set_acl("/other", Acl::open())]).await;
    let mut zk = Zk::open(&cluster, 1).await;
    let child = create("/own/child", "", PERSISTENT);
    assert_eq!(zk.codes([add_auth("digest", "super:guess"), child.clone()]).await, [0, code::NO_AUTH]);
    zk.all([add_auth("digest", "super:secret"), child, delete("/own/child")]).await;

    assert_eq!(zk.call(Request::Sasl { token: bytes("`Kerberos") }).await, Err(code::AUTH_FAILED));
    assert_eq!(zk.frame().await, None);
    cluster.until_logged(1, "use DIGEST-MD5").await;
    let log = cluster.node(1).log_tail(1000);
    assert!(!log.contains("hunter") && !log.contains(SUPER_DIGEST), "{log}");
}

#[tokio::test]
async fn the_sasl_user_super_passes_the_entries_of_other_sasl_users_and_no_more() {
    let files = tempfile::tempdir().unwrap();
    let jaas = write_file(files.path(), "jaas.conf", r#"Server { Module required user_super="a\t\101"; };"#);
    let (cluster, mut zk) = Zk::with_cluster(cluster(1).setting("zookeeper_sasl_jaas", jaas)).await;
    let digest = acl(perms::ALL, "digest", SUPER_DIGEST);
    zk.all([create_with("/sasl", acl(perms::READ, "sasl", "kafka"), PERSISTENT)]).await;
    zk.all([
        create_with("/digest", digest, PERSISTENT),
        create_with("/all", acl(perms::ALL, "sasl", "kafka"), PERSISTENT),
    ])
    .await;

    let mut zk = sasl(&cluster, "super", "a\tA").await.unwrap();
    let calls = [get("/sasl", false), set("/all", "new"), set("/sasl", "new"), get("/digest", false)];
    assert_eq!(zk.codes(calls).await, [0, 0, code::NO_AUTH, code::NO_AUTH]);
}

#[tokio::test]
async fn other_logins_and_unknown_operations_get_zookeepers_answers() {
    let cluster = TestCluster::of(cluster(1).setting("zookeeper_ensemble_names", "blue, green")).await;
    assert_eq!(sasl(&cluster, "kafka", "any").await.err(), Some(code::AUTH_FAILED));
    cluster.until_logged(1, "zookeeper_sasl_jaas").await;

    let mut zk = Zk::open(&cluster, 1).await;
    zk.all([add_auth("ensemble", "green"), get("/", false)]).await;
    zk.send([add_auth("ensemble", "red")]).await;
    assert_eq!(zk.frame().await, None);

    let mut zk = Zk::open(&cluster, 1).await;
    assert_eq!(zk.call(Request::Unknown { op: 999 }).await, Err(code::UNIMPLEMENTED));
    assert_eq!(zk.frame().await, None);
}

#[tokio::test]
async fn only_an_admin_sets_an_acl_from_outside() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    let lost = |path| create_with(path, acl(perms::CREATE, "world", "anyone"), PERSISTENT);
    zk.all([lost("/a"), lost("/a/b"), lost("/a/b/c"), lost("/a-")]).await;
    let admin = roles_on(&cluster, &[]).await;
    admin.text(&["role", "put", "zookeeper", "--read", "zk/*", "--write", "zk/*"]).await;
    admin.text(&["user", "add", "(anonymous)", "--role", "zookeeper", "--no-password"]).await;
    let repair = |path, flags: &[&'static str]| [&["zookeeper", "set-acl", path, "world:anyone:r"], flags].concat();
    let reads = || ["/a", "/a/b", "/a/b/c", "/a-"].map(|path| get(path, false));

    assert_eq!(cluster.client().await.set_node_acl("/a", open_acl(), false).await.unwrap_err().kind(), "FORBIDDEN");
    assert_eq!(admin.object(&repair("/a", &[])).await["nodes"], 1);
    assert_eq!(zk.codes(reads()).await, [0, code::NO_AUTH, code::NO_AUTH, code::NO_AUTH]);
    assert_eq!(admin.object(&repair("/a/", &["--recursive"])).await["nodes"], 3);
    assert_eq!(zk.codes(reads()).await, [0, 0, 0, code::NO_AUTH]);
    assert_eq!(admin.fails(1, &repair("/missing", &[])).await["error"], "INVALID_ARGUMENT");
}
