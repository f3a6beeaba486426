//! Certificates that are renewed on disk while everything runs.

use std::{fs, path::Path};

use ringfence_client::{Client, Error};
use ringfence_cluster::certs::{self, Authority, LOCAL_NAMES, Use, Validity};
use ringfence_harness::{
    TestCluster,
    wait::{poll, until},
};
use tempfile::TempDir;

use super::tls::secured;

/// Creates a second CA in a new directory, with a certificate for each of three nodes and for a
/// client.
fn another() -> (TempDir, Authority) {
    let place = tempfile::tempdir().unwrap();
    let authority = Authority::open(place.path()).unwrap();
    authority.sign_all(3, &LOCAL_NAMES, Validity::Days(1)).unwrap();
    (place, authority)
}

/// Replaces a certificate and its key one file at a time, as an operator would.
fn replace(from: &Path, to: &Path, name: &str) {
    let (from, to) = (certs::of_name(from, name), certs::of_name(to, name));
    fs::copy(from.key, to.key).unwrap();
    fs::copy(from.cert, to.cert).unwrap();
}

/// Returns a new client for one node, with the certificates in `directory`.
fn client_of(cluster: &TestCluster, id: u64, directory: &Path) -> Client {
    Client::builder([cluster.node(id).endpoint()]).tls(certs::client_options(directory)).build().unwrap()
}

/// Waits until the node serves a client with the certificates in `directory`.
async fn is_served(cluster: &TestCluster, id: u64, directory: &Path) {
    until("the node to serve the client", async || client_of(cluster, id, directory).kv().put("k", "v").await).await;
}

#[tokio::test]
async fn a_whole_cluster_moves_to_another_ca_without_a_restart() {
    let cluster = secured(3).await;
    let own = cluster.certs();
    let (place, _) = another();
    let old = fs::read_to_string(own.join("ca.pem")).unwrap();
    let new = fs::read_to_string(place.path().join("ca.pem")).unwrap();
    // This client stays connected throughout. Keep a copy of its old certificate files for later
    // checks.
    let client = cluster.client().await;
    let kept = tempfile::tempdir().unwrap();
    for name in ["ca.pem", "client.pem", "client.key"] {
        fs::copy(own.join(name), kept.path().join(name)).unwrap();
    }
    client.kv().put("a", "1").await.unwrap();

    // First make the members trust both CAs. Then replace the certificates, one member after the
    // other.
    fs::write(own.join("ca.pem"), format!("{old}{new}")).unwrap();
    for id in 1..=3 {
        is_served(&cluster, id, kept.path()).await;
    }
    for (id, name) in [(1, "node1"), (2, "node2"), (3, "node3")] {
        replace(place.path(), &own, name);
        // A client that knows only the new CA is served, which proves that the node uses its new
        // certificate.
        is_served(&cluster, id, place.path()).await;
    }
    replace(place.path(), &own, "client");
    // Finally, remove the old CA.
    fs::write(own.join("ca.pem"), &new).unwrap();
    for id in 1..=3 {
        until("the old certificate to be refused", async || {
            let trusting_both = kept.path().join("both.pem");
            fs::write(&trusting_both, format!("{old}{new}")).unwrap();
            let options = certs::client_options(kept.path()).ca_file(trusting_both);
            let stranger = Client::builder([cluster.node(id).endpoint()]).tls(options).build().unwrap();
            match stranger.kv().get("a").await {
                Err(Error::Untrusted { message }) => Ok(message),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    // A restarted member trusts only the new CA, and can still communicate with the other members
    // in both directions.
    let leader = cluster.leader().await;
    cluster.node(leader).kill().await.unwrap();
    // A write in flight to the killed leader may be lost.
    until("a write without the leader", async || client.kv().put("b", "2").await).await;
    cluster.revive(leader).await;
    assert_eq!(cluster.raw(leader).get("b").await.unwrap().as_deref(), Some("2"));
    assert_eq!(client.kv().get("a").await.unwrap().unwrap().value, "1");
    for node in cluster.nodes().iter().filter(|node| node.id() != leader) {
        assert!(node.log_tail(1000).contains("certificates were renewed"), "{}", node.log_tail(1000));
    }
}

#[tokio::test]
async fn a_broken_renewal_keeps_the_old_certificate_until_it_is_fixed() {
    let cluster = secured(1).await;
    let own = cluster.certs();
    let (place, _) = another();
    let cert = certs::of_name(&own, "node1").cert;
    let both = [own.join("ca.pem"), place.path().join("ca.pem")].map(|path| fs::read_to_string(path).unwrap()).concat();
    fs::write(&cert, "-----BEGIN CERTIFICATE-----\nhalf of it").unwrap();
    let complaints = async || cluster.node(1).log_tail(1000).matches("the previous ones stay in use").count();
    poll("the complaint", complaints, |count| *count >= 2).await;
    is_served(&cluster, 1, &own).await;
    // An expired certificate is rejected too.
    let authority = Authority::open(&own).unwrap();
    authority.sign("node1", &LOCAL_NAMES, Use::Node, Validity::Expired).unwrap();
    poll("the other complaint", complaints, |count| *count >= 3).await;
    is_served(&cluster, 1, &own).await;

    fs::write(own.join("ca.pem"), &both).unwrap();
    replace(place.path(), &own, "node1");
    is_served(&cluster, 1, place.path()).await;
}

#[tokio::test]
async fn a_client_takes_its_new_certificate_for_its_next_connection() {
    let cluster = secured(1).await;
    let client = cluster.client().await;
    client.kv().put("a", "1").await.unwrap();
    let (place, _) = another();
    let own = cluster.certs();
    for name in ["client", "node1"] {
        replace(place.path(), &own, name);
    }
    fs::copy(place.path().join("ca.pem"), own.join("ca.pem")).unwrap();
    // The restarted server no longer trusts the old CA, so the client must load its new
    // certificates.
    cluster.restart(1).await.unwrap();
    until("the client to be served", async || client.kv().put("b", "2").await).await;
}
