//! How steps, failures, takeovers and operators' requests change a run's record.

use super::{
    ask::{Action, Ask},
    state::{Refusal, RunState, Stuck},
    stored::{Pending, REASON_BYTES_MAX, Record},
};
use crate::saga::{
    history::{self, HistoryEntry, SKIPPED},
    input::{self, Data},
    results::{self, RESULTS_BYTES_MAX},
    wait::{Wait, now_ms},
};

/// Maximum size of a reason in the history.
const NOTE_BYTES_MAX: usize = 160;
/// A run is listed as stuck after this many failures in a row. The worker keeps trying.
const FAILURES_STUCK: u32 = 5;
/// A run is suspected of crashing its workers after this many takeovers without progress.
const RESUMED_SUSPECT: u32 = 3;
/// A suspect run is stuck after this many crashes. A crash counts only if the record's `marked`
/// flag was set. The driver sets that flag just before it calls a suspect's step.
const CRASHES_STUCK: u32 = 3;

impl Record {
    /// Returns what the run is waiting for. Returns `None` if the run isn't waiting, or is parked.
    pub fn waits(&self) -> Option<Wait> {
        self.wait.filter(|_| !self.is_parked())
    }

    /// Adds an event of the current step to the history.
    pub fn note(&mut self, event: &str, why: Option<&str>) {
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

    /// Whether the run is parked: it makes no progress until an operator acts.
    pub fn is_parked(&self) -> bool {
        self.stuck.is_some_and(|stuck| stuck != Stuck::Failing)
    }

    pub fn is_suspect(&self) -> bool {
        self.resumed >= RESUMED_SUSPECT
    }

    /// Records a takeover after the run's previous owner died.
    pub fn resume(&mut self) {
        self.note("takeover", None);
        self.resumed = self.resumed.saturating_add(1);
        self.crashes = self.crashes.saturating_add(std::mem::take(&mut self.marked).into());
        if self.crashes >= CRASHES_STUCK {
            let why = format!("{} workers ended while they ran the step {:?}", self.crashes, self.step());
            self.park(Stuck::Crashes, &why);
        }
    }

    /// Resets the crash counters: an attempt has returned, so the run didn't kill its worker.
    pub fn clear_suspicion(&mut self) {
        (self.resumed, self.marked, self.crashes) = (0, false, 0);
    }

    pub fn clear_trouble(&mut self) {
        (self.failures, self.error, self.stuck) = (0, None, None);
    }

    /// Completes the current step or undo, and adds `event` to the history. If the step returned
    /// `data`, stores that data in the record.
    pub fn succeed(&mut self, event: &str, data: Option<Data>) {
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

    /// Records that a service has accepted the step or its undo, and is still working on it.
    pub fn accept(&mut self, note: String) {
        self.clear_trouble();
        self.note("pending", None);
        let polls = self.pending.as_ref().map_or(0, |pending| pending.polls.saturating_add(1));
        self.pending = Some(Pending { note, polls });
    }

    /// Clears the current step's failures, wait and timer.
    fn leave_step(&mut self) {
        self.clear_trouble();
        (self.wait, self.pending, self.step_ms) = (None, None, self.has_results.then(now_ms));
    }

    /// Moves to the next step, or to the previous one while undoing. Ends the run if no step is
    /// left.
    pub fn advance(&mut self) {
        self.leave_step();
        self.clear_suspicion();
        match self.state {
            RunState::Undoing if self.at == 0 => self.state = RunState::Undone,
            RunState::Undoing => self.at -= 1,
            _ if self.at + 1 == self.steps.len() => self.state = RunState::Done,
            _ => self.at += 1,
        }
    }

    /// Starts undoing the run. The current step is undone too, because an earlier attempt of it may
    /// have taken effect.
    pub fn refuse(&mut self, event: &str, why: &str) {
        self.note(event, Some(why));
        self.leave_step();
        self.refused = Some(Refusal { step: self.step().to_owned(), why: clip(why, REASON_BYTES_MAX) });
        self.state = RunState::Undoing;
        #[cfg(madsim)]
        ringfence_probes::plant!(RefusedNotUndone => self.advance());
    }

    pub fn fail(&mut self, why: &str) {
        self.failures = self.failures.saturating_add(1);
        self.note("failed", Some(why));
        self.error = Some(clip(why, REASON_BYTES_MAX));
        self.stuck = (self.failures >= FAILURES_STUCK).then_some(Stuck::Failing);
    }

    pub fn park(&mut self, stuck: Stuck, why: &str) {
        self.note("stuck", Some(why));
        (self.stuck, self.error) = (Some(stuck), Some(clip(why, REASON_BYTES_MAX)));
    }

    /// Applies an operator's request. Returns false, with no change, if the run's step or state has
    /// changed since the operator saw it.
    pub fn apply_request(&mut self, ask: &Ask) -> bool {
        if ask.at.is_some_and(|at| at != self.at) || ask.state.is_some_and(|state| state != self.state) {
            return false;
        }
        if self.stuck == Some(Stuck::Input) {
            // The run has no usable input, so no step has begun. A request to skip or undo
            // therefore ends the run. After a request to retry, the driver decodes the input again.
            if ask.action != Action::Retry {
                self.refuse("cancelled", &ask.reason.clone().or(self.error.clone()).unwrap_or_default());
                self.state = RunState::Undone;
            } else {
                self.note("retried", ask.reason.as_deref());
            }
            return true;
        }
        self.by_name |= self.stuck == Some(Stuck::Changed);
        // A run that killed workers stays a suspect, and one more crash makes it stuck again.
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
                    // Restart the step's deadline, so that the time spent parked doesn't count.
                    self.step_ms = Some(now_ms());
                }
                // If polling has failed, the service may have lost the work, so the step starts
                // over.
                self.pending.take_if(|_| self.failures > 0);
                self.wait.take_if(|wait| !wait.kind.is_step());
                self.clear_trouble();
            }
        }
        true
    }
}

/// Shortens a reason to one line of at most `bytes_max` bytes, measured after JSON escaping.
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
