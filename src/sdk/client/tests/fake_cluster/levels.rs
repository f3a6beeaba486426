//! The client doesn't send requests that older members would misread.

use std::sync::Arc;

use ringfence_client::{Compare, DeleteOptions, Error, GetOptions, Op, PutOptions, Result, Txn};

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
    let kv = client.kv();
    kv.put("key", "value").await.unwrap();
    let revision = fake.revision();

    is_refused(kv.put_with("key", "", PutOptions::new().keep_value()).await);
    is_refused(kv.delete_with(DeleteOptions::from_key("key")).await);
    is_refused(kv.get_with(GetOptions::prefix("").modified_in(..9)).await);
    is_refused(kv.txn(Txn::new().when(Compare::absent("").each_with_prefix())).await);
    is_refused(kv.txn(Txn::new().then(Op::txn(Txn::new()))).await);
    is_refused(client.locks().set_permits("pool", Some(3)).await);
    assert_eq!((fake.revision(), nodes.iter().map(|node| node.calls("put")).sum()), (revision, 1));

    fake.raise_level(2);
    kv.put_with("key", "", PutOptions::new().keep_session()).await.unwrap();
    let asked = || nodes.iter().map(|node| node.calls("members")).sum::<u64>();
    let before = asked();
    kv.put_with("key", "", PutOptions::new().keep_session()).await.unwrap();
    assert_eq!(asked(), before, "a level never goes back");
}
