//! Tests members whose states differ, after a bug or a rolled-back disk.

use std::{fs, path::Path, time::Duration};

use ringfence_consensus::{AlarmKind, Consensus as _, Membership as _};
use ringfence_core::Entry;

use super::{fixtures::copy_directory, harness::*};

/// Changes a node's state without a log entry, as a bug in `apply` would.
fn corrupt(running: &Running, value: &'static str) {
    let (index, mut state) = running.replica.state();
    state.apply(&Entry { requests: vec![put("bug", value)], ..Entry::default() });
    running.replica.install(index, state);
}

async fn quarantined(running: &Running) {
    until("the quarantine", || alarms(running).contains(&AlarmKind::Quarantined) && running.node.is_apart()).await;
}

/// Stops a follower, copies its directory, and restarts the follower. Returns the follower's id.
async fn copy_a_follower(plan: &Plan, nodes: &mut Vec<Running>, to: &Path) -> u64 {
    let follower = nodes.remove((leader(nodes).await + 1) % nodes.len());
    let id = follower.id();
    kill(follower).await;
    copy_directory(&plan.disks.directory(id), to);
    nodes.push(plan.start(id).await);
    id
}

async fn roll_back(plan: &Plan, id: u64, copy: &Path) -> Running {
    fs::remove_dir_all(plan.disks.directory(id)).unwrap();
    fs::rename(copy, plan.disks.directory(id)).unwrap();
    plan.start(id).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_differs_is_quarantined_until_its_disk_is_emptied() {
    let plan = Plan::on_sled(3);
    let mut nodes = plan.start_settled().await;
    let at = leader(&nodes).await;
    corrupt(&nodes[at], "x");
    propose(&nodes, vec![put("next", "1")]).await;
    let odd = nodes.remove(at);
    let id = odd.id();
    quarantined(&odd).await;
    let index = propose(&nodes, vec![put("without it", "1")]).await;
    assert!(odd.node.read_index().await.is_err());

    // The restart rebuilds a correct state, so the member stays quarantined only because the
    // quarantine was stored on disk.
    odd.stop().await;
    let odd = plan.start(id).await;
    assert_eq!((alarms(&odd), odd.node.is_apart()), (vec![AlarmKind::Quarantined], true));
    odd.stop().await;
    let report = crate::offline::check::check(&plan.disks.directory(id), tempfile::tempdir().unwrap().path()).unwrap();
    assert!(report.quarantined && !report.refused && report.damage[0].what.contains("quarantined"), "{report:?}");

    fs::remove_dir_all(plan.disks.directory(id)).unwrap();
    nodes.push(plan.start(id).await);
    applied(&nodes[2], index).await;
    until("its readmission", || !nodes[2].node.is_apart()).await;
    until("all alarms to end", || nodes.iter().all(|running| alarms(running).is_empty())).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_that_agrees_all_keep_voting() {
    let plan = Plan::in_memory(3);
    let nodes = plan.start_settled().await;
    nodes.iter().zip(["x", "y", "z"]).for_each(|(running, value)| corrupt(running, value));
    propose(&nodes, vec![put("next", "1")]).await;
    let differs = |running: &&Running| alarms(running) == [AlarmKind::Differs];
    until("both followers to notice", || nodes.iter().filter(differs).count() == 2).await;
    for follower in nodes.iter().filter(differs) {
        let leader = nodes[leader(&nodes).await].id();
        assert!(follower.node.forward_read_index(leader, PATIENCE).await.is_err());
    }
    propose(&nodes, vec![put("still", "1")]).await;
    assert!(nodes.iter().all(|running| !running.node.is_apart()));
    stop_all(nodes).await;
}

/// Makes a majority lose five writes. Returns it, and the id of the stopped member that has them.
async fn lose_writes(plan: &Plan) -> (Vec<Running>, u64) {
    let aside = tempfile::tempdir().unwrap();
    let (mut nodes, copy) = (plan.start_settled().await, aside.path().join("copy"));
    let rolled_back = copy_a_follower(plan, &mut nodes, &copy).await;
    let late = nodes.remove(usize::from(nodes[0].node.leadership().is_me));
    let (late_id, keeper) = (late.id(), nodes[0].id());
    kill(late).await;
    for _ in 0..5 {
        applied(&nodes[0], propose(&nodes, vec![put("lost", "1")]).await).await;
    }
    for running in nodes {
        kill(running).await;
    }
    (vec![roll_back(plan, rolled_back, &copy).await, plan.start(late_id).await], keeper)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_another_history_is_quarantined_although_the_majority_has_dropped_its_old_hashes() {
    let plan = Plan::on_sled(3);
    let (nodes, keeper) = lose_writes(&plan).await;
    for _ in 0..30 {
        put_everywhere(&nodes, "instead", "1").await;
    }
    // A member that starts from a snapshot has no earlier hashes.
    let mut restarted = Vec::new();
    for running in nodes {
        let id = running.id();
        running.node.snapshot().await;
        until("the snapshot", || running.node.status().snapshot >= 30).await;
        kill(running).await;
        restarted.push(plan.start(id).await);
    }
    put_everywhere(&restarted, "restarted", "1").await;

    let keeper = plan.start(keeper).await;
    quarantined(&keeper).await;
    put_everywhere(&restarted, "later", "1").await;
    stop_all(restarted.into_iter().chain([keeper])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_writes_that_a_rolled_back_majority_lacks_stops_serving() {
    let plan = Plan::on_sled(3);
    let (mut nodes, keeper) = lose_writes(&plan).await;
    same_everywhere(&nodes, propose(&nodes, vec![put("instead", "1")]).await).await;

    // Run only the leader and `keeper`, which still has the lost write. A new write must not
    // commit, because `keeper` must not acknowledge entries that it doesn't store.
    let away = nodes.remove(1 - leader(&nodes).await);
    let away_id = away.id();
    kill(away).await;
    let keeper = plan.start(keeper).await;
    until("the difference", || alarms(&keeper) == [AlarmKind::Differs]).await;
    let leading = &nodes[leader(&nodes).await].node;
    let unsafe_write = leading.propose(entry("alone"));
    assert!(!matches!(tokio::time::timeout(Duration::from_secs(1), unsafe_write).await, Ok(Ok(_))));

    nodes.push(plan.start(away_id).await);
    quarantined(&keeper).await;
    assert_eq!(value(&keeper, "lost").as_deref(), Some(&b"1"[..]), "the evidence stays");
    propose(&nodes, vec![put("later", "1")]).await;
    stop_all(nodes.into_iter().chain([keeper])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_reports_a_follower_that_lost_acknowledged_entries() {
    // The leader must keep its term while the follower restarts.
    let plan = Plan { election_timeout_ms: 3000, ..Plan::on_sled(3) };
    let aside = tempfile::tempdir().unwrap();
    let (mut nodes, copy) = (plan.start_settled().await, aside.path().join("copy"));
    let id = copy_a_follower(&plan, &mut nodes, &copy).await;
    let index = propose(&nodes, vec![put("acknowledged", "1")]).await;
    let at = leader(&nodes).await;
    until("the acknowledgement", || nodes[at].node.status().lags.get(&id) == Some(&0)).await;
    assert_eq!(alarms(&nodes[at]), []);
    kill(nodes.remove(2)).await;
    nodes.push(roll_back(&plan, id, &copy).await);
    until("the alarm", || alarms(&nodes[at]) == [AlarmKind::LogReverted]).await;
    same_everywhere(&nodes, index).await;
    stop_all(nodes).await;
}
