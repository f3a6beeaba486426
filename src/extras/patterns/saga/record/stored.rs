//! The records of an open and of an ended run: their fields, their encoding and their size.

use std::{borrow::Cow, time::Duration};

use ringfence_client::{DeleteOptions, KeyValue, Op, Token, Txn};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::saga::{
    history::{self, HistoryEntry, is_default},
    input::{self, Data},
    keys::Keys,
    results,
    settings::{STEP_NAME_BYTES_MAX, Settings, Undo},
    state::{Refusal, RunState, Stuck},
    step::{Effect, Step},
    trace,
    wait::Wait,
};

/// Maximum size of a reason in a record, encoded as JSON. Each record reserves space for two
/// reasons.
pub(super) const REASON_BYTES_MAX: usize = 256;
/// Space reserved for the fields other than the data: two reasons, a step's name, counters and
/// states. The history gets the space that these fields and the data leave unused.
const RESERVED_BYTES: usize = 2 * REASON_BYTES_MAX + 2 * STEP_NAME_BYTES_MAX + 96;
/// A run is suspected of crashing its workers after this many takeovers without progress.
const RESUMED_SUSPECT: u32 = 3;

/// The record of an ended run, stored under `done/ID`. It is always smaller than the `Record` that
/// it replaces.
#[derive(Serialize, Deserialize)]
pub(in crate::saga) struct Ended {
    pub outcome: RunState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    pub version: u32,
    pub steps: Vec<String>,
    pub trace: String,
    pub started_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub history: Vec<HistoryEntry>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub forgotten: u32,
    pub data: Data,
}

/// A step or undo that an external service has accepted but hasn't finished yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::saga) struct Pending {
    pub note: String,
    pub polls: u32,
}

/// The time that counts towards a step's deadline: its calls, and the planned pauses between them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::saga) struct Spent {
    pub ms: u64,
    /// The end of the present pause, which `ms` already includes.
    pub until_ms: u64,
}

/// The record of a run that hasn't ended, stored under `run/SHARE/ID`. The manual describes the
/// fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::saga) struct Record {
    pub version: u32,
    pub steps: Vec<String>,
    pub at: usize,
    pub state: RunState,
    pub failures: u32,
    pub error: Option<String>,
    pub stuck: Option<Stuck>,
    pub refused: Option<Refusal>,
    pub resumed: u32,
    pub marked: bool,
    pub crashes: u32,
    pub by_name: bool,
    pub trace: String,
    pub started_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_results: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub signals: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub step_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub wait: Option<Wait>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub pending: Option<Pending>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub declined: bool,
    /// A call may be under way. The flag is stored before each call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub calling: bool,
    /// What the current step's ended attempts may have done.
    #[serde(default, skip_serializing_if = "is_default")]
    pub effect: Effect,
    /// One bit for each step that an operator skipped while its service may have been working.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unsure: u64,
    /// The run is being undone, but must first learn the outcome of its current step.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits: bool,
    /// Takes the place of `pending` while `awaits` is set. A worker of an older release would
    /// mistake `pending` for the undo's job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaited: Option<Pending>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub spent: Spent,
    /// The token of the lock under which the share's previous owner finishes its call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lent: Option<Token>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub history: Vec<HistoryEntry>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub forgotten: u32,
    pub data: Data,
    /// The record's stored length in bytes. `encode` pads the record to this length with the JSON
    /// field `room`.
    #[serde(skip)]
    pub size: usize,
    /// The pause before the next attempt, if only the present owner observes it.
    #[serde(skip)]
    pub pause: Option<Duration>,
}

impl Record {
    pub fn decode(kv: &KeyValue) -> Result<Self, String> {
        let record: Self = serde_json::from_slice(&kv.value).map_err(|why| why.to_string())?;
        if record.at >= record.steps.len() || !matches!(record.state, RunState::Running | RunState::Undoing) {
            return Err("its state or step index is invalid".to_owned());
        }
        Ok(Self { size: kv.value.len(), ..record })
    }

    /// Encodes the record as JSON, padded to its `size`.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = json(self);
        bytes.pop();
        bytes.extend(br#","room":""#);
        bytes.resize(self.size.saturating_sub(2).max(bytes.len()), b' ');
        bytes.extend(br#""}"#);
        bytes
    }

    /// A copy with as much of the history as fits into the record's size.
    pub(super) fn fitted(&self) -> Self {
        let mut record = self.clone();
        while let mut excess @ 1.. = record.encode().len().saturating_sub(record.size) {
            while excess > 0 {
                let Some(entry) = history::forget_one(&mut record.history) else { return record };
                excess = excess.saturating_sub(json(&entry).len() + 1);
                record.forgotten = record.forgotten.saturating_add(1);
            }
        }
        record
    }

    /// The size that the record needs for all of its data and its whole history. A record in format
    /// 1 can't grow, so its current size is returned.
    pub fn grown_size(&self) -> usize {
        if self.has_results { self.encode().len() } else { self.size }
    }

    /// The size without any history.
    pub fn smallest_size(&self) -> usize {
        Self { size: 0, ..self.clone() }.fitted().encode().len()
    }

    /// Adds the writes that store this record. If the run has ended, the writes replace the run's
    /// keys with `done/ID`.
    pub fn store(&self, txn: Txn, keys: &Keys, id: &str) -> Txn {
        let record = self.fitted();
        if !record.state.has_ended() {
            return txn.then(Op::put(keys.run(id), record.encode()));
        }
        let Self { state: outcome, refused, version, steps, trace, started_ms, history, forgotten, data, .. } = record;
        let (step, why) = refused.map(|refusal| (refusal.step, refusal.why)).unzip();
        let ended = Ended { outcome, step, why, version, steps, trace, started_ms, history, forgotten, data };
        let txn = txn.then(Op::delete(keys.run(id))).then(Op::delete(keys.input(id)));
        txn.then(Op::delete_with(DeleteOptions::prefix(keys.signals(id)))).then(Op::put(keys.done(id), json(&ended)))
    }

    /// The part of the record's size that isn't available for data. The overhead doesn't change as
    /// the run progresses.
    pub(super) fn overhead(&self) -> usize {
        let (steps, signals, trace) = (self.steps.clone(), self.signals.clone(), self.trace.clone());
        Self { steps, signals, trace, started_ms: self.started_ms, ..Self::default() }.encode().len() + RESERVED_BYTES
    }

    /// Sizes the record so that its data can grow by `room` bytes.
    pub fn reserve(&mut self, room: usize) {
        self.size = self.size.max(self.overhead() + (self.data.get().len() + room).min(input::DATA_BYTES_MAX));
    }

    pub fn step(&self) -> &str {
        self.steps.get(self.at).map_or("", String::as_str)
    }

    /// Finds the current step in a worker's definition.
    pub fn index_in(&self, settings: &Settings) -> Result<usize, String> {
        if !self.by_name && !settings.step_names().eq(&self.steps) {
            let now = settings.step_names().cloned().collect::<Vec<_>>().join(", ");
            let began = self.steps.join(", ");
            return Err(format!("the steps changed without a new version: the run has {began}; the worker has {now}"));
        }
        let index = settings.step_names().position(|name| name == self.step());
        index.ok_or_else(|| format!("the steps changed: the worker has no step {:?}", self.step()))
    }

    /// Returns what the run is waiting for. Returns `None` if the run isn't waiting, or is parked.
    pub fn waits(&self) -> Option<Wait> {
        self.wait.filter(|_| !self.is_parked())
    }

    /// Whether the run is parked: it makes no progress until an operator acts.
    pub fn is_parked(&self) -> bool {
        self.stuck.is_some_and(|stuck| stuck != Stuck::Failing)
    }

    pub fn is_suspect(&self) -> bool {
        self.resumed >= RESUMED_SUSPECT
    }

    /// Whether the run can go on at once.
    pub fn is_ready(&self) -> bool {
        let is_held = self.is_parked() || self.is_suspect() || self.wait.is_some() || self.pause.is_some();
        !(is_held || self.calling || self.state.has_ended())
    }

    /// Whether the run's next call is an undo.
    pub fn is_at_undo(&self) -> bool {
        self.state == RunState::Undoing && !self.awaits
    }

    /// The current step's bit in `unsure`.
    pub(super) fn step_bit(&self) -> u64 {
        1 << (self.at % u64::BITS as usize)
    }

    /// Whether the undos have come back to a skipped step, and wait for its outcome.
    pub(super) fn awaits_skipped(&self) -> bool {
        self.awaits && self.unsure & self.step_bit() != 0
    }

    /// The data for the next call. A skipped step is repeated without the later results, because a
    /// service may refuse a known key with another body.
    pub fn call_data(&self) -> Cow<'_, RawValue> {
        if self.has_results && self.awaits_skipped() {
            return Cow::Owned(results::without(&self.data, &self.steps[self.at..]));
        }
        Cow::Borrowed(&self.data)
    }

    /// The accepted work that the next call polls.
    pub fn job(&self) -> Option<&Pending> {
        self.awaited.as_ref().or(self.pending.as_ref())
    }

    /// The time after which the next call is overdue. A poll never is, because it may report work
    /// that was done in time. Nor is a step without an undo, because its late success can't be
    /// taken back.
    pub fn overdue_after(&self, settings: &Settings) -> Option<Duration> {
        let step = &settings.steps[self.index_in(settings).ok()?];
        let applies = self.state == RunState::Running && self.job().is_none() && step.undo != Undo::None;
        Some(step.deadline.filter(|_| applies)?.saturating_sub(Duration::from_millis(self.spent.ms)))
    }

    /// Describes the next call to the application.
    pub fn attempt(&self, saga: &str, id: &str, token: Token) -> Step {
        let (name, attempt) = (self.step().to_owned(), self.failures.saturating_add(1));
        let key = Step::key_of(saga, id, &name, self.is_at_undo());
        let polls = self.job().map(|job| format!(" {}", job.polls)).unwrap_or_default();
        Step {
            id: id.to_owned(),
            traceparent: trace::traceparent(&self.trace, &format!("{key} {token} {attempt}{polls}")),
            pending: self.job().map(|job| job.note.clone()),
            was_refused: self.declined && self.refused.as_ref().is_some_and(|refusal| refusal.step == name),
            cancels_job: self.is_at_undo() && self.effect == Effect::Unknown,
            name,
            key,
            token,
            attempt,
        }
    }

    /// Returns the run's input. Format 1 doesn't keep the input, so for that format this returns
    /// the run's current data.
    pub fn input(&self) -> &RawValue {
        if self.has_results { results::input_in(&self.data) } else { &self.data }
    }

    /// Converts the data to format 2 if `has_results` is set, and to format 1 otherwise.
    pub fn convert(&mut self, has_results: bool) {
        if has_results && !self.has_results {
            self.data = results::first(&self.data);
        } else if self.has_results && !has_results {
            self.data = self.input().to_owned();
            (self.signals, self.step_ms, self.wait, self.pending, self.awaited) = Default::default();
        }
        self.has_results = has_results;
    }
}

pub(in crate::saga) fn json(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("records consist of strings and numbers")
}
