//! Waits and cleanups in outages.

use std::{iter::repeat_n, time::Duration};

use ringfence_client::{Error, RetryPolicy};
use ringfence_client_fake::{Fault, Node, builder, client, cluster, connected, faults, no_leader};

use crate::patience::{until, within};

#[tokio::test]
async fn an_unlimited_wait_and_a_cleanup_continue_after_a_call_runs_out_of_attempts() {
    let (cluster, nodes) = cluster();
    let client = builder(&nodes).retry(RetryPolicy { attempts_max: 3, ..Default::default() }).build().unwrap();
    faults(&nodes, "open", repeat_n(no_leader(), 3));
    faults(&nodes, "close", repeat_n(no_leader(), 3));
    drop(within(client.lock("l").acquire()).await.unwrap());
    until(&cluster, |cluster| cluster.sessions() == 0).await;
}

#[tokio::test]
async fn the_shortest_wait_gets_a_free_lock_and_names_a_held_one() {
    let (cluster, _nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    for lock in [client.lock("job"), client.lock("job").session(&session)] {
        let lock = lock.wait(Duration::from_nanos(1));
        let guard = lock.clone().acquire().await.unwrap();
        let error = lock.clone().acquire().await.unwrap_err();
        assert!(matches!(&error, Error::Timeout { message } if message.contains("job")), "{error:?}");
        assert_eq!(cluster.queue(b"job").len(), 1, "a claim left behind would get the lock at its release");
        assert!(lock.try_acquire().await.unwrap_err().to_string().contains("job"));
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_silent_or_dead_cluster_is_not_reported_as_contention() {
    let (_cluster, mut nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    let lock = client.lock("job").wait(Duration::from_millis(50));
    faults(&nodes, "acquire", repeat_n(Fault::Hang, 100));
    faults(&nodes, "try_acquire", repeat_n(Fault::Hang, 100));
    faults(&nodes, "members", repeat_n(Fault::Hang, 100));
    let silent = lock.clone().session(&session).acquire().await;
    nodes.iter_mut().for_each(Node::kill);
    for result in [silent, lock.acquire().await] {
        assert!(matches!(&result, Err(Error::Unavailable { message }) if message.contains("job")), "{result:?}");
    }
}

#[tokio::test]
async fn a_wait_finds_the_only_healthy_member_among_silent_ones() {
    let (cluster, mut nodes) = cluster();
    nodes.extend((4..=5).map(|id| Node::start(id, &cluster)));
    let client = client(&nodes).await;
    let session = client.open_session(Default::default()).await.unwrap();
    faults(&nodes[..4], "acquire", repeat_n(Fault::Hang, 100));
    faults(&nodes[..4], "members", repeat_n(Fault::Hang, 100));
    cluster.lead(5);
    let _guard = client.lock("l").session(&session).acquire().await.unwrap();
    assert!(nodes[1..4].iter().all(|node| node.calls("acquire") == 0), "it went straight to the new leader");
}
