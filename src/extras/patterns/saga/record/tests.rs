//! Tests of a record's size and of its transitions.

use std::time::Duration;

use serde_json::Value;

use super::{Action, Answer, Ask, Event, Facts, Record, RunState, Stuck};
use crate::saga::{
    definition::Saga,
    history::SKIPPED,
    input::{self, Data},
    settings::STEP_NAME_BYTES_MAX,
    step::{Effect, StepError},
};

fn record() -> Record {
    let steps = vec!["\"".repeat(STEP_NAME_BYTES_MAX); 64];
    let mut record = Record { steps, state: RunState::Running, ..Record::default() };
    record.reserve(100);
    record
}

fn apply(record: &mut Record, event: Event<'_>) {
    let add =
        |saga: Saga<(), Value>, name: &String| saga.step(name, async |_, _, data| Ok(data), async |_, _, _| Ok(()));
    let saga = record.steps.iter().fold(Saga::define("order", 1), add);
    *record = record.clone().after(event, Facts { now_ms: 1 << 40, seed: 0, settings: Some(&saga.settings) });
}

fn answer(record: &mut Record, result: Result<Option<Data>, StepError>) {
    apply(record, Event::Answered(Answer::Returned(result), Duration::ZERO));
}

fn number(digits: usize) -> Data {
    input::parse("1".repeat(digits).as_bytes()).unwrap()
}

#[test]
fn the_fullest_record_is_as_large_as_the_first() {
    let mut record = record();
    let first = record.encode().len();
    answer(&mut record, Ok(Some(number(105))));
    assert_eq!((record.stuck, record.at), (Some(Stuck::Room), 0));
    answer(&mut record, Ok(Some(number(104))));
    assert_eq!((record.stuck, record.at), (None, 1));
    answer(&mut record, Err(StepError::refused("\"\u{1}é".repeat(500))));
    answer(&mut record, Err(StepError::retry("\\".repeat(500))));
    let most = u32::MAX;
    let stuck = Some(Stuck::Failing);
    let record = Record { at: 63, version: most, failures: most, resumed: most, crashes: most, stuck, ..record };
    let mut record = Record { forgotten: most, ..record };
    assert_eq!(record.fitted().encode().len(), first);
    // The fields of a call fit too, unless the step's name consists of escaped characters.
    record.refused.as_mut().unwrap().step = "x".repeat(STEP_NAME_BYTES_MAX);
    let record = Record { calling: true, awaits: true, effect: Effect::Unknown, lent: Some(1 << 50), ..record };
    assert_eq!(record.fitted().encode().len(), first);
    let record = Record { unsure: u64::MAX, resumed: 999, crashes: 3, ..record };
    assert_eq!(record.fitted().encode().len(), first);
}

#[test]
fn a_full_history_forgets_its_skips_last() {
    let mut record = Record { steps: (0..64).map(|step| step.to_string()).collect(), ..record() };
    record.size = 0;
    record.reserve(0);
    apply(&mut record, Event::Request(&Ask::to(Action::Skip)));
    (0..60).for_each(|_| answer(&mut record, Ok(None)));
    let fitted = record.fitted();
    assert_eq!((fitted.encode().len(), fitted.history.len() + fitted.forgotten as usize), (record.size, 61));
    assert!(fitted.forgotten > 0 && fitted.history[0].event == SKIPPED);
    assert_eq!(fitted.history.last().unwrap().step, "60");
}

#[test]
fn results_add_up_to_their_limit() {
    let mut record = Record { steps: (0..9).map(|step| step.to_string()).collect(), data: number(2), ..record() };
    record.convert(true);
    answer(&mut record, Ok(Some(number(1))));
    assert_eq!(record.data.get(), r#"{"input":11,"results":{"0":1}}"#);
    (0..5).for_each(|_| answer(&mut record, Ok(Some(number(60_000)))));
    assert_eq!((record.stuck, record.at, record.input().get()), (Some(Stuck::Room), 5, "11"));
    assert!(record.grown_size() > record.smallest_size() && record.smallest_size() > record.size);
}

#[test]
fn a_late_skip_does_not_hit_the_next_step() {
    let mut record = record();
    let skip = Ask::to(Action::Skip).only_at(&record);
    (0..2).for_each(|_| apply(&mut record, Event::Request(&skip)));
    assert_eq!(record.at, 1);
}

#[test]
fn only_crashes_during_a_marked_step_make_a_run_stuck() {
    let mut record = record();
    (0..10).for_each(|_| apply(&mut record, Event::Inherited { was_clean: false }));
    for _ in 0..3 {
        assert!(record.is_suspect() && !record.is_parked());
        apply(&mut record, Event::Due);
        apply(&mut record, Event::Inherited { was_clean: false });
    }
    assert_eq!(record.stuck, Some(Stuck::Crashes));
}
