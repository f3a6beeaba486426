//! Tests a restored member's decision after a round of calls.

use super::*;
use crate::{
    DataPlace,
    tests::{
        fixtures::open_disk,
        harness::{Plan, Running},
    },
};

const MOMENT: Duration = Duration::from_millis(1);

/// Returns the meeting of member 2, which has heard these members. The node itself decides nothing.
async fn meeting(heard: impl IntoIterator<Item = (u64, Standing)>) -> (Running, Meeting) {
    let running = Plan::in_memory(2).start(2).await;
    let meeting = Meeting::new(running.node.parts());
    meeting.known.lock().heard.extend(heard);
    (running, meeting)
}

fn standing(stage: Stage) -> Standing {
    Standing { stage: stage.into(), origin: Some(Origin::default()), ..Standing::default() }
}

fn round(answers: usize) -> Round {
    Round { answers, silent: vec![4] }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_founds_only_after_it_has_listened_for_the_silent_members() {
    let (running, meeting) = meeting([(3, standing(Stage::Blank))]).await;
    let listens = meeting.parts.settings.listens_before_founding;
    assert_eq!(meeting.decide(Origin::default(), &round(1), listens - MOMENT), (Origin::default(), false));
    let (origin, founds) = meeting.decide(Origin::default(), &round(1), listens);
    assert!(founds && origin.founding != 0 && origin.founded_wall_ms != 0 && origin.has_seen_cluster, "{origin:?}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_says_what_it_waits_for_only_after_a_while() {
    let rival = Standing { has_met: vec![4], ..standing(Stage::Blank) };
    for (heard, words) in [
        (Some((1, standing(Stage::Restored))), "waits to join"),
        (None, "waits for a majority"),
        (Some((3, rival)), "may have founded"),
    ] {
        let round = round(heard.iter().count());
        let (running, meeting) = meeting(heard).await;
        for (waited, is_said) in [(QUIET_FOR - MOMENT, false), (QUIET_FOR, true)] {
            meeting.decide(Origin::default(), &round, waited);
            assert_eq!(meeting.parts.participation.waits_for().unwrap().contains(words), is_said, "{words}");
        }
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_remembers_a_cluster_that_it_has_heard() {
    let (running, meeting) = meeting([(3, standing(Stage::TakesPart))]).await;
    let (origin, founds) = meeting.decide(Origin::default(), &round(1), Duration::ZERO);
    assert!(origin.has_seen_cluster && !founds);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_hear_of_the_cluster_as_soon_as_the_member_decides_to_found_it() {
    let plan = Plan::in_memory(2);
    let disk = open_disk(2, DataPlace::Memory(plan.disks.disk(2).clone())).unwrap();
    // Without an origin, the node itself decides nothing.
    disk.identity.change(|identity| identity.restored = true).await.unwrap();
    disk.log.close().await;
    let running = plan.start(2).await;
    let meeting = Meeting::new(running.node.parts());
    assert_eq!(meeting.answer(3, standing(Stage::Blank)).stage(), Stage::Restored);
    let (origin, _) = meeting.decide(Origin::default(), &round(1), Duration::MAX);
    let answer = meeting.answer(3, standing(Stage::Blank));
    assert_eq!((answer.stage(), answer.origin), (Stage::TakesPart, Some(origin)));
    running.stop().await;
}
