//! Three teams share a cluster: by a password, by a certificate and by SASL.
//!
//! `FLOOD_SECONDS` sets how long the flood goes on after it was limited.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use futures::future::join_all;
use ringfence_client::{Client, Credentials, SessionOptions, TlsOptions};
use ringfence_cluster::certs::{Authority, Use, Validity};
use ringfence_harness::{
    TestCluster,
    wait::poll,
    zookeeper::{Zk, create, delete},
};
use ringfence_zookeeper_wire::flags::EPHEMERAL;

use crate::{
    common::{roles_on, words, write_file},
    zookeeper::logins::log_in,
};

const HOUR: Duration = Duration::from_secs(3600);

/// One kind of the flood's calls.
#[derive(Default)]
struct Flood {
    done: Cell<u64>,
    refused: Cell<u64>,
}

impl Flood {
    /// Calls from several tasks until the end. Any quota's refusal counts, because the kinds
    /// compete for the rate, and one may never get as far as its own quota.
    async fn run(&self, ended: &Cell<bool>, tasks: usize, call: impl AsyncFn() -> ringfence_client::Result<()>) {
        let task = async || {
            while !ended.get() {
                match call().await {
                    Ok(()) => self.done.update(|done| done + 1),
                    Err(error) if error.to_string().contains("web may have") => {
                        self.refused.update(|refused| refused + 1)
                    }
                    Err(_) => {}
                }
            }
        };
        join_all((0..tasks).map(|_| task())).await;
    }
}

async fn with_certificate(client: Client, ended: &Cell<bool>, rounds: &Cell<u64>) {
    while !ended.get() {
        let guard = client.lock("batch/job").acquire().await.unwrap();
        client.kv().put("batch/round", rounds.get().to_string()).await.unwrap();
        assert_eq!(client.kv().get("batch/round").await.unwrap().unwrap().value, rounds.get().to_string());
        guard.release().await.unwrap();
        rounds.update(|rounds| rounds + 1);
    }
}

async fn with_sasl(mut zk: Zk, ended: &Cell<bool>, rounds: &Cell<u64>) {
    while !ended.get() {
        zk.all([create("/kafka", "leader", EPHEMERAL)]).await;
        assert_eq!(zk.node("/kafka").await.0, "leader");
        zk.all([delete("/kafka")]).await;
        rounds.update(|rounds| rounds + 1);
    }
}

#[tokio::test]
async fn one_command_limits_a_flooding_team_and_the_others_fail_no_call() {
    let flood_seconds = std::env::var("FLOOD_SECONDS").map_or(1, |seconds| seconds.parse().unwrap());
    let files = tempfile::tempdir().unwrap();
    let jaas = write_file(files.path(), "jaas.conf", r#"Server { Module required user_kafka="secret"; };"#);
    let builder = TestCluster::steady(3).tls().zookeeper().setting("client_certificates", "optional");
    let cluster = TestCluster::of(builder.setting("zookeeper_sasl_jaas", jaas)).await;
    cluster.level().await;
    let admin = roles_on(&cluster, &[("web", &["--read", "web/*", "--write", "web/*"])]).await;
    admin.text(&words("role put batch --read batch/* --write batch/* --lock batch/*")).await;
    admin.text(&["user", "add", "Ringfence batch", "--role", "batch", "--no-password"]).await;
    admin.text(&words("role put kafka --read zk/kafka* --write zk/kafka*")).await;
    admin.text(&words("user add sasl:kafka --role kafka --no-password")).await;

    let tls = || TlsOptions::new().ca_file(cluster.certs().join("ca.pem"));
    let builder = || Client::builder(cluster.endpoints());
    let stranger = builder().tls(tls()).build().unwrap();
    assert_eq!(stranger.kv().get("web/key").await.unwrap_err().kind(), "FORBIDDEN");
    let token = stranger.access().login("web", "secret", HOUR).await.unwrap();
    let web = builder().tls(tls()).credentials(Credentials::token(token)).build().unwrap();
    let own = Authority::open(&cluster.certs()).unwrap().sign("batch", &[], Use::Client, Validity::Days(1)).unwrap();
    let batch = builder().tls(tls().identity_files(own.cert, own.key)).build().unwrap();
    let kafka = log_in(Zk::open(&cluster, cluster.follower().await).await, "kafka", "secret").await.unwrap();

    let (ended, next_key, batch_rounds, kafka_rounds) = (Cell::new(false), Cell::new(0), Cell::new(0), Cell::new(0));
    let floods @ [reads, keys, sessions] = &<[Flood; 3]>::default();
    let kept = RefCell::new(Vec::new());
    let hasty = web.with_deadline(Duration::from_millis(500));
    let read = async || hasty.kv().get("web/key").await.map(drop);
    let put = async || hasty.kv().put(format!("web/{}", next_key.replace(next_key.get() + 1)), "").await.map(drop);
    let open = async || hasty.open_session(SessionOptions::new().ttl(HOUR)).await.map(|it| kept.borrow_mut().push(it));
    let operate = async {
        let least_done = async || floods.iter().map(|flood| flood.done.get()).min();
        poll("the flood", least_done, |done| *done > Some(100)).await;
        admin.text(&words("role quota web --requests 50 --keys 100 --sessions 100")).await;
        let refusals = async || floods.each_ref().map(|flood| flood.refused.get());
        poll("each kind's refusal", refusals, |refusals| !refusals.contains(&0)).await;
        let before = (batch_rounds.get(), kafka_rounds.get());
        tokio::time::sleep(Duration::from_secs(flood_seconds)).await;
        let rounds = async || (batch_rounds.get(), kafka_rounds.get());
        poll("the others' work", rounds, |now| now.0 > before.0 + 1 && now.1 > before.1 + 1).await;
        ended.set(true);
    };
    tokio::join!(
        operate,
        reads.run(&ended, 32, read),
        keys.run(&ended, 8, put),
        sessions.run(&ended, 8, open),
        with_certificate(batch, &ended, &batch_rounds),
        with_sasl(kafka, &ended, &kafka_rounds),
    );
    let full = web.kv().put("web/one-more", "").await.unwrap_err();
    assert!(full.to_string().contains("web may have 100 keys"), "{full}");
    let full = web.open_session(SessionOptions::new()).await.unwrap_err();
    assert!(full.to_string().contains("web may have 100 sessions"), "{full}");
    let flood = floods.each_ref().map(|flood| (flood.done.get(), flood.refused.get()));
    println!("reads, keys, sessions (done, refused): {flood:?}; rounds: {batch_rounds:?}, {kafka_rounds:?}");
}
