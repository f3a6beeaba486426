//! The client doesn't send requests that older members would misread.

use std::sync::Arc;

use ringfence_client::{Error, Result};

use ringfence_client_fake::{FakeCluster, Node, client};

fn is_refused<T: std::fmt::Debug>(result: Result<T>) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), "LEVEL_TOO_LOW", "{error:?}");
    assert!(error.to_string().contains("when all members run a version that knows it"), "{error}");
    assert!(matches!(error, Error::Refused { .. }));
}

#[tokio::test]
async fn the_client_refuses_requests_above_the_clusters_feature_level() {
    // Beside other members, a slow call would ask for the member list too.
    let fake = Arc::new(FakeCluster::default());
    let nodes = [Node::start(1, &fake)];
    fake.lead(1);
    let client = client(&nodes).await;
    let access = client.access();
    fake.raise_level(5);
    is_refused(access.add_password("web", "a long password").await);
    is_refused(access.retire_old_password("web").await);

    fake.raise_level(6);
    let is_sent = async || access.retire_old_password("web").await.is_err_and(|error| error.kind() != "LEVEL_TOO_LOW");
    assert!(is_sent().await);
    let before = nodes[0].calls("members");
    assert!(is_sent().await);
    assert_eq!(nodes[0].calls("members"), before, "a level never goes back");
}
