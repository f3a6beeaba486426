//! Tests the test kit against the real server. `stops.rs` is the manual's example.

mod stops;

use std::{env, net::TcpStream, process::Command, time::Duration};

use ringfence_client::Loss;
use ringfence_testing::TestServer;

/// A TTL that never runs out during a test.
const LONG_TTL: Duration = Duration::from_secs(1800);

#[test]
fn the_manual_shows_the_example() {
    assert!(include_str!("../../../../../docs/testing-your-code.md").contains(include_str!("stops.rs")));
}

#[tokio::test]
async fn a_lock_outlasts_a_killed_leader_but_not_a_long_outage() {
    let server = TestServer::start().await;
    let client = server.client();
    let long = client.lock("long").ttl(LONG_TTL).acquire().await.unwrap();
    server.kill_leader().await;
    let short = client.lock("short").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    assert_eq!(server.outage(short.lost()).await, Loss::Lapsed);
    assert!(client.locks().validate("long", long.token()).await.unwrap().owner);
}

#[tokio::test]
async fn a_dropped_server_closes_its_port() {
    let endpoint = TestServer::start().await.endpoint().to_owned();
    assert!(TcpStream::connect(endpoint).is_err());
}

#[tokio::test]
#[should_panic(expected = "nobody holds the lock \"free\"")]
async fn a_free_lock_cannot_be_lost() {
    TestServer::start().await.lose("free").await;
}

#[test]
fn a_missing_server_is_named() {
    let mut test = Command::new(env::current_exe().unwrap());
    let output = test.args(["stops::", "--nocapture"]).env("RINGFENCED", "/missing/ringfenced").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("\"/missing/ringfenced\" can't be run") && said.contains("set RINGFENCED"), "{said}");
}
