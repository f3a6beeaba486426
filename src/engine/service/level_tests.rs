//! A request that needs a newer feature level than the cluster has is refused before the log, since
//! older members would stop at it.

use ringfence_core::{Command, Entry, Op, Put, Refusal, Reply, Txn, levels::LEVEL_ETCD};

use crate::{
    Service, ServiceError,
    authorization::tests::service_in,
    proposer::fake::{ME, NOBODY, World, world},
};

/// A member whose feature level is one below that of nested transactions.
async fn behind() -> (World, Service) {
    let world = world(ME, 100);
    let service = service_in(&world, None);
    raise(&world, LEVEL_ETCD - 1);
    (world, service)
}

fn raise(world: &World, level: u32) {
    let requests = vec![Command::RaiseLevel { level }.into()];
    world.fake.apply(&Entry { requests, ..Entry::default() });
}

fn nested() -> Command {
    let inner = Txn { then: vec![Op::Put(Put::new("key", "value"))], ..Txn::default() };
    Command::Txn(Txn { then: vec![Op::Txn(inner)], ..Txn::default() })
}

#[tokio::test]
async fn a_request_above_the_feature_level_never_enters_the_log() {
    let (world, service) = behind().await;
    let entries = world.fake.batches().len();
    let refusal = Refusal::LevelTooLow { needed: LEVEL_ETCD, level: LEVEL_ETCD - 1 };
    assert_eq!(service.write(nested(), None).await, Err(ServiceError::Refused(refusal)));
    assert_eq!(world.fake.batches().len(), entries);

    raise(&world, LEVEL_ETCD);
    assert!(matches!(service.write(nested(), None).await, Ok(Reply::Txn(_))));
}

#[tokio::test]
async fn a_member_that_is_behind_asks_for_the_level_before_it_refuses() {
    let (world, service) = behind().await;
    world.fake.lead(NOBODY);
    let write = tokio::spawn(async move { service.write(nested(), None).await });
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(!write.is_finished(), "nobody has told it yet which level the cluster has");
    raise(&world, LEVEL_ETCD);
    world.fake.lead(ME);
    assert!(matches!(write.await.unwrap(), Ok(Reply::Txn(_))));
}
