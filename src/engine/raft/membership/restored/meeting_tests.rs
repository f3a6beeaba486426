//! Tests what a restored member stores and reports after a call, or after a round of calls.

use super::*;
use crate::{
    DataPlace,
    tests::{
        fixtures::open_disk,
        harness::{Plan, Running},
    },
};

const MOMENT: Duration = Duration::from_millis(1);

fn origin() -> Origin {
    Origin { backup: 7, ..Origin::default() }
}

/// Returns the meeting of member 2, whose disk is restored. The node itself decides nothing.
async fn restored() -> (Running, Meeting) {
    let plan = Plan::in_memory(2);
    let disk = open_disk(2, DataPlace::Memory(plan.disks.disk(2).clone())).unwrap();
    disk.identity.change(|identity| (identity.restored, identity.origin) = (true, Some(origin()))).await.unwrap();
    disk.log.close().await;
    let running = plan.start(2).await;
    let meeting = Meeting::new(running.node.parts());
    (running, meeting)
}

fn candidate(id: u64) -> Standing {
    let pledge = Pledge { candidate: id, founding: 100 + id, ..Pledge::default() };
    Standing { stage: Stage::Restored.into(), origin: Some(origin()), pledge: Some(pledge) }
}

fn round(member: u64, answer: Standing) -> Round {
    Round { answers: [(member, answer)].into(), silent: vec![4] }
}

async fn step(meeting: &Meeting, round: &Round, waited: Duration) -> Standing {
    meeting.decide(&meeting.standing().await, round, waited).await.unwrap();
    meeting.standing().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_founds_only_after_it_has_listened_for_the_silent_members() {
    let (running, meeting) = restored().await;
    let blank = Standing { stage: Stage::Blank.into(), ..Standing::default() };
    let pledge = step(&meeting, &round(3, blank.clone()), Duration::ZERO).await.pledge.expect("it stands");
    let majority = round(3, Standing { pledge: Some(pledge.clone()), ..blank });
    let listens = meeting.parts.settings.listens_before_founding;
    assert_eq!(step(&meeting, &majority, listens - MOMENT).await.stage(), Stage::Restored);
    let founded = step(&meeting, &majority, listens).await;
    assert_eq!(founded.stage(), Stage::TakesPart);
    assert_eq!(founded.origin, Some(Origin { founding: pledge.founding, has_seen_cluster: true, ..origin() }));
    assert_eq!(founded.pledge, Some(pledge), "its members would take themselves for free");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pledge_outlasts_a_restart() {
    let plan = Plan::in_memory(3);
    for caller in [2, 1] {
        let running = plan.start(3).await;
        let answer = Meeting::new(running.node.parts()).answer(caller, &candidate(caller)).await.unwrap();
        assert_eq!(answer.pledge, candidate(2).pledge);
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_from_before_a_pledge_doesnt_end_it() {
    let (running, meeting) = restored().await;
    let (before, undecided) = (meeting.standing().await, round(1, Standing { pledge: None, ..candidate(1) }));
    meeting.answer(1, &candidate(1)).await.unwrap();
    meeting.decide(&before, &undecided, Duration::ZERO).await.unwrap();
    assert_eq!(meeting.standing().await.pledge, candidate(1).pledge);
    assert_eq!(step(&meeting, &undecided, Duration::ZERO).await.pledge, None);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_remembers_a_cluster_that_it_has_heard() {
    let (running, meeting) = restored().await;
    let serving = round(3, Standing { stage: Stage::TakesPart.into(), ..candidate(3) });
    assert!(step(&meeting, &serving, Duration::ZERO).await.origin.unwrap().has_seen_cluster);
    running.stop().await;
}

#[test]
fn a_member_says_what_it_waits_for_only_after_a_while() {
    let all_answer = Round { silent: Vec::new(), ..round(1, candidate(1)) };
    for (next, round, words) in [
        (Next::Follow(1), &round(1, candidate(1)), "same backup as member 1"),
        (Next::Follow(4), &round(1, candidate(1)), "member 4, which doesn't answer"),
        (Next::AwaitMajority, &round(1, candidate(1)), "no answer from member 4"),
        (Next::AwaitMajority, &all_answer, "to join it"),
    ] {
        assert_eq!(waits_for(&next, &origin(), round, QUIET_FOR - MOMENT), None);
        let said = waits_for(&next, &origin(), round, QUIET_FOR).unwrap();
        assert!(said.contains(words), "{said}");
    }
}
