//! Background work outlasts refusals and panics, or says that it has ended.

use std::{
    iter::repeat_n,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ringfence_client::{Client, SessionOptions, WatchOptions};
use ringfence_client_fake::{Fault, Node, builder, cluster, connected, faults, status};
use tonic::Code;

use crate::patience::{until, within};

#[tokio::test]
async fn a_latch_outlasts_a_stale_token_and_says_why_it_does_not_lead() {
    let (fake, nodes, client) = connected().await;
    faults(&nodes, "campaign", repeat_n(Fault::Refuse(status(Code::Unauthenticated, "UNIDENTIFIED")), 4));
    let latch = client.latch("e").start();
    until(&fake, |_| latch.obstacle().is_some_and(|error| error.kind() == "UNIDENTIFIED")).await;
    within(latch.wait_for_leadership()).await.unwrap();
    assert_eq!(latch.obstacle(), None);
}

/// Returns a client whose calls panic while the flag is set.
fn fragile(nodes: &[Node]) -> (Client, Arc<AtomicBool>) {
    let panics = Arc::new(AtomicBool::new(false));
    let flag = panics.clone();
    let trace = move || if flag.load(Ordering::Relaxed) { panic!("planned") } else { None };
    // All tests share the thread for leases, and printing a backtrace would stall their renewals.
    (builder(nodes).without_lease_thread().traceparent(trace).build().unwrap(), panics)
}

#[tokio::test]
async fn renewals_and_latches_go_on_after_a_panic_and_streams_report_it() {
    let (fake, mut nodes) = cluster();
    let (client, panics) = fragile(&nodes);
    let session = client.open_session(SessionOptions::new().ttl(Duration::from_secs(600))).await.unwrap();
    let mut watcher = client.watch(WatchOptions::key("k")).await.unwrap();
    panics.store(true, Ordering::Relaxed);
    let renewal = tokio::spawn(async move { session.renew().await });
    let latch = client.latch("e").start();
    until(&fake, |_| latch.obstacle().is_some()).await;
    nodes.iter_mut().for_each(|node| {
        node.kill();
        node.restart();
    });
    assert!(within(watcher.next()).await.unwrap().unwrap_err().to_string().contains("panicked"));
    assert!(within(client.election("e").observe().next()).await.unwrap().is_err());
    panics.store(false, Ordering::Relaxed);
    within(renewal).await.unwrap().unwrap();
    within(latch.wait_for_leadership()).await.unwrap();
}

#[tokio::test]
async fn a_patient_watch_outwaits_the_clients_deadline() {
    let (_fake, mut nodes) = cluster();
    nodes.iter_mut().for_each(Node::kill);
    let client = builder(&nodes).deadline(Duration::from_secs(1)).build().unwrap();
    let start_late = async {
        for _ in 0..2 {
            client.watch(WatchOptions::key("k")).await.unwrap_err();
        }
        nodes.iter_mut().for_each(Node::restart);
    };
    tokio::join!(within(client.watch_when_available(WatchOptions::key("k"))), start_late).0.unwrap();
}
