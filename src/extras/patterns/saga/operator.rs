//! Sends an operator's requests, and finds out whether they were applied.

use std::time::Duration;

use ringfence_client::{Compare, KeyValue, Op, Txn};
use tokio::time::{Instant, sleep};

use super::{
    history::{HistoryEntry, SKIPPED},
    info::RunInfo,
    input,
    record::{Action, Ask, Event, Facts, Record, RunState, Stuck, json},
    runs::{Place, Runs, conflict},
    unowned,
    wait::now_ms,
};
use crate::error::{Error, Result};

/// How long an operator's call waits for a worker to take the request.
const PATIENCE: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(50);
const MOVED_ON: &str = "has moved on";

/// The answer to an operator's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// The request was handled. [`Runs::get`] shows the run's new state.
    Applied,
    /// The request is stored, and the run's next worker will handle it. An undo is also pending
    /// while the outcome of the run's last step may still make it come too late.
    Pending,
}

impl Runs {
    /// Tries the current step or undo again at once. If the run is waiting for a time or a signal,
    /// it keeps waiting.
    ///
    /// # Errors
    /// [`Error::NotFound`]; [`Error::Conflict`] if the run has ended, hasn't begun, has moved on
    /// meanwhile, or has a stored request that this one would erase; [`Error::Client`].
    pub async fn retry(&self, id: &str) -> Result<Asked> {
        self.ask(id, Action::Retry, None).await
    }

    /// Treats the current step or undo as done. A run that
    /// [awaits an outcome](RunInfo::awaits_outcome) begins its undos instead.
    ///
    /// # Errors
    /// As [`Runs::retry`].
    pub async fn skip(&self, id: &str) -> Result<Asked> {
        self.ask(id, Action::Skip, None).await
    }

    /// Undoes the run, beginning with its current step once that step's outcome is known. A run
    /// that no worker has taken yet ends without running any step.
    ///
    /// # Errors
    /// [`Error::NotFound`]; [`Error::Conflict`] if the run ended first; [`Error::Client`].
    pub async fn undo(&self, id: &str) -> Result<Asked> {
        self.ask(id, Action::Undo, None).await
    }

    /// Like [`Runs::retry`], but only if the run still has the step and the direction of `seen`,
    /// and is still stuck if it was then.
    ///
    /// # Errors
    /// As [`Runs::retry`].
    pub async fn retry_at(&self, seen: &RunInfo) -> Result<Asked> {
        self.ask(&seen.id, Action::Retry, Some(seen)).await
    }

    /// Like [`Runs::skip`], on the condition of [`Runs::retry_at`].
    ///
    /// # Errors
    /// As [`Runs::retry`].
    pub async fn skip_at(&self, seen: &RunInfo) -> Result<Asked> {
        self.ask(&seen.id, Action::Skip, Some(seen)).await
    }

    /// Like [`Runs::undo`], on the condition of [`Runs::retry_at`].
    ///
    /// # Errors
    /// As [`Runs::retry`].
    pub async fn undo_at(&self, seen: &RunInfo) -> Result<Asked> {
        self.ask(&seen.id, Action::Undo, Some(seen)).await
    }

    async fn ask(&self, id: &str, action: Action, seen: Option<&RunInfo>) -> Result<Asked> {
        let mut ask = Ask {
            at: seen.map(|run| run.at),
            // A run that waited for a worker is still at its first step when a worker has taken it.
            state: seen.map(|run| if run.state == RunState::Waiting { RunState::Running } else { run.state }),
            awaits: seen.map(RunInfo::awaits_outcome),
            stuck: seen.and_then(|run| run.stuck).is_some_and(|stuck| stuck != Stuck::Version),
            reason: self.reason.clone(),
            action,
        };
        let was_orphan = seen.is_some_and(|run| run.stuck == Some(Stuck::Version));
        loop {
            let stored = match self.find(id).await? {
                Place::Open(stored) => stored,
                Place::Ended(_) => return Err(conflict(id, "has ended")),
                Place::Waiting(_) if action != Action::Undo => return Err(conflict(id, "waits for a worker")),
                Place::Waiting(request) if self.cancel(id, &request).await? => return Ok(Asked::Applied),
                Place::Waiting(_) => continue,
            };
            let record = Record::decode(&stored).map_err(|why| Error::unreadable(&stored.key, why))?;
            if action != Action::Undo && ask.at.is_none() {
                ask = ask.only_at(&record);
            }
            let workers = self.workers().await?;
            if !ask.applies_to(&record)
                || (was_orphan && record.stuck.is_none() && workers.contains_key(&record.version))
            {
                return Err(conflict(id, MOVED_ON));
            }
            let (key, txn) = (self.keys.ask(id), self.make_way(id, &mut ask, &record).await?);
            let needs_worker = action == Action::Retry && matches!(record.stuck, Some(Stuck::Input | Stuck::Room));
            if workers.is_empty() && !needs_worker {
                let (txn, apply) = (txn.clone().then(Op::delete(&key)), |record| applied(record, &ask));
                if unowned::change(&self.client, &self.keys, id, &stored, txn, apply).await? {
                    return self.confirm(id, action, &record, Duration::ZERO).await;
                }
            }
            let txn = txn.when(Compare::exists(&stored.key)).then(Op::put(&key, json(&ask)));
            if self.client.kv().txn(txn).await?.succeeded {
                let patience = if workers.is_empty() && record.lent.is_none() { Duration::ZERO } else { PATIENCE };
                return self.confirm(id, action, &record, patience).await;
            }
        }
    }

    /// Checks that `ask` may replace the run's stored request, and returns a transaction that
    /// requires that request to be unchanged.
    async fn make_way(&self, id: &str, ask: &mut Ask, record: &Record) -> Result<Txn> {
        let key = self.keys.ask(id);
        let stored = self.client.kv().get(&key).await?;
        let earlier = stored.as_ref().and_then(|kv| Ask::decode(kv).ok());
        match earlier.filter(|earlier| earlier.applies_to(record)) {
            Some(earlier) if earlier.action > ask.action => {
                let action = if earlier.action == Action::Undo { "an undo" } else { "a skip" };
                return Err(conflict(id, &format!("has {action} that waits for a worker")));
            }
            // A cancellation without conditions must not get the conditions of a later one.
            Some(earlier) if earlier.cancels(record) && earlier.at.is_none() => *ask = earlier,
            _ => {}
        }
        Ok(Txn::new().when(Compare::mod_revision(key).equals(stored.map_or(0, |kv| kv.mod_revision))))
    }

    /// Waits until the request is gone, and reads from the run whether it was applied. `before` is
    /// the record that the request was made for.
    async fn confirm(&self, id: &str, action: Action, before: &Record, patience: Duration) -> Result<Asked> {
        let began = Instant::now();
        loop {
            if self.client.kv().get(self.keys.ask(id)).await?.is_none() {
                let run = self.get(id).await?;
                if !shows(&run, action, before) {
                    return Err(conflict(id, if run.state.has_ended() { "has ended" } else { MOVED_ON }));
                }
                if action != Action::Undo || !run.awaits_outcome() || run.at + 1 < run.steps.len() {
                    return Ok(Asked::Applied);
                }
            }
            if began.elapsed() >= patience {
                return Ok(Asked::Pending);
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Ends a run that no worker has taken. Returns false if a worker took it meanwhile.
    async fn cancel(&self, id: &str, request: &KeyValue) -> Result<bool> {
        let (data, started_ms) = (input::parse(&request.value).unwrap_or_default(), request.modified_wall_ms);
        let ask = Ask { reason: self.reason.clone(), ..Ask::to(Action::Undo) };
        let mut record = applied(Record { data, started_ms, ..Record::default() }, &ask);
        record.reserve(0);
        let [done, run, new] = self.places(id);
        let txn = Txn::new().when(Compare::absent(done)).when(Compare::absent(run)).when(Compare::exists(&new));
        Ok(self.client.kv().txn(record.store(txn.then(Op::delete(new)), &self.keys, id)).await?.succeeded)
    }
}

fn applied(record: Record, ask: &Ask) -> Record {
    record.after(Event::Request(ask), Facts { now_ms: now_ms(), seed: 0, settings: None })
}

/// Whether a run shows the effect of a request that was made for the record `before`.
fn shows(run: &RunInfo, action: Action, before: &Record) -> bool {
    let has = |event: &str| {
        let fits = |entry: &HistoryEntry| {
            entry.event == event && entry.step == before.step() && entry.undo == before.is_at_undo()
        };
        // A worker of release 0.2 keeps no history.
        run.history.is_empty() || run.history.iter().any(|entry| fits(entry) && !before.history.contains(entry))
    };
    match action {
        Action::Undo => matches!(run.state, RunState::Undoing | RunState::Undone),
        Action::Skip if before.stuck == Some(Stuck::Input) => run.state == RunState::Undone,
        Action::Skip => has(SKIPPED),
        Action::Retry => {
            has("retried") || run.forgotten.saturating_sub(before.forgotten) as usize > before.history.len()
        }
    }
}
