//! Calls a step or its undo once, attends to the run during the call, and stores the answer.

use std::{future::pending, time::Duration};

use futures::{FutureExt as _, future::OptionFuture};
use ringfence_client::{Error as ClientError, KeyValue, Revision, Txn};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::Instrument as _;

use super::run::Driver;
use crate::{
    error::{Error, Result},
    saga::{
        engine::{Engine, RETRY_PAUSE},
        inbox::Kind,
        record::{Action, Answer, Ask, Event, Record},
        report::Report,
        step::{Setback, Step, StepError},
        trace,
        wait::WaitKind,
    },
    task::catch_panic,
};

/// How long a share that is being handed over waits for a call. A longer call goes on under its own
/// lock, which costs three writes. Its driver then looks for requests at this interval.
const HAND_OVER_PATIENCE: Duration = Duration::from_millis(250);

/// A call that a driver has begun.
struct Call {
    began: Instant,
    /// The answer and the call's duration, once the call has ended.
    answer: watch::Receiver<Option<(Answer, Duration)>>,
    /// The revision of the record that a write of the answer has tried to replace. If the record
    /// has changed since, that write was applied, although it seemed to fail.
    answered_at: Option<Revision>,
}

impl Driver<'_> {
    /// Makes one attempt at the current step, or ends the step's wait. Then stores the result.
    pub(super) async fn execute(&mut self, mut record: Record) -> Result<()> {
        if record.wait.is_some_and(|wait| wait.kind == WaitKind::Signal) {
            return self.end_wait(record).await;
        }
        if !self.is_unsent() {
            record = self.after(record, Event::Due);
        }
        if !record.calling {
            return self.advance(record, Txn::new()).await.map(drop);
        }
        if record.is_suspect() {
            // Runs that are suspected of crashing workers execute one at a time. Give up this run's
            // slot while waiting for its turn, because the suspect ahead of it may need the slot.
            self.slot = None;
        }
        let engine = self.engine;
        let Some(_pass) = self.unless_interrupted(engine.isolation.enter(record.is_suspect())).await else {
            return Ok(());
        };
        let is_announced =
            self.take_slot().await && (self.is_unsent() || self.advance(record.clone(), Txn::new()).await?);
        if !is_announced || self.share.is_leaving() || self.tray.get(Kind::Ask, &self.id).is_some() {
            return Ok(());
        }
        self.unsent = None;
        let _busy = engine.tally(self.share.number()).busy();
        let step = record.attempt(&self.keys.name, &self.id, self.share.token());
        let (began, (sender, answer)) = (Instant::now(), watch::channel(None));
        let call = async {
            let answer = attempt(engine, &step, &record).await;
            sender.send_replace(Some((answer, began.elapsed())));
            pending().await
        };
        tokio::select! {
            biased;
            never = call => never,
            attended = self.attend(Call { began, answer, answered_at: None }) => attended,
        }
    }

    /// Serves the run until the call's answer is stored, or an operator has given the call up. The
    /// call goes on during an outage of the cluster.
    async fn attend(&mut self, mut call: Call) -> Result<()> {
        loop {
            match self.attend_once(&mut call).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => {
                    let is_lost = matches!(error, Error::Client(ClientError::NotHeld { .. }));
                    if is_lost || !error.is_transient() || (self.share.is_leaving() && call.answer.borrow().is_some()) {
                        return Err(error);
                    }
                    self.engine.report(error);
                    self.is_unsure = true;
                    sleep(RETRY_PAUSE / 2).await;
                }
            }
        }
    }

    /// Handles the next event during a call. Returns true if the call is dealt with.
    async fn attend_once(&mut self, call: &mut Call) -> Result<bool> {
        if self.is_unsure {
            self.reload().boxed().await?;
        }
        if call.answered_at.take().is_some_and(|revision| revision != self.revision) {
            return Ok(true);
        }
        if self.borrowed().is_some() {
            self.needs_share = None;
        }
        let is_owner = self.needs_share.is_some() || self.borrowed().is_some();
        let Some(record) = self.record.clone().filter(|record| record.calling && is_owner) else { return Ok(true) };
        let answer = call.answer.borrow().clone();
        if let Some(request) = self.urgent_request(&record, answer.is_some()) {
            return self.answer(request).boxed().await.map(|()| false);
        }
        if let Some((answer, took)) = answer {
            call.answered_at = Some(self.revision);
            return self.advance(self.after(record, Event::Answered(answer, took)), Txn::new()).boxed().await;
        }
        let overdue = record.overdue_after(&self.engine.settings);
        let overdue = OptionFuture::from(overdue.map(|time| sleep(time.saturating_sub(call.began.elapsed()))));
        let event = tokio::select! {
            biased;
            _ = call.answer.changed() => return Ok(false),
            () = self.wakeup.notified() => return Ok(false),
            Some(()) = overdue => Some(Event::Overdue),
            () = self.share.leaving().then(|()| sleep(HAND_OVER_PATIENCE)) => None,
        };
        let event = match event {
            Some(event) => event,
            None if record.lent.is_some() => return Ok(false),
            None => self.lock_call().boxed().await?,
        };
        self.save(self.after(record, event), Txn::new()).boxed().await.map(|_| false)
    }

    /// Returns the operator's request, unless it should wait for the call's answer to be stored.
    fn urgent_request(&self, record: &Record, is_answered: bool) -> Option<KeyValue> {
        let request = self.tray.get(Kind::Ask, &self.id)?;
        let is_urgent = match Ask::decode(&request) {
            // The request may have overwritten a cancellation.
            _ if request.version > 1 && is_answered => true,
            Ok(ask) if is_answered => ask.cancels(record),
            // A worker that leaves makes no further attempt. The retry is for its successor.
            Ok(ask) => ask.action != Action::Retry || !self.share.is_leaving(),
            Err(_) => true,
        };
        is_urgent.then_some(request)
    }

    /// Takes the lock under which this worker keeps the run after it has given up the share.
    async fn lock_call(&mut self) -> Result<Event<'static>> {
        let lock = self.engine.client.lock(self.call_lock()).shared().session(self.share.session());
        let guard = match self.call_guard.take() {
            Some(guard) => guard,
            None => Box::new(lock.try_acquire().await?),
        };
        Ok(Event::Lent(self.call_guard.insert(guard).token()))
    }
}

/// Calls the application's step or undo, and reports the attempt. Cancel safe.
pub(super) async fn attempt(engine: &Engine, step: &Step, record: &Record) -> Answer {
    let index = match record.index_in(&engine.settings) {
        Ok(index) => index,
        Err(why) => return Answer::Misfit(why),
    };
    let (saga, id, undo) = (&engine.settings.keys.name, step.id(), step.is_undo());
    let (within, began) = (engine.settings.steps[index].within, Instant::now());
    let span = tracing::info_span!("step", saga, id, step = step.name(), undo, trace = record.trace);
    let call = async {
        match engine.steps.call(index, step.clone(), &record.call_data()) {
            Some(Ok(attempt)) => Answer::Returned(attempt.await),
            Some(Err(why)) => Answer::Misfit(why.to_string()),
            None => Answer::Returned(Ok(None)),
        }
    };
    let call = catch_panic(trace::scope(step.traceparent().to_owned(), call).instrument(span));
    let stopped = async {
        let _ = engine.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
        sleep(engine.settings.grace).await;
        tracing::warn!(saga, id, "a call exceeded the grace period and is dropped; the next worker repeats it");
    };
    let result = tokio::select! {
        biased;
        ended = timeout(within, call) => match ended {
            Ok(Ok(Answer::Returned(result))) => result,
            Ok(Ok(other)) => return other,
            Ok(Err(panic)) => Err(StepError::retry(format!("the step panicked: {panic}"))),
            Err(_) => Err(StepError::unanswered(format!("the step did not end within {within:?}"))),
        },
        () = stopped => return Answer::Dropped,
    };
    let (outcome, why) = match &result {
        Ok(_) => ("done", None),
        Err(error) if error.setback == Setback::Pending && record.has_results => ("pending", None),
        Err(error) => (if error.is_refused() && !undo { "refused" } else { "failed" }, Some(error.why.as_str())),
    };
    let parent = &trace::traceparent(&record.trace, id);
    engine.observe(Report::Attempt { step, took: began.elapsed(), outcome, why, parent });
    Answer::Returned(result)
}
