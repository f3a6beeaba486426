//! The client's work on the thread for leases neither trails nor calls the application.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use ringfence_client::Error;
use ringfence_client_fake::{Fault, builder, cluster, connected, faults};

#[tokio::test]
async fn trying_a_lock_does_not_overtake_the_sessions_own_withdrawal() {
    let (fake, nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    let lock = || client.lock("l").session(&session);
    let slow_release = || faults(&nodes, "release", [Fault::Slow(Duration::from_millis(300))]);
    let holder = client.lock("l").acquire().await.unwrap();
    slow_release();
    let error = lock().wait(Duration::from_millis(50)).acquire().await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error:?}");
    fake.close(holder.session().id()).unwrap();
    let guard = lock().try_acquire().await.unwrap();
    slow_release();
    drop(guard);
    drop(lock().try_acquire().await.unwrap());
}

#[tokio::test]
async fn only_the_applications_threads_ask_for_its_trace() {
    let (_fake, nodes) = cluster();
    let threads = Arc::new(Mutex::new(Vec::new()));
    let callers = threads.clone();
    let trace = move || {
        callers.lock().unwrap().push(std::thread::current().id());
        None
    };
    let client = builder(&nodes).traceparent(trace).build().unwrap();
    client.open_session(Default::default()).await.unwrap().renew().await.unwrap();
    client.flush().await;
    let mut threads = threads.lock().unwrap().clone();
    threads.dedup();
    assert_eq!(threads, [std::thread::current().id()]);
}
