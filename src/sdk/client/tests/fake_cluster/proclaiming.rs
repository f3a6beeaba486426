//! Tests of proclaiming through members that don't support `ProclaimOnce`. The fake members don't,
//! and neither do versions before 0.3.0.

use ringfence_client_fake::{client, cluster};

#[tokio::test]
async fn a_session_proclaims_through_older_members() {
    let (fake, nodes) = cluster();
    let guard = client(&nodes).await.lock("boss").acquire().await.unwrap();
    guard.session().proclaim("boss", guard.token(), "ready").await.unwrap();
    assert_eq!(fake.queue(b"boss")[0].value, "ready");
}
