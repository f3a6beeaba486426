//! Tests two clusters that have the same name, and the misconfigurations that create them.

use std::fs;

use ringfence_consensus::{Admin, AlarmKind, Consensus as _, Membership as _};
use ringfence_core::Command;
use ringfence_proto::{
    peer::{Sender, ShareDisksRequest, StatusRequest},
    storage::{DiskRecord, LogId},
};

use super::harness::*;
use crate::{
    NodeSettings,
    network::pool::{Lane, Pool},
};

async fn join(plan: &Plan, id: u64) -> Running {
    start(NodeSettings { joins: true, ..plan.settings(id) }).await.unwrap()
}

async fn lone_founder(plan: &Plan, instance: u64) -> Vec<Running> {
    let nodes = vec![plan.start(1).await];
    nodes[0].node.bootstrap(vec![plan.member(1)]).unwrap();
    propose(&nodes, vec![Command::SetInstance { instance }.into()]).await;
    nodes
}

/// Grows a cluster from member 1, which is configured as the only founder.
async fn grown(plan: &Plan) -> Vec<Running> {
    let mut nodes = lone_founder(plan, 7).await;
    assert_eq!(alarms(&nodes[0]), []);
    for id in [2, 3] {
        nodes.push(join(plan, id).await);
        once_ready(|| nodes[0].node.admin(Admin::AddLearner(plan.member(id)))).await.unwrap();
        assert_eq!(alarms(&nodes[0]), [AlarmKind::UnsafeFounding]);
        until("its admission", || nodes.iter().all(|running| !running.node.is_apart())).await;
        once_ready(|| nodes[0].node.admin(Admin::Promote { id, force: true })).await.unwrap();
    }
    same_everywhere(&nodes, propose(&nodes, vec![put("acknowledged", "1")]).await).await;
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrongly_founded_cluster_and_the_original_refuse_each_other() {
    let plan = Plan::on_sled(3);
    for running in grown(&plan).await {
        kill(running).await;
    }
    fs::remove_dir_all(plan.disks.directory(1)).unwrap();
    let second = lone_founder(&plan, 8).await;
    let term = second[0].node.status().term;

    let first = vec![join(&plan, 2).await, join(&plan, 3).await];
    same_everywhere(&first, propose(&first, vec![put("first", "1")]).await).await;
    let all = || first.iter().chain(&second);
    until("all to report it", || all().all(|running| alarms(running) == [AlarmKind::OtherInstance])).await;
    propose(&second, vec![put("second", "1")]).await;
    assert_eq!(second[0].node.status().term, term);
    assert_eq!((value(&second[0], "first"), value(&first[0], "second")), (None, None));
    assert!(value(&first[0], "acknowledged").is_some());
    stop_all(first.into_iter().chain(second)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_sender_that_proves_its_instance_can_declare_a_disk_replaced() {
    let plan = Plan::in_memory(1);
    let nodes = lone_founder(&plan, 7).await;
    let pool = Pool::new(CLUSTER, 2, Default::default());
    let sender = Sender { disk: 2, ..pool.sender(1) };
    let mut client = pool.client(&plan.member(1).peer_address, Lane::Forward).unwrap();
    let record = DiskRecord { node: 1, disk: 1, since: Some(LogId { term: 100, node: 2, index: 100 }) };
    let status = |instance| StatusRequest {
        sender: Some(Sender { instance, to_disk: Some(record), ..sender }),
        ..StatusRequest::default()
    };
    assert!(client.status(status(0)).await.is_err());
    assert!(client.share_disks(ShareDisksRequest { sender: Some(sender), disks: vec![record] }).await.is_err());
    assert_eq!(nodes[0].node.status().waits_for, None);
    client.status(status(7)).await.unwrap();
    assert!(nodes[0].node.status().waits_for.is_some_and(|why| why.contains("a disk that was replaced")));
    stop_all(nodes).await;
}
