//! The patterns' lists and bulk actions deliver everything, or say what is missing.

use ringfence_client::{Client, LockGuard, Op, Session, SessionOptions, Txn};
use ringfence_harness::{TestCluster, cli::Cli, raw::text};
use ringfence_patterns::{Force, Runs, Service, Shards, Upstream};
use serde_json::json;

/// More claims of the largest size than one answer holds.
const CLAIMS: usize = 60;

async fn large_claims(session: &Session, lock: &str, record: fn(usize) -> serde_json::Value) -> Vec<LockGuard> {
    let mut claims = Vec::new();
    for number in 0..CLAIMS {
        let value = format!("{}{}", record(number), " ".repeat(60_000));
        let request = session.client().lock(lock).shared().session(session).value(value);
        claims.push(request.try_acquire().await.unwrap());
    }
    claims
}

async fn session(client: &Client) -> Session {
    client.open_session(SessionOptions::new().ttl(std::time::Duration::from_secs(600))).await.unwrap()
}

#[tokio::test]
async fn descriptions_read_more_than_one_answer() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client().await;
    let session = session(&client).await;

    let instance = |number| json!({"address": format!("host-{number}:1"), "health": "ready"});
    let _instances = large_claims(&session, "bank~service", instance).await;
    assert_eq!(Service::instances(&client, "bank").await.unwrap().len(), CLAIMS);

    client.kv().put("work~shards/count", "4").await.unwrap();
    let _resting = large_claims(&session, "work~shards/resting", |_| json!({"reason": "tired"})).await;
    assert_eq!(Shards::describe(&client, "work").await.unwrap().resting.len(), CLAIMS);

    // The override's key follows those of the calling processes.
    let _calling = large_claims(&session, "bank~calls/calling", |_| json!({})).await;
    Upstream::force(&client, "bank", Force::Open, "maintenance").await.unwrap();
    assert!(format!("{:?}", Upstream::status(&client, "bank").await.unwrap()).contains("maintenance"));
}

#[tokio::test]
async fn a_list_of_ended_runs_says_that_it_is_cut() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let puts = (0..101).map(|number| Op::put(format!("order~saga/done/{number}"), "{}"));
    cluster.client().await.kv().txn(puts.fold(Txn::new(), Txn::then)).await.unwrap();
    let list = ["saga", "list", "order", "--ended"];
    assert_eq!(cli.objects(&list).await.len(), 100);
    assert!(text(&cli.run(&list).await.stderr).contains("these are the last 100 runs"));
    assert_eq!(cli.objects(&[&list[..], &["--limit", "200"]].concat()).await.len(), 101);
}

#[tokio::test]
async fn a_bulk_action_that_breaks_off_names_the_runs_that_are_left() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let (client, home) = (cluster.client().await, tempfile::tempdir().unwrap());
    for id in ["a", "b", "c"] {
        Runs::of(&client, "order").unwrap().start(id, &json!({})).await.unwrap();
    }
    let password = crate::common::write_file(home.path(), "password", "secret");
    let cli = cli.at_home(home.path());
    cli.text(&["role", "put", "reader", "--read", "order*"]).await;
    cli.text(&["user", "add", "reader", "--role", "reader", "--password-file", &password]).await;
    cli.text(&["access", "on", "--admin", "root", "--password-file", &password]).await;
    cli.text(&["login", "reader", "--password-file", &password]).await;
    let refused = cli.fails(1, &["saga", "undo", "order", "--all"]).await;
    assert!(refused.to_string().contains("the undo isn't confirmed for: a b c"), "{refused}");
}
