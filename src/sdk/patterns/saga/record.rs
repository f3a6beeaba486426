//! The stored records of a run, and the transitions between them.

use ringfence_client::{KeyValue, Op, Txn};
use serde::{Deserialize, Serialize};

use super::{
    input::{self, Data},
    keys::Keys,
};

/// The longest reason in a record, as JSON. Each record reserves room for two.
const REASON_BYTES_MAX: usize = 256;
/// Room for all but the data to grow: two reasons, a step's name, counters and states.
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
    pub(super) data: Data,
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

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = json(self);
        bytes.pop();
        bytes.extend(br#","room":""#);
        bytes.resize(self.size.saturating_sub(2).max(bytes.len()), b' ');
        bytes.extend(br#""}"#);
        bytes
    }

    /// Adds the writes that store this record, or the run's end.
    pub(super) fn store(&self, txn: Txn, keys: &Keys, id: &str) -> Txn {
        if !self.state.has_ended() {
            return txn.then(Op::put(keys.run(id), self.encode()));
        }
        let Self { state: outcome, refused, version, steps, trace, started_ms, data, .. } = self.clone();
        let (step, why) = refused.map(|refusal| (refusal.step, refusal.why)).unzip();
        let ended = Ended { outcome, step, why, version, steps, trace, started_ms, data };
        txn.then(Op::delete(keys.run(id))).then(Op::delete(keys.input(id))).then(Op::put(keys.done(id), json(&ended)))
    }

    /// The bytes that are not for data. They are the same in each state of a run.
    fn overhead(&self) -> usize {
        let (steps, trace) = (self.steps.clone(), self.trace.clone());
        Self { steps, trace, started_ms: self.started_ms, ..Self::default() }.encode().len() + RESERVED_BYTES
    }

    /// Sizes the record so that its data can grow by `room` bytes.
    pub(super) fn reserve(&mut self, room: usize) {
        self.size = self.size.max(self.overhead() + (self.data.get().len() + room).min(input::DATA_BYTES_MAX));
    }

    pub(super) fn step(&self) -> &str {
        self.steps.get(self.at).map_or("", String::as_str)
    }

    /// Whether the run waits for a person.
    pub(super) fn is_parked(&self) -> bool {
        self.stuck.is_some_and(|stuck| stuck != Stuck::Failing)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.resumed >= RESUMED_SUSPECT
    }

    /// A new owner has found the run open.
    pub(super) fn resume(&mut self) {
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

    /// The step has succeeded with this data.
    pub(super) fn succeed(&mut self, data: Data) {
        let data = input::compact(data);
        let (bytes, fits) = (data.get().len(), self.size.saturating_sub(self.overhead()));
        if let Err(why) = input::check_size(data.get()) {
            self.park(Stuck::Room, &why);
        } else if bytes > fits {
            let why = format!("the step returned {bytes} bytes of data, and {fits} fit: raise `room`, then retry");
            self.park(Stuck::Room, &why);
        } else {
            self.data = data;
            self.advance();
        }
    }

    /// Moves to the next step in the run's direction, or to its end.
    pub(super) fn advance(&mut self) {
        self.clear_trouble();
        self.acquit();
        match self.state {
            RunState::Undoing if self.at == 0 => self.state = RunState::Undone,
            RunState::Undoing => self.at -= 1,
            _ if self.at + 1 == self.steps.len() => self.state = RunState::Done,
            _ => self.at += 1,
        }
    }

    /// Turns back, beginning with the present step: an earlier attempt may have had its effect.
    pub(super) fn refuse(&mut self, why: &str) {
        self.clear_trouble();
        self.refused = Some(Refusal { step: self.step().to_owned(), why: clip(why) });
        self.state = RunState::Undoing;
        #[cfg(madsim)]
        if ringfence_probes::on(ringfence_probes::Bug::RefusedNotUndone) {
            self.advance();
        }
    }

    pub(super) fn fail(&mut self, why: &str) {
        self.failures = self.failures.saturating_add(1);
        self.error = Some(clip(why));
        self.stuck = (self.failures >= FAILURES_STUCK).then_some(Stuck::Failing);
    }

    pub(super) fn park(&mut self, stuck: Stuck, why: &str) {
        (self.stuck, self.error) = (Some(stuck), Some(clip(why)));
    }

    /// Applies an operator's request. Returns false, with no change, if the run has moved on.
    pub(super) fn obey(&mut self, ask: &Ask) -> bool {
        if ask.at.is_some_and(|at| at != self.at) || ask.state.is_some_and(|state| state != self.state) {
            return false;
        }
        if self.stuck == Some(Stuck::Input) {
            // No step has begun, and none can without data. A retry needs the worker's decoder.
            if ask.action != Action::Retry {
                self.refuse(&ask.reason.clone().or(self.error.clone()).unwrap_or_default());
                self.state = RunState::Undone;
            }
            return true;
        }
        self.by_name |= self.stuck == Some(Stuck::Changed);
        // A run that killed workers stays a suspect, and gets one more chance.
        (self.marked, self.crashes) = (false, self.crashes.min(CRASHES_STUCK - 1));
        match (ask.action, self.state) {
            (Action::Skip, _) => self.advance(),
            (Action::Undo, RunState::Running) => self.refuse(ask.reason.as_deref().unwrap_or("an operator undid it")),
            _ => self.clear_trouble(),
        }
        true
    }
}

pub(super) fn json(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("records consist of strings and numbers")
}

/// Makes one line of a reason that fits into the reserved room.
fn clip(why: &str) -> String {
    let (mut line, mut bytes) = (String::new(), 0);
    for letter in why.chars().map(|letter| if letter.is_control() { ' ' } else { letter }) {
        bytes += letter.len_utf8() + usize::from(matches!(letter, '"' | '\\'));
        if bytes > REASON_BYTES_MAX - '…'.len_utf8() {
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
        record.succeed(number(105));
        assert_eq!((record.stuck, record.at), (Some(Stuck::Room), 0));
        record.succeed(number(104));
        assert_eq!((record.stuck, record.at), (None, 1));
        record.refuse(&"\"\u{1}é".repeat(500));
        record.fail(&"\\".repeat(500));
        let most = u32::MAX;
        let stuck = Some(Stuck::Failing);
        let record = Record { at: 63, version: most, failures: most, resumed: most, crashes: most, stuck, ..record };
        assert_eq!(record.encode().len(), first);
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
