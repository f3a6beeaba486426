//! The client's work on the thread for leases neither trails nor calls the application.

use std::sync::{Arc, Mutex};

use ringfence_client_fake::{builder, cluster};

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
