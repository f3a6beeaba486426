//! The stored records of a run, and the transitions between them.

use ringfence_client::{DeleteOptions, KeyValue, Op, Txn};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    history::{self, HistoryEntry, SKIPPED, is_default},
    input::{self, Data},
    keys::Keys,
    results::{self, RESULTS_BYTES_MAX},
    wait::{Wait, now_ms},
};

/// The longest reason in a record, as JSON. Each record reserves space for two.
const REASON_BYTES_MAX: usize = 256;
/// The longest reason in the history.
const NOTE_BYTES_MAX: usize = 160;
/// Space for all but the data to grow: two reasons, a step's name, counters and states. The history
/// uses what these and the data leave free.
const RESERVED_BYTES: usize = 2 * REASON_BYTES_MAX + 2 * STEP_NAME_BYTES_MAX + 96;
/// Every record of a run repeats all names.
pub(super) const STEP_NAME_BYTES_MAX: usize = 64;
/// Failures in a row after which a run is listed as stuck. The worker keeps trying.
const FAILURES_STUCK: u32 = 5;
/// Takeovers without progress after which a run is suspected of killing its workers.
const RESUMED_SUSPECT: u32 = 3;
/// Workers that must end during a marked step before its run is stuck.
const CRASHES_STUCK: u32 = 3;

/// Where a run is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    /// No worker has taken it yet.
    #[default]
    Waiting,
    /// Its steps are being done.
    Running,
    /// Its steps are being undone.
    Undoing,
    /// All steps are done.
    Done,
    /// All steps that had begun are undone.
    Undone,
}

impl RunState {
    /// Its name in records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Undoing => "undoing",
            Self::Done => "done",
            Self::Undone => "undone",
        }
    }

    /// Whether the run is done or undone.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Undone)
    }
}

/// Why a run needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stuck {
    /// A step or an undo has failed five times in a row. The worker keeps trying.
    Failing,
    /// The input or the id is not acceptable. No step has begun.
    Input,
    /// The definition has changed since the run began.
    Changed,
    /// The step has killed its worker three times.
    Crashes,
    /// A step returned more data than the record has room for.
    Room,
    /// No living worker has the run's version.
    Version,
    /// The record is unreadable: another program has overwritten it.
    Record,
}

impl Stuck {
    /// Its name in records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Input => "input",
            Self::Changed => "changed",
            Self::Crashes => "crashes",
            Self::Room => "room",
            Self::Version => "version",
            Self::Record => "record",
        }
    }
}

/// Why a run is undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The step that refused, or at which an operator turned the run back.
    pub step: String,
    /// The reason, cut to 256 bytes.
    pub why: String,
}

/// `ask/ID`: an operator's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Ask {
    #[serde(rename = "do")]
    pub(super) action: Action,
    /// With `state`: where the operator saw the run, so that a late skip can't hit the next step.
    pub(super) at: Option<usize>,
    pub(super) state: Option<RunState>,
    pub(super) reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Retry,
    Skip,
    Undo,
}

impl Ask {
    pub(super) fn decode(kv: &KeyValue) -> Result<Self, String> {
        serde_json::from_str(input::parse(&kv.value)?.get()).map_err(|why| why.to_string())
    }
}

/// `done/ID`. It is always smaller than the record that it replaces.
#[derive(Serialize, Deserialize)]
pub(super) struct Ended {
    pub(super) outcome: RunState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) why: Option<String>,
    pub(super) version: u32,
    pub(super) steps: Vec<String>,
    pub(super) trace: String,
    pub(super) started_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) history: Vec<HistoryEntry>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) forgotten: u32,
    pub(super) data: Data,
}

/// A step or an undo that a service has accepted and not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pending {
    pub(super) note: String,
    pub(super) polls: u32,
}

/// `run/07/ID`. The manual describes the fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) version: u32,
    pub(super) steps: Vec<String>,
    pub(super) at: usize,
    pub(super) state: RunState,
    pub(super) failures: u32,
    pub(super) error: Option<String>,
    pub(super) stuck: Option<Stuck>,
    pub(super) refused: Option<Refusal>,
    pub(super) resumed: u32,
    pub(super) marked: bool,
    pub(super) crashes: u32,
    pub(super) by_name: bool,
    pub(super) trace: String,
    pub(super) started_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_results: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) signals: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) step_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) wait: Option<Wait>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) pending: Option<Pending>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) declined: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) history: Vec<HistoryEntry>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) forgotten: u32,
    pub(super) data: Data,
    /// The stored length, which the field `room` pads it to.
    #[serde(skip)]
    pub(super) size: usize,
}

impl Record {
    pub(super) fn decode(kv: &KeyValue) -> Result<Self, String> {
        let record: Self = serde_json::from_slice(&kv.value).map_err(|why| why.to_string())?;
        if record.at >= record.steps.len() || !matches!(record.state, RunState::Running | RunState::Undoing) {
            return Err("it is at none of its steps".to_owned());
        }
        Ok(Self { size: kv.value.len(), ..record })
    }

    /// Pads the record to its size.
    fn encode(&self) -> Vec<u8> {
        let mut bytes = json(self);
        bytes.pop();
        bytes.extend(br#","room":""#);
        bytes.resize(self.size.saturating_sub(2).max(bytes.len()), b' ');
        bytes.extend(br#""}"#);
        bytes
    }

    /// A copy with as much of the history as fits into the record's size.
    fn fitted(&self) -> Self {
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

    /// The size that holds all data and the whole history. Only a record of format 2 grows.
    pub(super) fn grown_size(&self) -> usize {
        if self.has_results { self.encode().len() } else { self.size }
    }

    /// The size without any history.
    pub(super) fn smallest_size(&self) -> usize {
        Self { size: 0, ..self.clone() }.fitted().encode().len()
    }

    /// Adds the writes that store this record, or the run's end.
    pub(super) fn store(&self, txn: Txn, keys: &Keys, id: &str) -> Txn {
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

    /// The bytes that are not for data. They are the same in each state of a run.
    fn overhead(&self) -> usize {
        let (steps, signals, trace) = (self.steps.clone(), self.signals.clone(), self.trace.clone());
        Self { steps, signals, trace, started_ms: self.started_ms, ..Self::default() }.encode().len() + RESERVED_BYTES
    }

    /// Sizes the record so that its data can grow by `room` bytes.
    pub(super) fn reserve(&mut self, room: usize) {
        self.size = self.size.max(self.overhead() + (self.data.get().len() + room).min(input::DATA_BYTES_MAX));
    }

    pub(super) fn step(&self) -> &str {
        self.steps.get(self.at).map_or("", String::as_str)
    }

    /// The input in format 2, and the present data in format 1.
    pub(super) fn input(&self) -> &RawValue {
        if self.has_results { results::input_in(&self.data) } else { &self.data }
    }

    /// Brings the data into the form that the steps of a format expect.
    pub(super) fn convert(&mut self, has_results: bool) {
        if has_results && !self.has_results {
            self.data = results::first(&self.data);
        } else if self.has_results && !has_results {
            self.data = self.input().to_owned();
            (self.signals, self.step_ms, self.wait, self.pending) = Default::default();
        }
        self.has_results = has_results;
    }

    /// The run's wait, unless it is parked.
    pub(super) fn waits(&self) -> Option<Wait> {
        self.wait.filter(|_| !self.is_parked())
    }

    /// Adds an event of the present step to the history.
    pub(super) fn note(&mut self, event: &str, why: Option<&str>) {
        let entry = HistoryEntry {
            ms: now_ms(),
            step: self.step().to_owned(),
            undo: self.state == RunState::Undoing,
            event: event.to_owned(),
            why: why.map(|why| clip(why, NOTE_BYTES_MAX)),
            repeats: 0,
        };
        self.forgotten = self.forgotten.saturating_add(history::append(&mut self.history, entry));
    }

    /// Whether the run stands still until an operator acts.
    pub(super) fn is_parked(&self) -> bool {
        self.stuck.is_some_and(|stuck| stuck != Stuck::Failing)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.resumed >= RESUMED_SUSPECT
    }

    /// Counts the death of the run's last owner.
    pub(super) fn resume(&mut self) {
        self.note("takeover", None);
        self.resumed = self.resumed.saturating_add(1);
        self.crashes = self.crashes.saturating_add(std::mem::take(&mut self.marked).into());
        if self.crashes >= CRASHES_STUCK {
            let why = format!("{} workers ended while they ran the step {:?}", self.crashes, self.step());
            self.park(Stuck::Crashes, &why);
        }
    }

    /// An attempt has returned, so it did not kill its worker.
    pub(super) fn acquit(&mut self) {
        (self.resumed, self.marked, self.crashes) = (0, false, 0);
    }

    pub(super) fn clear_trouble(&mut self) {
        (self.failures, self.error, self.stuck) = (0, None, None);
    }

    /// Completes the step or its undo with this event, and keeps the data if there is any.
    pub(super) fn succeed(&mut self, event: &str, data: Option<Data>) {
        match data.map(|data| self.next_data(input::compact(data))).transpose() {
            Ok(data) => {
                if let Some(data) = data {
                    self.data = data;
                }
                self.note(event, None);
                self.advance();
            }
            Err(why) => self.park(Stuck::Room, &why),
        }
    }

    fn next_data(&self, returned: Data) -> Result<Data, String> {
        input::check_size(returned.get())?;
        if self.has_results {
            let data = results::with(&self.data, self.step(), &returned);
            return match data.get().len() {
                ..=RESULTS_BYTES_MAX => Ok(data),
                bytes => Err(format!("the input and results have {bytes} bytes, and the limit is {RESULTS_BYTES_MAX}")),
            };
        }
        let (bytes, fits) = (returned.get().len(), self.size.saturating_sub(self.overhead()));
        if bytes > fits {
            return Err(format!("the step returned {bytes} bytes of data, and {fits} fit: raise `room`, then retry"));
        }
        Ok(returned)
    }

    /// Notes that a service still works on the step or its undo.
    pub(super) fn accept(&mut self, note: String) {
        self.clear_trouble();
        self.note("pending", None);
        let polls = self.pending.as_ref().map_or(0, |pending| pending.polls.saturating_add(1));
        self.pending = Some(Pending { note, polls });
    }

    /// Forgets all that belongs to the present step.
    fn leave_step(&mut self) {
        self.clear_trouble();
        (self.wait, self.pending, self.step_ms) = (None, None, self.has_results.then(now_ms));
    }

    /// Moves to the next step in the run's direction, or to its end.
    pub(super) fn advance(&mut self) {
        self.leave_step();
        self.acquit();
        match self.state {
            RunState::Undoing if self.at == 0 => self.state = RunState::Undone,
            RunState::Undoing => self.at -= 1,
            _ if self.at + 1 == self.steps.len() => self.state = RunState::Done,
            _ => self.at += 1,
        }
    }

    /// Turns back, beginning with the present step: an earlier attempt may have had its effect.
    pub(super) fn refuse(&mut self, event: &str, why: &str) {
        self.note(event, Some(why));
        self.leave_step();
        self.refused = Some(Refusal { step: self.step().to_owned(), why: clip(why, REASON_BYTES_MAX) });
        self.state = RunState::Undoing;
        #[cfg(madsim)]
        if ringfence_probes::on(ringfence_probes::Bug::RefusedNotUndone) {
            self.advance();
        }
    }

    pub(super) fn fail(&mut self, why: &str) {
        self.failures = self.failures.saturating_add(1);
        self.note("failed", Some(why));
        self.error = Some(clip(why, REASON_BYTES_MAX));
        self.stuck = (self.failures >= FAILURES_STUCK).then_some(Stuck::Failing);
    }

    pub(super) fn park(&mut self, stuck: Stuck, why: &str) {
        self.note("stuck", Some(why));
        (self.stuck, self.error) = (Some(stuck), Some(clip(why, REASON_BYTES_MAX)));
    }

    /// Applies an operator's request. Returns false, with no change, if the run has moved on.
    pub(super) fn obey(&mut self, ask: &Ask) -> bool {
        if ask.at.is_some_and(|at| at != self.at) || ask.state.is_some_and(|state| state != self.state) {
            return false;
        }
        if self.stuck == Some(Stuck::Input) {
            // No step has begun, and none can without data. A retry needs the worker's decoder.
            if ask.action != Action::Retry {
                self.refuse("cancelled", &ask.reason.clone().or(self.error.clone()).unwrap_or_default());
                self.state = RunState::Undone;
            } else {
                self.note("retried", ask.reason.as_deref());
            }
            return true;
        }
        self.by_name |= self.stuck == Some(Stuck::Changed);
        // A run that killed workers stays a suspect, and gets one more chance.
        (self.marked, self.crashes) = (false, self.crashes.min(CRASHES_STUCK - 1));
        let reason = ask.reason.as_deref();
        match (ask.action, self.state) {
            (Action::Skip, _) => {
                self.note(SKIPPED, reason);
                self.advance();
            }
            (Action::Undo, RunState::Running) => self.refuse("cancelled", reason.unwrap_or("an operator undid it")),
            _ => {
                self.note("retried", reason);
                if self.is_parked() && self.has_results {
                    // The time for which it was parked doesn't count against the step's deadline.
                    self.step_ms = Some(now_ms());
                }
                // A service whose polls fail may have lost the work, so the step begins again.
                self.pending.take_if(|_| self.failures > 0);
                self.wait.take_if(|wait| !wait.kind.is_step());
                self.clear_trouble();
            }
        }
        true
    }
}

pub(super) fn json(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("records consist of strings and numbers")
}

/// Makes one line of a reason, with at most this many bytes as JSON.
fn clip(why: &str, bytes_max: usize) -> String {
    let (mut line, mut bytes) = (String::new(), 0);
    for letter in why.chars().map(|letter| if letter.is_control() { ' ' } else { letter }) {
        bytes += letter.len_utf8() + usize::from(matches!(letter, '"' | '\\'));
        if bytes > bytes_max - '…'.len_utf8() {
            line.push('…');
            break;
        }
        line.push(letter);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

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
        record.obey(&Ask { action: Action::Skip, at: None, state: None, reason: None });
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
        assert_eq!([record.obey(&skip), record.obey(&skip)], [true, false]);
        assert_eq!(record.at, 1);
    }

    #[test]
    fn only_marks_make_a_run_stuck() {
        let mut record = record();
        (0..10).for_each(|_| record.resume());
        for _ in 0..3 {
            assert!(record.is_suspect() && !record.is_parked());
            record.marked = true;
            record.resume();
        }
        assert_eq!(record.stuck, Some(Stuck::Crashes));
    }
}
