//! In each run of a saga, the steps take effect once and in order. If the run is undone, the undo
//! actions take effect in reverse order. Every run ends.
//!
//! A run is recorded before its first step takes effect. Only the process that owns the run's share
//! (shard) records its progress. Each step adds the owner's token to the run's data, so the log
//! shows which owner wrote each record.

use std::collections::BTreeMap;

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
}

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut runs = recorded(facts, findings);
    for noted in &facts.history.patterns {
        match &noted.note {
            Note::Effect(call) => runs.entry(&call.run).or_default().effects.push((noted.at, call)),
            Note::Outcome { run, is_done } => {
                let ended = runs.entry(run).or_default().ended;
                if !ended.is_some_and(|(at, was_done)| at <= noted.at && was_done == *is_done) {
                    findings.broken(noted.at, format!("the starter of run {run} got a wrong outcome"));
                }
            }
            _ => {}
        }
    }
    for (id, run) in runs {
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
            if facts.claims.get(&token).is_none_or(|claim| claim.deleted.is_some_and(|end| end < version.revision)) {
                findings.broken(at, format!("run {id} was recorded by token {token}, which no longer owned its share"));
            }
        }
        run.results = tokens.len();
        run.recorded.get_or_insert(at);
        if kind == "done" {
            run.ended = Some((at, record["outcome"] == "done"));
        }
    }
    runs
}

fn fault(run: &Run<'_>, end: Time) -> Option<(Time, &'static str)> {
    let (mut in_effect, mut is_undoing) = (0, false);
    for (at, call) in &run.effects {
        if run.recorded.is_none_or(|recorded| *at < recorded) {
            return Some((*at, "had an effect before its record"));
        }
        if run.ended.is_some_and(|(ended, _)| ended < *at) {
            return Some((*at, "had an effect after its end"));
        }
        if call.version != run.effects[0].1.version {
            return Some((*at, "mixes two versions"));
        }
        match call.is_undo {
            false if !is_undoing && call.step == in_effect => in_effect += 1,
            true if call.step + 1 == in_effect => (in_effect, is_undoing) = (call.step, true),
            _ => return Some((*at, "had an effect twice or out of order")),
        }
    }
    match run.ended {
        None => Some((end, "never ended")),
        Some((at, true)) if in_effect < STEPS => Some((at, "is done, but lacks an effect")),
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
        let call = |step: isize| StepCall {
            run: "a".into(),
            version: 1,
            step: step.unsigned_abs() - 1,
            is_undo: step < 0,
            key: step.to_string(),
        };
        let mut history = noted((from..).zip(effects).map(|(at, step)| (at, 1, Note::Effect(call(*step)))));
        let done = format!(r#"{{"outcome":"{outcome}","data":[{token}]}}"#);
        let entries = vec![
            (1, claims("s", 1, 1, Mode::Exclusive, true)),
            (2, leaves("s", 1, 1, 2, &[])),
            (3, claims("s", 2, 3, Mode::Exclusive, true)),
            (10, changes(&[version(4, "fleet~saga/run/07/a", Some(r#"{"data":[]}"#))])),
            (50, changes(&[version(5, "fleet~saga/done/a", Some(&done))])),
        ];
        log(&mut history, entries);
        history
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
    fn wrong_records_are_rejected() {
        rejects(check, &run(9, &[1, 2, 3], "done", 3), "before its record");
        rejects(check, &run(49, &[1, 2, 3], "done", 3), "after its end");
        rejects(check, &run(20, &[1, 2, 3], "done", 1), "no longer owned");
        let mut open = run(20, &[1], "done", 3);
        open.entries.pop_last();
        rejects(check, &open, "never ended");
    }
}
