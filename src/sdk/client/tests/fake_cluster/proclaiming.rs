//! Proclaiming through members that lack `ProclaimOnce`, as the fakes and versions before 0.3.0 do.

use ringfence_client_fake::{client, cluster};

#[tokio::test]
async fn a_session_proclaims_through_older_members() {
    let (fake, nodes) = cluster();
    let guard = client(&nodes).await.lock("boss").acquire().await.unwrap();
    guard.session().proclaim("boss", guard.token(), "ready").await.unwrap();
    assert_eq!(fake.queue(b"boss")[0].value, "ready");
}
