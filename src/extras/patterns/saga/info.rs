//! Runs as operators see them.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_client::KeyValue;
use serde::Serialize;
use serde_json::value::RawValue;

use super::{
    history::HistoryEntry,
    input,
    keys::Fleet,
    record::{Ended, Record, Refusal, RunState, Stuck},
    wait::Wait,
};
use crate::names::check_id;

/// A snapshot of a run.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct RunInfo {
    /// The run's id.
    pub id: String,
    /// The run's state.
    pub state: RunState,
    /// The version of the worker that took the run.
    pub version: Option<u32>,
    /// The names of the run's steps; empty until a worker has taken the run.
    pub steps: Vec<String>,
    /// The index of the step that is being done or undone. Once all steps are done, it equals the
    /// number of steps.
    pub at: usize,
    /// The name of the current step, until the run has ended.
    pub step: Option<String>,
    /// Failed attempts in a row.
    pub failures: u32,
    /// The last failure, or the reason why the run is stuck or waiting.
    pub error: Option<String>,
    /// Set if the run needs an operator.
    pub stuck: Option<Stuck>,
    /// Why the run is being undone, or was undone.
    pub refused: Option<Refusal>,
    /// The run's data, if it is readable. In a saga with results, it has the fields `input` and
    /// `results`.
    pub data: Option<Box<RawValue>>,
    /// The id of the run's trace.
    pub trace: Option<String>,
    /// The leader's wall clock at the run's start, in milliseconds since 1970.
    pub started_ms: u64,
    /// The leader's wall clock at the run's last change.
    pub changed_ms: u64,
    /// Set while the run waits for a time, a signal or a service.
    pub wait: Option<Wait>,
    /// The run's events, oldest first.
    pub history: Vec<HistoryEntry>,
    /// The number of events that no longer fit into `history`.
    pub forgotten: u32,
    #[serde(skip)]
    awaits: bool,
}

impl RunInfo {
    /// Whether the run is to be undone, but must first learn the outcome of its current step.
    pub fn awaits_outcome(&self) -> bool {
        self.awaits
    }

    fn of(kv: &KeyValue, prefix: &str, state: RunState) -> Self {
        let id = String::from_utf8_lossy(kv.key.get(prefix.len()..).unwrap_or_default()).into_owned();
        Self { id, state, started_ms: kv.modified_wall_ms, changed_ms: kv.modified_wall_ms, ..Self::default() }
    }

    fn stuck(self, stuck: Stuck, why: String) -> Self {
        Self { stuck: Some(stuck), error: Some(why), ..self }
    }

    pub(super) fn waiting(kv: &KeyValue, prefix: &str, workers: &BTreeMap<u32, usize>) -> Self {
        let info = Self::of(kv, prefix, RunState::Waiting);
        let id = match str::from_utf8(&kv.key) {
            Ok(_) => check_id("id", &info.id).map_err(|why| why.to_string()),
            Err(_) => Err("the id is not UTF-8".to_owned()),
        };
        match id.and_then(|()| input::parse(&kv.value)) {
            Ok(data) => Self { data: Some(data), error: workers.is_empty().then(|| "no worker runs".into()), ..info },
            Err(why) => info.stuck(Stuck::Input, why),
        }
    }

    /// Describes a run that hasn't ended. `signals` lists stored signals as `ID/NAME`, and must
    /// include all signals for this run.
    pub(super) fn open(kv: &KeyValue, prefix: &str, fleet: &Fleet, signals: &BTreeSet<String>) -> Self {
        let info = Self::of(kv, prefix, RunState::Running);
        let record = match Record::decode(kv) {
            Ok(record) => record,
            Err(why) => return info.stuck(Stuck::Record, format!("the record is unreadable: {why}")),
        };
        let is_orphan = !record.is_parked() && !fleet.workers.contains_key(&record.version);
        let is_signalled = || signals.contains(&format!("{}/{}", info.id, record.step()));
        let is_lent = record.lent.is_some_and(|token| fleet.tokens.contains(&token));
        let needs_worker = !is_lent && (record.waits().is_none_or(|wait| wait.is_due()) || is_signalled());
        let info = Self {
            wait: record.waits(),
            awaits: record.awaits,
            state: record.state,
            version: Some(record.version),
            step: Some(record.step().to_owned()),
            steps: record.steps,
            at: record.at,
            failures: record.failures,
            error: record.error,
            stuck: record.stuck,
            refused: record.refused,
            data: (record.stuck != Some(Stuck::Input)).then_some(record.data),
            trace: Some(record.trace),
            started_ms: record.started_ms,
            history: record.history,
            forgotten: record.forgotten,
            ..info
        };
        let why = format!("no living worker has version {}", record.version);
        match is_orphan {
            true if needs_worker => info.stuck(Stuck::Version, why),
            true => Self { error: Some(why), ..info },
            false => info,
        }
    }

    pub(super) fn ended(kv: &KeyValue, prefix: &str) -> Self {
        let info = Self::of(kv, prefix, RunState::Done);
        match serde_json::from_slice::<Ended>(&kv.value) {
            Ok(ended) => Self {
                state: ended.outcome,
                version: Some(ended.version),
                at: if ended.outcome == RunState::Done { ended.steps.len() } else { 0 },
                steps: ended.steps,
                refused: ended.step.zip(ended.why).map(|(step, why)| Refusal { step, why }),
                data: Some(ended.data),
                trace: Some(ended.trace),
                started_ms: ended.started_ms,
                history: ended.history,
                forgotten: ended.forgotten,
                ..info
            },
            Err(why) => info.stuck(Stuck::Record, format!("the record is unreadable: {why}")),
        }
    }
}
