//! Computes a run's next record. Nothing here reads a clock or does I/O.
//!
//! A run that must be undone first *awaits* the outcome of its current step: it lets the call end,
//! polls the job, or repeats an unanswered call with the same key. Only then do the undos begin.
//! They wait in the same way at each step that was skipped with an unknown outcome.

use std::time::Duration;

use super::{
    ask::{Action, Ask},
    event::{Answer, Event, Facts},
    stored::{Pending, REASON_BYTES_MAX, Record, Spent},
};
use crate::{
    saga::{
        history::{self, HistoryEntry, KEPT, SKIPPED},
        input::{self, Data},
        results::{self, RESULTS_BYTES_MAX},
        settings::{OnTimeout, Settings, StepKind, StepSettings, Undo},
        state::{Refusal, RunState, Stuck},
        step::{Effect, Setback, StepError},
        wait::{Wait, WaitKind, later},
    },
    task::backoff,
};

/// Maximum size of a reason in the history.
const NOTE_BYTES_MAX: usize = 160;
/// A run is listed as stuck after this many failures in a row. The worker keeps trying.
const FAILURES_STUCK: u32 = 5;
/// A suspect run is stuck after this many crashes. A crash counts only if the record's `marked`
/// flag was set, which happens just before a suspect's call.
const CRASHES_STUCK: u32 = 3;
/// The longest pause that a service may request. A service that asks for more has probably used the
/// wrong unit.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Polling skips the first steps of the backoff and starts at this step, a pause of 0.8 s. The
/// pause doubles from there.
const POLLS_FROM: u32 = 4;
const POLL_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The shortest pause between polls, even if a service requests none.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(200);
/// A pause that ends this early counts as complete, because timers and the wall clock drift apart.
const DRIFT_MS: u64 = 20;
const UNKNOWN: &str = "the step's outcome is unknown";

impl Record {
    /// Returns the record after an event.
    #[must_use]
    pub fn after(self, event: Event<'_>, facts: Facts<'_>) -> Self {
        let mut next = Transition { run: self, facts };
        match (event, facts.settings) {
            (Event::Request(ask), _) if ask.applies_to(&next.run) => next.obey(ask),
            (Event::Request(_), _) | (_, None) => return next.run,
            (Event::Input(input), Some(settings)) => next.begin(input, settings),
            (Event::Due, Some(settings)) => next.proceed(settings),
            (Event::Unsent, _) => next.end_call(Effect::None),
            (Event::Answered(Answer::Returned(result), took), _) => next.receive(result, took),
            (Event::Answered(Answer::Dropped, _), _) => next.end_call(Effect::Unknown),
            (Event::Answered(Answer::Misfit(why), _), _) => {
                next.end_call(Effect::None);
                next.clear_suspicion();
                next.park(Stuck::Changed, &format!("the data no longer fits the saga's type: {why}"));
            }
            (Event::Overdue, _) => next.time_out(),
            (Event::Signal(Ok(data)), _) => next.succeed("signal", Some(data)),
            (Event::Signal(Err(why)), _) => next.note("dropped", Some(&why)),
            (Event::Lent(token), _) => next.run.lent = Some(token),
            (Event::Inherited { was_clean }, Some(settings)) => next.inherit(was_clean, settings),
            (Event::Adopted, Some(settings)) => {
                next.end_call(Effect::Unknown);
                (next.run.version, next.run.by_name, next.run.spent) = (settings.version, true, Spent::default());
                next.run.convert(settings.has_results);
            }
        }
        next.settle();
        next.prepare_wait();
        next.run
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
}

struct Transition<'a> {
    run: Record,
    facts: Facts<'a>,
}

impl<'a> Transition<'a> {
    fn step(&self) -> Option<&'a StepSettings> {
        let settings = self.facts.settings?;
        settings.steps.get(self.run.index_in(settings).ok()?)
    }

    fn undo(&self) -> Option<Undo> {
        self.step().map(|step| step.undo)
    }

    /// The time until the step's deadline. An undo has no deadline, because the run has no fallback
    /// if an undo times out.
    fn time_left(&self) -> Option<Duration> {
        let deadline = self.step()?.deadline.filter(|_| !self.run.is_at_undo())?;
        Some(Duration::from_millis(later(0, deadline).saturating_sub(self.run.spent.ms)))
    }

    fn is_overdue(&self) -> bool {
        self.time_left() == Some(Duration::ZERO)
    }

    fn begin(&mut self, input: Result<Data, String>, settings: &Settings) {
        let run = &mut self.run;
        (run.state, run.version, run.effect) = (RunState::Running, settings.version, Effect::None);
        run.steps = settings.step_names().cloned().collect();
        run.signals = settings.signals().cloned().collect();
        (run.data, run.has_results) = (input.clone().unwrap_or_default(), false);
        run.convert(settings.has_results);
        run.reserve(settings.room);
        self.leave_step();
        if let Err(why) = input {
            self.park(Stuck::Input, &why);
        }
    }

    /// Ends a wait, passes a step that needs no call, or announces the next call.
    fn proceed(&mut self, settings: &Settings) {
        self.end_call(Effect::Unknown);
        let step = match self.run.index_in(settings) {
            Ok(index) => &settings.steps[index],
            Err(why) => return self.park(Stuck::Changed, &why),
        };
        self.settle();
        let (run, now_ms) = (&mut self.run, self.facts.now_ms);
        if let early_ms @ DRIFT_MS.. = std::mem::take(&mut run.spent.until_ms).saturating_sub(now_ms) {
            run.spent.ms = run.spent.ms.saturating_sub(early_ms);
        }
        run.pause = None;
        let (run, is_running) = (&self.run, self.run.state == RunState::Running);
        let over = run.wait.filter(|wait| wait.until_ms.is_some_and(|ms| ms <= now_ms)).map(|wait| wait.kind);
        match (step.kind, over) {
            (StepKind::Pause(_) | StepKind::Signal(_), _) if !is_running => self.advance(),
            (StepKind::Pause(_), Some(WaitKind::Time)) => self.succeed("done", None),
            (StepKind::Signal(Some((_, OnTimeout::Continue))), Some(WaitKind::Signal)) => {
                self.succeed("timeout", Some(Data::default()));
            }
            (StepKind::Signal(_), Some(WaitKind::Signal)) => self.turn_back("timeout", "no signal came in time"),
            (StepKind::Pause(_) | StepKind::Signal(_), _) => {}
            _ if run.is_at_undo() && step.undo == Undo::None => {
                if run.refused.as_ref().is_none_or(|refusal| refusal.step != step.name) {
                    self.note(KEPT, None);
                }
                self.advance();
            }
            _ if run.is_at_undo() && step.undo == Undo::ByResult && run.effect == Effect::None => self.advance(),
            _ if is_running && run.job().is_none() && self.is_overdue() => self.time_out(),
            _ => (self.run.calling, self.run.marked) = (true, self.run.is_suspect()),
        }
    }

    /// Notes that no worker waits for the announced call any more, and what the call may have done.
    fn end_call(&mut self, effect: Effect) {
        let run = &mut self.run;
        if run.calling && !run.is_at_undo() {
            run.effect = run.effect.max(effect);
        }
        (run.calling, run.marked, run.lent) = (false, false, None);
    }

    fn receive(&mut self, result: Result<Option<Data>, StepError>, took: Duration) {
        let (is_undo, was_overdue) = (self.run.is_at_undo(), self.is_overdue());
        self.end_call(match result.as_ref().map_err(|error| error.setback) {
            Ok(_) | Err(Setback::Refused) => Effect::Possible,
            Err(Setback::Failed(effect)) => effect,
            Err(Setback::Pending) => Effect::Unknown,
        });
        self.clear_suspicion();
        self.run.wait = None;
        let StepError { setback, why, pause } = match result {
            Ok(data) => return self.succeed("done", data),
            Err(error) => error,
        };
        match setback {
            Setback::Refused if !is_undo => return self.refuse(&why),
            Setback::Pending if self.run.has_results => self.accept(why),
            _ => self.fail(&why),
        }
        if was_overdue && self.run.job().is_some() {
            // That was the last poll before the deadline takes effect.
            self.time_out();
            if self.undo() == Some(Undo::ByKey) {
                // The service knows the job, so the undo can ask the service to stop it.
                return self.begin_undo(Effect::Unknown);
            }
            self.run.stuck = Some(Stuck::Failing);
            self.run.error.get_or_insert_with(|| format!("{UNKNOWN}: its job goes on after the deadline"));
        }
        self.schedule(pause.map(|pause| pause.min(REQUESTED_PAUSE_MAX)), took);
    }

    /// Plans the next attempt. `requested` is the pause that the service requested, if any.
    fn schedule(&mut self, requested: Option<Duration>, took: Duration) {
        let Facts { now_ms, seed, settings: Some(settings) } = self.facts else { return };
        let (mut pause, kind) = match (self.run.job(), self.run.failures) {
            (Some(job), 0) => {
                let usual = backoff(job.polls.saturating_add(POLLS_FROM), POLL_PAUSE_MAX, seed);
                (requested.unwrap_or(usual).max(POLL_PAUSE_MIN), Some(WaitKind::Service))
            }
            (_, failures) => {
                let usual = backoff(failures, settings.pause_max, seed);
                (requested.unwrap_or_default().max(usual), requested.map(|_| WaitKind::Retry))
            }
        };
        if let Some(left) = self.time_left().filter(|left| !left.is_zero()) {
            pause = pause.min(left.saturating_sub(took));
            self.run.spent = Spent { ms: later(self.run.spent.ms, took + pause), until_ms: later(now_ms, pause) };
        }
        // Store the wait in the record, so that the run's next owner honours it too. Do this only
        // in format 2 (`with_results`). A run in format 1 may move to a worker of an older release,
        // which doesn't understand stored waits.
        let kind = kind.filter(|_| self.run.has_results);
        self.run.wait = kind.map(|kind| Wait { kind, until_ms: Some(later(now_ms, pause)) });
        self.run.pause = kind.is_none().then_some(pause);
    }

    /// Completes the current step or undo, and stores the data that a step has returned.
    fn succeed(&mut self, event: &str, data: Option<Data>) {
        match data.map(|data| self.run.next_data(input::compact(data))) {
            Some(Ok(data)) => self.run.data = data,
            Some(Err(why)) => {
                self.run.effect = Effect::Possible;
                return self.park(Stuck::Room, &why);
            }
            None => {}
        }
        self.note(event, None);
        if !self.run.awaits {
            self.advance();
        } else if self.undo() == Some(Undo::None) && self.run.at + 1 == self.run.steps.len() {
            // Undoing the other steps would refund an order that has been shipped.
            self.note("late", Some("the last step is done and has no undo, so the run is not undone"));
            (self.run.state, self.run.refused) = (RunState::Running, None);
            self.advance();
        } else {
            self.begin_undo(Effect::Possible);
            if self.undo() == Some(Undo::None) {
                self.note(KEPT, None);
            }
        }
    }

    /// Records that a service has accepted the step or its undo, and is still working on it.
    fn accept(&mut self, note: String) {
        self.clear_trouble();
        self.note("pending", None);
        let polls = self.run.job().map_or(0, |job| job.polls.saturating_add(1));
        let job = if self.run.awaits { &mut self.run.awaited } else { &mut self.run.pending };
        *job = Some(Pending { note, polls });
    }

    fn fail(&mut self, why: &str) {
        self.note("failed", Some(why));
        let run = &mut self.run;
        let is_unknown = run.state == RunState::Undoing && (run.awaits || run.effect == Effect::Unknown);
        let why = if is_unknown { &format!("{UNKNOWN}: {why}") } else { why };
        (run.failures, run.error) = (run.failures.saturating_add(1), Some(clip(why, REASON_BYTES_MAX)));
        run.stuck = (is_unknown || run.failures >= FAILURES_STUCK).then_some(Stuck::Failing);
    }

    /// The refused step is undone too, because an earlier attempt of it may have taken effect.
    fn refuse(&mut self, why: &str) {
        if self.run.awaits {
            self.note("refused", Some(why));
        } else {
            self.turn_back("refused", why);
        }
        self.run.declined = self.run.has_results;
        self.begin_undo(Effect::None);
        #[cfg(madsim)]
        ringfence_probes::plant!(RefusedNotUndone => self.advance());
    }

    fn time_out(&mut self) {
        if self.run.state == RunState::Running {
            let last = self.run.error.as_ref().map(|error| format!("; the last attempt: {error}")).unwrap_or_default();
            self.turn_back("timeout", &format!("the step was not done by its deadline{last}"));
        }
    }

    /// Decides that the run is undone, as soon as the outcome of its current step is known.
    fn turn_back(&mut self, event: &str, why: &str) {
        self.note(event, Some(why));
        self.clear_trouble();
        let run = &mut self.run;
        run.refused = Some(Refusal { step: run.step().to_owned(), why: clip(why, REASON_BYTES_MAX) });
        (run.state, run.awaits, run.awaited) = (RunState::Undoing, true, run.pending.take());
        if run.wait.take().is_some_and(|wait| wait.kind.is_step()) {
            run.effect = Effect::None;
        }
    }

    /// Stops awaiting the step's outcome if the undo can do without it.
    fn settle(&mut self) {
        if !self.run.awaits || self.run.calling || self.run.job().is_some() {
            return;
        }
        if self.run.awaits_skipped() && self.undo() == Some(Undo::None) {
            // A repeat could cause the very effect that the operator skipped, and it would stay.
            return self.begin_undo(Effect::Possible);
        }
        if let (effect @ Effect::None, _) | (effect @ Effect::Possible, Some(Undo::None | Undo::ByKey)) =
            (self.run.effect, self.undo())
        {
            self.begin_undo(effect);
        }
    }

    fn begin_undo(&mut self, effect: Effect) {
        self.leave_step();
        self.run.effect = effect;
    }

    /// Moves to the next step, or to the previous one while undoing. Ends the run if no step is
    /// left.
    fn advance(&mut self) {
        self.leave_step();
        self.clear_suspicion();
        let run = &mut self.run;
        match run.state {
            RunState::Undoing if run.at == 0 => run.state = RunState::Undone,
            RunState::Undoing => {
                run.at -= 1;
                run.awaits = run.unsure & run.step_bit() != 0;
                run.effect = if run.awaits { Effect::Unknown } else { Effect::Possible };
            }
            _ if run.at + 1 == run.steps.len() => run.state = RunState::Done,
            _ => (run.at, run.effect) = (run.at + 1, Effect::None),
        }
    }

    fn leave_step(&mut self) {
        self.clear_trouble();
        let run = &mut self.run;
        (run.wait, run.pending, run.awaits, run.awaited, run.spent) = Default::default();
        run.step_ms = run.has_results.then_some(self.facts.now_ms);
    }

    /// If the run has reached a step that waits, adds the wait to the record. One write then both
    /// ends the previous step and starts the wait.
    fn prepare_wait(&mut self) {
        if !self.run.has_results || self.run.state != RunState::Running || self.run.is_parked() {
            return;
        }
        let Some((settings, step)) = self.facts.settings.zip(self.step()) else { return };
        let run = &mut self.run;
        run.signals = settings.signals().filter(|name| run.steps.contains(name)).cloned().collect();
        let began_ms = *run.step_ms.get_or_insert(self.facts.now_ms);
        let (kind, time) = match step.kind {
            StepKind::Pause(time) => (WaitKind::Time, Some(time)),
            StepKind::Signal(timeout) => (WaitKind::Signal, timeout.map(|(time, _)| time)),
            // Clear a leftover wait. In an earlier definition of the saga, the step with this name
            // may have been a waiting step.
            StepKind::Call | StepKind::Last => return run.wait = run.wait.filter(|wait| !wait.kind.is_step()),
        };
        if run.wait.is_none_or(|wait| wait.kind != kind) {
            run.wait = Some(Wait { kind, until_ms: time.map(|time| later(began_ms, time)) });
            self.note("waits", None);
            self.clear_suspicion();
        }
    }

    fn inherit(&mut self, was_clean: bool, settings: &Settings) {
        if self.run.stuck == Some(Stuck::Changed) && self.run.index_in(settings).is_ok() {
            self.clear_trouble();
        }
        if !was_clean && !self.run.is_parked() {
            self.note("takeover", None);
            let run = &mut self.run;
            run.resumed = run.resumed.saturating_add(1);
            run.crashes = run.crashes.saturating_add(run.marked.into());
            if run.crashes >= CRASHES_STUCK {
                let why = format!("{} workers ended while they ran the step {:?}", run.crashes, run.step());
                self.park(Stuck::Crashes, &why);
            }
        }
        self.end_call(Effect::Unknown);
    }

    fn obey(&mut self, ask: &Ask) {
        let (reason, stuck) = (ask.reason.as_deref(), self.run.stuck);
        let cancelled = reason.unwrap_or("an operator undid it");
        self.run.by_name |= stuck == Some(Stuck::Changed);
        // A run that killed workers stays a suspect, and one more crash makes it stuck again.
        self.run.crashes = self.run.crashes.min(CRASHES_STUCK - 1);
        if ask.action != Action::Undo {
            self.end_call(Effect::Unknown);
        }
        match ask.action {
            // The driver then reads the input again.
            Action::Retry if stuck == Some(Stuck::Input) => self.note("retried", reason),
            // No step has begun, so there is nothing to undo.
            _ if stuck == Some(Stuck::Input) || self.run.state == RunState::Waiting => {
                let error = self.run.error.clone();
                self.turn_back("cancelled", reason.or(error.as_deref()).unwrap_or(cancelled));
                self.run.state = RunState::Undone;
            }
            Action::Skip => self.skip(reason),
            Action::Undo if self.run.state == RunState::Running => {
                self.turn_back("cancelled", cancelled);
                if stuck == Some(Stuck::Crashes) {
                    self.park(Stuck::Crashes, &format!("{UNKNOWN}, and the step kills its workers"));
                }
            }
            Action::Retry | Action::Undo => self.retry(reason),
        }
    }

    fn skip(&mut self, reason: Option<&str>) {
        self.note(SKIPPED, reason);
        let run = &mut self.run;
        if run.awaits {
            return self.begin_undo(Effect::None);
        }
        // A step that kills its workers must not be repeated.
        let may_repeat = run.state == RunState::Running && run.stuck != Some(Stuck::Crashes);
        if may_repeat && (run.effect == Effect::Unknown || run.job().is_some()) {
            run.unsure |= run.step_bit();
        }
        self.advance();
    }

    fn retry(&mut self, reason: Option<&str>) {
        self.note("retried", reason);
        let run = &mut self.run;
        if run.is_parked() && run.has_results {
            (run.step_ms, run.spent) = (Some(self.facts.now_ms), Spent::default());
        }
        if let (Some(Stuck::Room), Some(settings)) = (run.stuck, self.facts.settings) {
            run.reserve(settings.room);
        }
        // If polling has failed, the service may have lost the work, so the step starts over.
        if run.failures > 0 && !run.calling && run.pending.take().or(run.awaited.take()).is_some() && !run.is_at_undo()
        {
            run.effect = Effect::Unknown;
        }
        run.wait.take_if(|wait| !wait.kind.is_step());
        self.clear_trouble();
    }

    fn park(&mut self, stuck: Stuck, why: &str) {
        self.note("stuck", Some(why));
        (self.run.stuck, self.run.error) = (Some(stuck), Some(clip(why, REASON_BYTES_MAX)));
    }

    /// Resets the crash counters: an attempt has returned, so the run didn't kill its worker.
    fn clear_suspicion(&mut self) {
        (self.run.resumed, self.run.marked, self.run.crashes) = (0, false, 0);
    }

    fn clear_trouble(&mut self) {
        (self.run.failures, self.run.error, self.run.stuck, self.run.pause) = (0, None, None, None);
    }

    /// Adds an event of the current step to the history.
    fn note(&mut self, event: &str, why: Option<&str>) {
        let entry = HistoryEntry {
            ms: self.facts.now_ms,
            step: self.run.step().to_owned(),
            undo: self.run.is_at_undo(),
            event: event.to_owned(),
            why: why.map(|why| clip(why, NOTE_BYTES_MAX)),
            repeats: 0,
        };
        self.run.forgotten = self.run.forgotten.saturating_add(history::append(&mut self.run.history, entry));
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
