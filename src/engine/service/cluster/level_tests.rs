//! Tests that a request which needs a newer feature level than the cluster has is refused before it
//! enters the log. Older members would stop when they read such a request.

use ringfence_core::{Command, Op, Put, Refusal, Reply, Txn, levels::LEVEL_ETCD};

use crate::{ServiceError, fake::*};

fn nested() -> Command {
    let inner = Txn { then: vec![Op::Put(Put::new("key", "value"))], ..Txn::default() };
    txn([Op::Txn(inner)])
}

#[tokio::test]
async fn a_request_above_the_feature_level_never_enters_the_log() {
    let (cluster, service) = service_at(LEVEL_ETCD - 1);
    let entries = cluster.fake.batches().len();
    let refusal = Refusal::LevelTooLow { needed: LEVEL_ETCD, level: LEVEL_ETCD - 1 };
    assert_eq!(service.write(nested(), None).await, Err(ServiceError::Refused(refusal)));
    assert_eq!(cluster.fake.batches().len(), entries);

    cluster.apply([Command::RaiseLevel { level: LEVEL_ETCD }]);
    assert!(matches!(service.write(nested(), None).await, Ok(Reply::Txn(_))));
}

#[tokio::test]
async fn a_member_that_is_behind_asks_for_the_level_before_it_refuses() {
    let (cluster, service) = service_at(LEVEL_ETCD - 1);
    cluster.fake.lead(NOBODY);
    let write = tokio::spawn(async move { service.write(nested(), None).await });
    settle().await;
    assert!(!write.is_finished(), "the member doesn't know the cluster's level yet");
    cluster.apply([Command::RaiseLevel { level: LEVEL_ETCD }]);
    cluster.fake.lead(ME);
    assert!(matches!(write.await.unwrap(), Ok(Reply::Txn(_))));
}
