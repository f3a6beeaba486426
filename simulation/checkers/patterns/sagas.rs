//! In each run of a saga, the steps take effect once and in order. If the run is undone, the undo
//! actions take effect in reverse order. Every run ends.
//!
//! A run is recorded before its first step takes effect. Only the process that owns the run's share
//! (shard) records its progress. Each step adds the owner's token to the run's data, so the log
//! shows which owner wrote each record. An owner that leaves may lend a run to itself, to record
//! one more call.
//!
//! A skip hits only what its operator saw, and the operator then answers for that step's effect. A
//! cancelled run is undone, unless its last step, which has no undo, was already under way.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    checkers::{Findings, facts::Facts},
    history::{
        Time,
        patterns::{NAME, Note, STEPS, StepCall},
    },
};

#[derive(Default)]
struct Run<'a> {
    recorded: Option<Time>,
    /// The number of steps whose results are recorded.
    results: usize,
    /// The time at which the run ended, and a flag that is true if the run completed, or false if
    /// it was undone.
    ended: Option<(Time, bool)>,
    effects: Vec<(Time, &'a StepCall)>,
    /// The last stored record.
    record: Value,
    /// Whether an operator's request has moved the run to another version.
    was_moved: bool,
    /// The steps and undos that an operator has asked to skip.
    asked: BTreeSet<(&'a str, bool)>,
    was_cancelled: bool,
}

impl Run<'_> {
    /// The steps and undos for which the run's history has this event.
    fn events(&self, event: &str) -> Vec<(&str, bool)> {
        let entries = self.record["history"].as_array().into_iter().flatten().filter(|entry| entry["event"] == event);
        entries.map(|entry| (entry["step"].as_str().unwrap_or_default(), entry["undo"] == true)).collect()
    }
}

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut runs = recorded(facts, findings);
    for noted in &facts.history.patterns {
        match &noted.note {
            Note::Effect(call) => runs.entry(&call.run).or_default().effects.push((noted.at, call)),
            Note::Outcome { run, is_done } => {
                findings.judged("sagas: outcomes");
                let ended = runs.entry(run).or_default().ended;
                if !ended.is_some_and(|(at, was_done)| at <= noted.at && was_done == *is_done) {
                    findings.broken(noted.at, format!("the starter of run {run} got a wrong outcome"));
                }
            }
            Note::SkipAsked { run, step, is_undo } => _ = runs.entry(run).or_default().asked.insert((step, *is_undo)),
            Note::Cancelled { run } => runs.entry(run).or_default().was_cancelled = true,
            _ => {}
        }
    }
    for (id, run) in runs {
        findings.judged_many("sagas: effects", run.effects.len());
        if let Some((at, fault)) = fault(&run, facts.history.end) {
            let keys: Vec<&str> = run.effects.iter().map(|(_, call)| call.key.as_str()).collect();
            findings.broken(at, format!("run {id} {fault}; its effects: {keys:?}"));
        }
    }
}

fn recorded<'a>(facts: &Facts<'a>, findings: &mut Findings) -> BTreeMap<&'a str, Run<'a>> {
    let (prefix, mut runs) = (format!("{NAME}~saga/"), BTreeMap::<_, Run<'_>>::new());
    for (index, version) in &facts.versions {
        let (Some(key), Some(value)) = (version.key.strip_prefix(&prefix), &version.value) else { continue };
        let [kind @ ("new" | "run" | "done"), .., id] = key.split('/').collect::<Vec<_>>()[..] else { continue };
        let (run, at) = (runs.entry(id).or_default(), facts.shown_at(*index));
        if kind == "new" {
            continue;
        }
        let record: Value = serde_json::from_str(value).unwrap_or_default();
        let tokens = record["data"].as_array().map_or(&[][..], Vec::as_slice);
        if run.ended.is_some() || tokens.len() < run.results {
            findings.broken(at, format!("run {id} goes back in revision {}", version.revision));
        }
        for token in tokens.iter().skip(run.results).filter_map(Value::as_u64) {
            let token = run.record["lent"].as_u64().unwrap_or(token);
            findings.judged("sagas: owners");
            if facts.claims.get(&token).is_none_or(|claim| claim.deleted.is_some_and(|end| end < version.revision)) {
                findings.broken(at, format!("run {id} was recorded by token {token}, which no longer owned its share"));
            }
        }
        run.results = tokens.len();
        run.recorded.get_or_insert(at);
        if kind == "done" {
            run.ended = Some((at, record["outcome"] == "done"));
        }
        run.was_moved |= record["by_name"] == true;
        run.record = record;
    }
    runs
}

fn fault(run: &Run<'_>, end: Time) -> Option<(Time, &'static str)> {
    let (mut in_effect, mut is_undoing) = (0, false);
    let skipped = run.events("skipped");
    if skipped.iter().any(|skip| !run.asked.contains(skip)) {
        return Some((end, "skipped something that no operator had selected"));
    }
    let steps: Vec<_> =
        (0..STEPS).filter(|step| skipped.iter().all(|(name, _)| run.record["steps"][step] != *name)).collect();
    for (at, call) in &run.effects {
        let Some(place) = steps.iter().position(|step| *step == call.step) else { continue };
        if run.recorded.is_none_or(|recorded| *at < recorded) {
            return Some((*at, "had an effect before its record"));
        }
        if run.ended.is_some_and(|(ended, _)| ended < *at) {
            return Some((*at, "had an effect after its end"));
        }
        if !run.was_moved && call.version != run.effects[0].1.version {
            return Some((*at, "mixes two versions"));
        }
        match call.is_undo {
            false if !is_undoing && place == in_effect => in_effect += 1,
            true if place + 1 == in_effect => (in_effect, is_undoing) = (place, true),
            _ => return Some((*at, "had an effect twice or out of order")),
        }
    }
    match run.ended {
        None => Some((end, "never ended")),
        Some((at, true)) if in_effect < steps.len() => Some((at, "is done, but lacks an effect")),
        Some((at, true)) if run.was_cancelled && run.events("late").is_empty() => Some((at, "lost its cancellation")),
        Some((at, false)) if in_effect > 0 => Some((at, "is undone, but an effect remains")),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checkers::hand::*,
        history::{History, Mode},
    };

    /// Builds a history with a run that is recorded at time 10 and ends at time 50. In `effects`,
    /// `n` means that step `n` takes effect, and `-n` means that it is undone. Steps are numbered
    /// from 1.
    fn run(from: Time, effects: &[isize], outcome: &str, token: u64) -> History {
        operated(from, effects, &format!(r#""outcome":"{outcome}","data":[{token}]"#), None)
    }

    fn operated(from: Time, effects: &[isize], ended: &str, request: Option<Note>) -> History {
        let call = |step: isize| StepCall {
            run: "a".into(),
            version: 1,
            step: step.unsigned_abs() - 1,
            is_undo: step < 0,
            key: step.to_string(),
        };
        let notes = effects.iter().map(|step| Note::Effect(call(*step))).chain(request);
        let history = noted((from..).zip(notes).map(|(at, note)| (at, 1, note)));
        let done = format!("{{{ended}}}");
        let entries = vec![
            (1, claims("s", 1, 1, Mode::Exclusive, true)),
            (2, leaves("s", 1, 1, 2, &[])),
            (3, claims("s", 2, 3, Mode::Exclusive, true)),
            (10, changes(&[version(4, "fleet~saga/run/07/a", Some(r#"{"data":[]}"#))])),
            (50, changes(&[version(5, "fleet~saga/done/a", Some(&done))])),
        ];
        logged(history, entries)
    }

    #[test]
    fn wrong_effects_are_rejected() {
        accepts(check, &run(20, &[1, 2, 3], "done", 3));
        accepts(check, &run(20, &[1, 2, -2, -1], "undone", 3));
        for effects in [&[1, 1][..], &[2], &[1, 2, -1], &[1, -1, 1]] {
            rejects(check, &run(20, effects, "undone", 3), "twice or out of order");
        }
        rejects(check, &run(20, &[1, 2], "done", 3), "lacks");
        rejects(check, &run(20, &[1], "undone", 3), "remains");
    }

    #[test]
    fn stray_skips_and_lost_cancellations_are_rejected() {
        let ended =
            |event| format!(r#""outcome":"done","steps":["x","y","z"],"history":[{{"step":"y","event":"{event}"}}]"#);
        let skip = |step: &str, is_undo| Some(Note::SkipAsked { run: "a".into(), step: step.into(), is_undo });
        accepts(check, &operated(20, &[1, 3], &ended("skipped"), skip("y", false)));
        for other in [skip("x", false), skip("y", true)] {
            rejects(check, &operated(20, &[1, 3], &ended("skipped"), other), "no operator had selected");
        }
        let cancelled = |event| operated(20, &[1, 2, 3], &ended(event), Some(Note::Cancelled { run: "a".into() }));
        accepts(check, &cancelled("late"));
        rejects(check, &cancelled("retried"), "lost its cancellation");
    }

    #[test]
    fn wrong_records_are_rejected() {
        rejects(check, &run(9, &[1, 2, 3], "done", 3), "before its record");
        rejects(check, &run(49, &[1, 2, 3], "done", 3), "after its end");
        rejects(check, &run(20, &[1, 2, 3], "done", 1), "no longer owned");
        let mut open = run(20, &[1], "done", 3);
        open.entries.pop_last();
        rejects(check, &open, "never ended");
    }
}
