//! A SASL login is the user `sasl:NAME`.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    zookeeper::{Zk, create, get},
};
use ringfence_zookeeper_wire::{
    ConnectRequest, code,
    flags::{EPHEMERAL, PERSISTENT},
};
use tempfile::TempDir;

use super::{logins::log_in, sessions::cluster};
use crate::common::{roles_on, words, write_file};

/// Starts a member with the SASL logins `anna` and `bert`.
async fn start() -> (TestCluster, TempDir) {
    let files = tempfile::tempdir().unwrap();
    let jaas = write_file(files.path(), "jaas.conf", r#"Server { Module required user_anna="a" user_bert="a"; };"#);
    let cluster = TestCluster::of(cluster(1).setting("zookeeper_sasl_jaas", jaas)).await;
    cluster.level().await;
    (cluster, files)
}

async fn add_anna(cluster: &TestCluster) -> Cli {
    let admin = roles_on(cluster, &[]).await;
    admin.text(&words("role put anna --read zk/anna* --write zk/anna*")).await;
    admin.text(&words("user add sasl:anna --role anna --no-password")).await;
    admin
}

async fn sasl(cluster: &TestCluster, user: &str) -> Result<Zk, i32> {
    log_in(Zk::open(cluster, 1).await, user, "a").await
}

#[tokio::test]
async fn without_a_role_for_strangers_only_a_login_with_a_user_gets_a_session() {
    let (cluster, _files) = start().await;
    let admin = add_anna(&cluster).await;
    let mut stranger = Zk::open(&cluster, 1).await;
    stranger.send([get("/anna", false)]).await;
    assert_eq!(stranger.frame().await, None);
    assert!(sasl(&cluster, "bert").await.is_err());
    cluster.until_logged(1, "it didn't begin with a SASL login").await;
    assert_eq!(log_in(Zk::open(&cluster, 1).await, "anna", "guess").await.err(), Some(code::AUTH_FAILED));
    assert_eq!(admin.objects(&["session", "list"]).await.len(), 0);
    assert_eq!(Zk::connect(&cluster, 1, &stranger.resumption()).await.session.timeout_ms, 0, "it has expired");

    let mut anna = sasl(&cluster, "anna").await.unwrap();
    assert_eq!(anna.codes([create("/anna", "", EPHEMERAL), create("/bert", "", PERSISTENT)]).await, [0, code::NO_AUTH]);
    let guess = ConnectRequest { password: vec![0; 16].into(), ..anna.resumption() };
    assert_eq!(Zk::connect(&cluster, 1, &guess).await.session.timeout_ms, 0);

    admin.text(&words("role quota anna --sessions 1")).await;
    assert!(sasl(&cluster, "anna").await.is_err());
    let mut again = Zk::connect(&cluster, 1, &anna.resumption()).await;
    assert_eq!(again.call(get("/anna", false)).await, Err(code::NO_AUTH), "a session is no login");
    let mut again = log_in(again, "anna", "a").await.unwrap();
    again.all([get("/anna", false)]).await;
}

#[tokio::test]
async fn an_open_connection_follows_its_user_and_brings_its_session() {
    let (cluster, _files) = start().await;
    let mut anna = sasl(&cluster, "anna").await.unwrap();
    let admin = add_anna(&cluster).await;
    admin.text(&words("role put open --read zk/open* --write zk/open*")).await;
    admin.text(&words("user add (anonymous) --role open --no-password")).await;
    let both = |name: &str| ["/anna", "/open"].map(|start| create(&format!("{start}{name}"), "", EPHEMERAL));
    assert_eq!(anna.codes(both("1")).await, [0, code::NO_AUTH]);
    assert_eq!(sasl(&cluster, "bert").await.unwrap().codes(both("2")).await, [code::NO_AUTH, 0]);

    admin.text(&words("role quota anna --sessions 1")).await;
    assert!(sasl(&cluster, "anna").await.is_err(), "the first session is hers now");
    cluster.until_logged(1, "sasl:anna may have 1 sessions").await;

    admin.text(&words("user delete sasl:anna")).await;
    assert_eq!(anna.codes(both("3")).await, [code::NO_AUTH, 0]);
}
