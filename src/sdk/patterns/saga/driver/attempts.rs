//! Calls a step or its undo once, and stores the result.

use std::time::Duration;

use ringfence_client::Txn;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

use super::run::Driver;
use crate::{
    error::Result,
    saga::{
        inbox::Kind,
        record::{Record, RunState, Stuck},
        report::Report,
        settings::{StepKind, StepSettings},
        step::{Setback, Step, StepError},
        trace,
        wait::{Wait, WaitKind, later, now_ms, time_until},
    },
    task::{backoff, catch_panic},
};

/// The longest pause that a service may request. A service that asks for more has probably used the
/// wrong unit.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Polling skips the first steps of the backoff and starts at this step, a pause of 0.8 s. The
/// pause doubles from there.
const POLLS_FROM: u32 = 4;
const POLL_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The shortest pause between polls, even if a service requests none.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(200);

impl Driver<'_> {
    /// Finds the record's step in this worker's definition.
    pub(super) fn index_of(&self, record: &Record) -> Result<usize, String> {
        let settings = &self.engine.settings;
        if !record.by_name && !settings.step_names().eq(&record.steps) {
            let now = settings.step_names().cloned().collect::<Vec<_>>().join(", ");
            let began = record.steps.join(", ");
            return Err(format!("the steps changed without a new version: the run has {began}; the worker has {now}"));
        }
        let index = settings.step_names().position(|name| name == record.step());
        index.ok_or_else(|| format!("the steps changed: the worker has no step {:?}", record.step()))
    }

    /// Makes one attempt at the current step, or ends the step's wait. Then stores the result.
    pub(super) async fn execute(&mut self, mut record: Record) -> Result<()> {
        let index = match self.index_of(&record) {
            Ok(index) => index,
            Err(why) => {
                record.park(Stuck::Changed, &why);
                return self.save(record, Txn::new()).await.map(drop);
            }
        };
        let step = &self.engine.settings.steps[index];
        if record.state == RunState::Running && matches!(step.kind, StepKind::Pause(_) | StepKind::Signal(_)) {
            return self.end_wait(record, step.kind).await;
        }
        if deadline_ms(step, &record).is_some_and(|end_ms| end_ms <= now_ms()) {
            let last = record.error.as_ref().map(|error| format!("; the last attempt: {error}")).unwrap_or_default();
            record.refuse("timeout", &format!("the step was not done by its deadline{last}"));
            self.paused_until = None;
            return self.save(record, Txn::new()).await.map(drop);
        }
        if record.is_suspect() {
            // Runs that are suspected of crashing workers execute one at a time. Give up this run's
            // slot while waiting for its turn, because the suspect ahead of it may need the slot.
            self.slot = None;
        }
        let Some(_pass) = self.unless_interrupted(self.engine.isolation.enter(record.is_suspect())).await else {
            return Ok(());
        };
        if record.is_suspect()
            && !(self.take_slot().await && self.save(Record { marked: true, ..record.clone() }, Txn::new()).await?)
        {
            return Ok(());
        }
        let _busy = self.engine.tally(self.share.number()).busy();
        (record.marked, record.wait) = (false, None);
        let requested = tokio::select! {
            biased;
            requested = self.attempt(index, &mut record) => requested,
            () = self.interrupted() => None,
        };
        self.schedule(step, &mut record, requested);
        self.save(record, Txn::new()).await.map(drop)
    }

    /// Schedules the next attempt. `requested` is the pause that the service requested, if any.
    fn schedule(&mut self, step: &StepSettings, record: &mut Record, requested: Option<Duration>) {
        let (seed, requested) =
            (self.share.session().id() ^ self.revision, requested.map(|pause| pause.min(REQUESTED_PAUSE_MAX)));
        let (pause, kind) = match (&record.pending, record.failures) {
            (None, 0) => return self.paused_until = None,
            (Some(pending), 0) => {
                let usual = backoff(pending.polls.saturating_add(POLLS_FROM), POLL_PAUSE_MAX, seed);
                (requested.unwrap_or(usual).max(POLL_PAUSE_MIN), Some(WaitKind::Service))
            }
            (_, failures) => {
                let usual = backoff(failures, self.engine.settings.pause_max, seed);
                (requested.unwrap_or_default().max(usual), requested.map(|_| WaitKind::Retry))
            }
        };
        let pause = deadline_ms(step, record).map_or(pause, |end_ms| pause.min(time_until(end_ms)));
        // Store the wait in the record, so that the run's next owner honours it too. Do this only
        // in format 2 (`with_results`). A run in format 1 may move to a worker of an older release,
        // which doesn't understand stored waits.
        let kind = kind.filter(|_| record.has_results && !record.is_parked());
        record.wait = kind.map(|kind| Wait { kind, until_ms: Some(later(now_ms(), pause)) });
        self.paused_until = kind.is_none().then(|| Instant::now() + pause);
    }

    /// Waits until a running attempt must be dropped: an operator's request has arrived, or the
    /// worker is stopping and its grace period is over. Handing the share over to another worker
    /// doesn't interrupt running attempts.
    async fn interrupted(&self) {
        let requested = async {
            while self.tray.get(Kind::Ask, &self.id).is_none() {
                self.wakeup.notified().await;
            }
        };
        let stopped = async {
            let _ = self.engine.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
            sleep(self.engine.settings.grace).await;
            let (saga, id) = (&self.keys.name, &self.id);
            tracing::warn!(saga, id, "a call exceeded the grace period and is dropped; the next worker repeats it");
        };
        tokio::select! {
            biased;
            () = requested => {}
            () = stopped => {}
        }
    }

    /// Calls the application's step or undo, and applies the result to the record. Returns the
    /// pause that the step requested, if any. Cancel safe.
    pub(super) async fn attempt(&self, index: usize, record: &mut Record) -> Option<Duration> {
        let (saga, settings) = (&self.keys.name, &self.engine.settings.steps[index]);
        let within = deadline_ms(settings, record).map_or(settings.within, |end| settings.within.min(time_until(end)));
        let (step, began) = (Step::new(saga, &self.id, record, self.share.token()), Instant::now());
        let undo = step.is_undo();
        let span = tracing::info_span!("step", saga, id = self.id, step = step.name(), undo, trace = record.trace);
        let call = async {
            match self.engine.steps.call(index, step.clone(), &record.data)? {
                Ok(attempt) => Some(Ok(attempt.await)),
                Err(misfit) => Some(Err(misfit)),
            }
        };
        let call = catch_panic(trace::scope(step.traceparent().to_owned(), call).instrument(span));
        let ended = timeout(within, call).await;
        record.clear_suspicion();
        let answer = match ended {
            Ok(Ok(Some(Ok(answer)))) => answer,
            Ok(Ok(Some(Err(why)))) => {
                record.park(Stuck::Changed, &format!("the data no longer fits the saga's type: {why}"));
                return None;
            }
            // The step has no undo.
            Ok(Ok(None)) => {
                record.advance();
                return None;
            }
            Ok(Err(panic)) => Err(StepError::retry(format!("the step panicked: {panic}"))),
            Err(_) => Err(StepError::retry(format!("the step did not end within {within:?}"))),
        };
        let (why, requested) = answer.as_ref().err().map(|error| (error.to_string(), error.pause)).unzip();
        let outcome = match answer {
            Ok(data) => {
                record.succeed("done", data);
                "done"
            }
            Err(StepError { setback: Setback::Refused, why, .. }) if !undo => {
                record.refuse("refused", &why);
                record.declined = record.has_results;
                "refused"
            }
            Err(StepError { setback: Setback::Pending, why: note, .. }) if record.has_results => {
                record.accept(note);
                "pending"
            }
            Err(StepError { why, .. }) => {
                record.fail(&why);
                "failed"
            }
        };
        let (why, parent) = (why.filter(|_| outcome != "pending"), &trace::traceparent(&record.trace, &self.id));
        self.engine.observe(Report::Attempt {
            step: &step,
            took: began.elapsed(),
            outcome,
            why: why.as_deref(),
            parent,
        });
        requested.flatten()
    }
}

/// Returns the deadline of the run's current step. An undo has no deadline, because the run has no
/// fallback if an undo times out.
fn deadline_ms(step: &StepSettings, record: &Record) -> Option<u64> {
    let is_at_step = record.state == RunState::Running && record.step() == step.name;
    Some(later(record.step_ms.filter(|_| is_at_step)?, step.deadline?))
}
