//! A stuck run reports its cause, blocks no other run, and follows an operator's commands.

use std::time::Duration;

use ringfence_harness::wait::{until, within};
use ringfence_patterns::{Asked, Error, Outcome, RunState, Stuck};

use super::shop::{Fault, STEPS, Scene, done, saga, undone};

#[tokio::test]
async fn steps_that_fail_panic_or_hang_are_retried_and_never_undone() {
    let scene = Scene::new().await;
    let _worker = scene.work(saga(1, &STEPS).within(Duration::from_millis(50)).at_once(1)).await;
    let cases = [("1", Fault::Fail, "404"), ("2", Fault::Panic, "on purpose"), ("3", Fault::Hang, "within 50ms")];
    for (id, fault, _) in cases {
        scene.start_into(id, "ship", fault).await;
    }
    scene.fault("4", "charge~undo", Fault::Refuse);
    scene.start_into("4", "ship", Fault::Refuse).await;
    for (id, _, cause) in cases {
        scene.stuck(id, Stuck::Failing, cause).await;
        assert_eq!(scene.path(id), STEPS.join(" "));
    }
    assert_eq!(scene.stuck("4", Stuck::Failing, "no money").await.state, RunState::Undoing);

    scene.runs.skip("4").await.unwrap();
    assert_eq!(scene.outcome("4").await, undone("ship", "no money"));
    scene.runs.skip("2").await.unwrap();
    assert_eq!(scene.outcome("2").await, done(&STEPS[..2]));
    // A call that hangs may still ship the order, so the undos wait for an operator.
    assert_eq!(scene.runs.undo("3").await, Ok(Asked::Pending));
    assert!(scene.stuck("3", Stuck::Failing, "outcome is unknown").await.awaits_outcome());
    assert_eq!(scene.path("3"), STEPS.join(" "));
    scene.runs.skip("3").await.unwrap();
    assert_eq!(scene.outcome("3").await, undone("ship", "an operator undid it"));
    scene.mend();
    assert_eq!(scene.outcome("1").await, done(&STEPS));
}

#[tokio::test]
async fn requests_interrupt_a_step_and_bad_ones_are_dropped() {
    let scene = Scene::new().await;
    let _worker = scene.work(saga(1, &STEPS).within(Duration::MAX)).await;
    scene.start_into("1", "ship", Fault::Hang).await;
    for (id, ask) in [("1", "nonsense"), ("1", r#"{"do":"skip","at":1}"#), ("unknown", r#"{"do":"undo"}"#)] {
        scene.put(&format!("ask/{id}"), ask).await;
        let key = format!("shop/order~saga/ask/{id}");
        until("the request to go", async || scene.client.kv().get(&key).await.unwrap().map_or(Ok(()), Err)).await;
    }
    scene.mend();
    scene.put("ask/1", r#"{"do":"retry"}"#).await;
    assert_eq!(scene.outcome("1").await, done(&STEPS));
}

#[tokio::test]
async fn unreadable_input_is_kept_and_can_be_corrected() {
    let scene = Scene::new().await;
    let _worker = scene.work(saga(1, &STEPS)).await;
    let (good, large) = (r#"{"notes":[]}"#, format!("{:?}", "x".repeat(70_000)));
    let inputs = [("1", "{tea", "not JSON"), ("2", "{}", "missing field `notes`"), ("3", &large, "limit is 65536")];
    let ids = [("a/b", good, "slash"), ("a b", good, "space"), ("a~b", good, "~"), ("", good, "empty")];
    for (id, input, cause) in inputs.into_iter().chain(ids) {
        scene.put(&format!("new/{id}"), input).await;
        scene.stuck(id, Stuck::Input, cause).await;
        assert_eq!(scene.client.kv().get(format!("shop/order~saga/input/{id}")).await.unwrap().unwrap().value, input);
    }
    for (id, ..) in ids {
        assert!(matches!(scene.runs.start(id, &()).await, Err(Error::Invalid { .. })));
        scene.runs.undo(id).await.unwrap();
        assert!(matches!(scene.outcome(id).await, Outcome::Undone { .. }) && scene.calls(id).is_empty());
    }
    assert!(matches!(scene.runs.start("4", &large).await, Err(Error::Invalid { .. })));
    let utf16: Vec<u8> = format!("\u{feff}{good}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    scene.put("input/1", utf16).await;
    scene.runs.retry("1").await.unwrap();
    assert_eq!(scene.outcome("1").await, done(&STEPS));
}

#[tokio::test]
async fn a_changed_definition_waits_for_an_operator_or_a_rollback() {
    let scene = Scene::new().await;
    let worker = scene.work(saga(1, &STEPS)).await;
    for id in ["1", "2"] {
        scene.start_into(id, "charge", Fault::Fail).await;
    }
    scene.start_into("large", "ship", Fault::Grow).await;
    scene.stuck("large", Stuck::Room, "raise `room`").await;
    worker.stop().await;
    scene.mend();

    let worker = scene.work(saga(1, &["check", "reserve", "charge", "ship"])).await;
    for id in ["1", "2"] {
        scene.stuck(id, Stuck::Changed, "without a new version").await;
    }
    scene.runs.retry("1").await.unwrap();
    assert_eq!((scene.outcome("1").await, scene.path("1")), (done(&STEPS), STEPS.join(" ")));
    worker.stop().await;

    let _worker = scene.work(saga(1, &STEPS).room(4096)).await;
    assert_eq!(scene.outcome("2").await, done(&STEPS));
    scene.fault("large", "ship", Fault::Grow);
    scene.runs.retry("large").await.unwrap();
    assert_eq!(scene.outcome("large").await, done(&["reserve", "charge", &"x".repeat(2000)]));
}

#[tokio::test]
async fn runs_of_a_version_without_workers_obey_an_operator() {
    let scene = Scene::new().await;
    let worker = scene.work(saga(1, &STEPS)).await;
    for id in ["1", "2"] {
        scene.start_into(id, "ship", Fault::Fail).await;
    }
    worker.stop().await;
    assert_eq!(scene.runs.skip("1").await, Ok(Asked::Applied));
    assert_eq!(scene.outcome("1").await, done(&STEPS[..2]));

    let _worker = scene.work(saga(2, &["charge", "reserve", "ship"])).await;
    scene.stuck("2", Stuck::Version, "version 1").await;
    scene.runs.undo("2").await.unwrap();
    scene.outcome("2").await;
    assert_eq!(scene.path("2"), "reserve charge ship charge~undo reserve~undo");
}

#[tokio::test]
async fn only_the_run_that_kills_its_workers_is_stuck() {
    let scene = Scene::new().await;
    let mut worker = scene.work(saga(1, &STEPS)).await;
    for id in ["1", "2", "3"] {
        scene.start_into(id, "charge", Fault::Hang).await;
    }
    scene.start_into("poison", "charge", Fault::Kill).await;
    // After three workers have died, the run is marked as a suspect. Three more must die before it
    // counts as stuck.
    for death in 1..=6 {
        within("the deadly step", scene.shop.kill.notified()).await;
        drop(worker);
        if death == 3 {
            scene.mend();
            scene.fault("poison", "charge", Fault::Kill);
        }
        worker = scene.work(saga(1, &STEPS)).await;
    }
    scene.stuck("poison", Stuck::Crashes, "\"charge\"").await;
    for id in ["1", "2", "3"] {
        assert_eq!(scene.outcome(id).await, done(&STEPS));
    }
    scene.mend();
    scene.runs.retry("poison").await.unwrap();
    assert_eq!(scene.outcome("poison").await, done(&STEPS));
}
