//! Tests of a record's size and of its transitions.

use super::{Action, Ask, Record, RunState, STEP_NAME_BYTES_MAX, Stuck};
use crate::saga::{
    history::SKIPPED,
    input::{self, Data},
};

fn record() -> Record {
    let steps = vec!["\"".repeat(STEP_NAME_BYTES_MAX); 64];
    let mut record = Record { steps, state: RunState::Running, ..Record::default() };
    record.reserve(100);
    record
}

fn number(digits: usize) -> Data {
    input::parse("1".repeat(digits).as_bytes()).unwrap()
}

#[test]
fn the_fullest_record_is_as_large_as_the_first() {
    let mut record = record();
    let first = record.encode().len();
    record.succeed("done", Some(number(105)));
    assert_eq!((record.stuck, record.at), (Some(Stuck::Room), 0));
    record.succeed("done", Some(number(104)));
    assert_eq!((record.stuck, record.at), (None, 1));
    record.refuse("refused", &"\"\u{1}é".repeat(500));
    record.fail(&"\\".repeat(500));
    let most = u32::MAX;
    let stuck = Some(Stuck::Failing);
    let record = Record { at: 63, version: most, failures: most, resumed: most, crashes: most, stuck, ..record };
    assert_eq!(Record { forgotten: most, ..record }.fitted().encode().len(), first);
}

#[test]
fn a_full_history_forgets_its_skips_last() {
    let mut record = Record { steps: (0..64).map(|step| step.to_string()).collect(), ..record() };
    record.size = 0;
    record.reserve(0);
    record.apply_request(&Ask { action: Action::Skip, at: None, state: None, reason: None });
    (0..60).for_each(|_| record.succeed("done", None));
    let fitted = record.fitted();
    assert_eq!((fitted.encode().len(), fitted.history.len() + fitted.forgotten as usize), (record.size, 61));
    assert!(fitted.forgotten > 0 && fitted.history[0].event == SKIPPED);
    assert_eq!(fitted.history.last().unwrap().step, "60");
}

#[test]
fn results_add_up_to_their_limit() {
    let mut record = Record { steps: (0..9).map(|step| step.to_string()).collect(), data: number(2), ..record() };
    record.convert(true);
    record.succeed("done", Some(number(1)));
    assert_eq!(record.data.get(), r#"{"input":11,"results":{"0":1}}"#);
    (0..5).for_each(|_| record.succeed("done", Some(number(60_000))));
    assert_eq!((record.stuck, record.at, record.input().get()), (Some(Stuck::Room), 5, "11"));
    assert!(record.grown_size() > record.smallest_size() && record.smallest_size() > record.size);
}

#[test]
fn a_late_skip_does_not_hit_the_next_step() {
    let (mut record, skip) = (record(), Ask { action: Action::Skip, at: Some(0), state: None, reason: None });
    assert_eq!([record.apply_request(&skip), record.apply_request(&skip)], [true, false]);
    assert_eq!(record.at, 1);
}

#[test]
fn only_crashes_during_a_marked_step_make_a_run_stuck() {
    let mut record = record();
    (0..10).for_each(|_| record.resume());
    for _ in 0..3 {
        assert!(record.is_suspect() && !record.is_parked());
        record.marked = true;
        record.resume();
    }
    assert_eq!(record.stuck, Some(Stuck::Crashes));
}
