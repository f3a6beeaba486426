//! A client with a token uses links, under the same rules as over gRPC.

use std::{fs, time::Duration};

use ringfence_client::{Client, Credentials, Error, WatchOptions};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, http,
    wait::{poll, until, within},
};

use super::logins::{PASSWORD, enforce};

const HOUR: Duration = Duration::from_secs(3600);

/// Waits until a put is refused with these words.
async fn refused(client: &Client, key: &str, words: &str) {
    until(words, async || match client.kv().put(key, "").await {
        Err(Error::Refused { reason, message, .. }) if format!("{reason} {message}").contains(words) => Ok(()),
        other => Err(other),
    })
    .await;
}

#[tokio::test]
async fn a_link_follows_its_token_through_roles_revocation_renewal_and_expiry() {
    let place = tempfile::tempdir().unwrap();
    let (log, file) = (place.path().join("audit.log"), place.path().join("token"));
    let cluster =
        TestCluster::of(Cluster::builder().nodes(1).http().setting("audit_log", log.display().to_string())).await;
    let anonymous = cluster.client().await;
    enforce(&cluster, &["alice", "bob"]).await;
    let login = async |user, life| anonymous.access().login(user, PASSWORD, life).await.unwrap();
    let with = |credentials| cluster.client_builder().credentials(credentials).build().unwrap();
    let root = with(Credentials::token(login("root", HOUR).await)).access();
    let brief = with(Credentials::token(login("bob", Duration::from_secs(3)).await));
    // This opens the link, usually before the token expires.
    let _ = brief.kv().put("bob/brief", "").await;

    fs::write(&file, login("alice", HOUR).await).unwrap();
    let client = with(Credentials::token_file(&file));
    until("a put on a link", async || {
        client.kv().put("alice/a", "").await.unwrap();
        let figures = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
        figures.contains(r#"door="link",method="Kv/Put",outcome="ok""#).then_some(()).ok_or("none")
    })
    .await;
    let mut watcher = client.watch(WatchOptions::prefix("alice/")).await.unwrap();
    assert!(matches!(client.watch(WatchOptions::prefix("bob/")).await, Err(Error::Refused { .. })));
    refused(&client, "bob/a", "FORBIDDEN").await;
    let is_refusal = |line: &str| line.contains("alice") && line.contains("bob/a");
    poll("the audit trail", async || fs::read_to_string(&log).unwrap(), |trail| trail.lines().any(is_refusal)).await;
    root.change_roles("alice", &["bob".to_owned()], &[]).await.unwrap();
    client.kv().put("bob/a", "").await.unwrap();

    root.set_password("alice", Some("another")).await.unwrap();
    assert!(matches!(client.kv().put("alice/a", "").await, Err(Error::Refused { .. })));
    assert!(within("the watch's end", watcher.next()).await.unwrap().is_err());

    fs::write(&file, login("bob", HOUR).await).unwrap();
    until("the new token", async || client.kv().put("bob/a", "").await).await;
    refused(&client, "alice/a", "FORBIDDEN").await;
    refused(&with(Credentials::token("nonsense")), "bob/a", "wasn't issued").await;
    refused(&brief, "bob/brief", "has expired").await;
}
