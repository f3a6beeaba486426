//! Starts runs of a saga, and executes their steps. The saga has two versions. An operator cancels,
//! skips and retries runs at any moment, which can move a run to the other version.

use std::{sync::Arc, time::Duration};

use ringfence_patterns::{Error, Outcome, RunState, Runs, Saga, Step, StepError, Stuck, share_of};

use super::{process::Process, services::Services};
use crate::history::patterns::{NAME, Note, STEPS, StepCall};

pub(super) const FORCED: &str = "share was released by force during a step";
pub(super) const MOVED_ON: &str = "run had moved on before an operator's request";
pub(super) const AWAITS: &str = "cancelled run waited for its step's outcome";

const NAMES: [&str; STEPS] = ["reserve", "charge", "ship"];
const WITHIN: Duration = Duration::from_secs(2);
const SHARES: u32 = 64;

/// The data of a run: the fencing token under which each step was done.
type Tokens = Vec<u64>;

struct Shop {
    process: Process,
    services: Services,
    version: u32,
}

pub(super) async fn run(process: Process, services: Services) {
    // Only machine 2 is upgraded. The others keep version 1, so that the runs of that version can
    // finish.
    let version = if process.machine == 2 && process.now_ms() > process.setting("deploy", 60_000) { 2 } else { 1 };
    let [first, second, last] = NAMES;
    let saga = Saga::define(NAME, version).ttl(process.ttl()).pause_max(Duration::from_secs(1)).room(64);
    let saga = [first, second].iter().fold(saga, |saga, name| saga.step(name, Shop::step, Shop::undo).within(WITHIN));
    let saga = saga.last(last, Shop::step).within(WITHIN);
    let shop = Arc::new(Shop { process: process.clone(), services, version });
    let worker = match saga.work(&process.client, shop).await {
        Ok(worker) => worker,
        Err(error) if error.is_transient() => return,
        Err(error) => panic!("a worker can't start: {error}"),
    };
    let work = async {
        while !process.calm.stopped() {
            start(&process, &saga).await;
            process.pause(2000).await;
        }
        if process.machine != 1 {
            return;
        }
        loop {
            drop(retry_suspects(&process).await);
            process.pause(5000).await;
        }
    };
    let operator = async {
        while !process.calm.stopped() {
            drop(operate(&process).await);
            process.pause(4000).await;
        }
    };
    process.live(90_000, async { _ = futures::future::join(work, operator).await }).await;
    if !process.mishap(3) {
        worker.stop().await;
    }
}

async fn start(process: &Process, saga: &Saga<Shop, Tokens>) {
    // Derive the id from the time, so that processes often start the same run, even after it has
    // finished.
    let newest = process.now_ms() / 400;
    let id = if process.mishap(6) { process.draw(newest + 1) } else { newest }.to_string();
    if let Ok(run) = saga.start(&process.client, &id, &Tokens::new()).await
        && let Ok(Ok(outcome)) = tokio::time::timeout(Duration::from_secs(1), run.outcome()).await
    {
        process.note(Note::Outcome { run: id, is_done: matches!(outcome, Outcome::Done(_)) });
    }
}

/// Picks an open run, hesitates, and sends one or two requests for the run as it was listed.
async fn operate(process: &Process) -> ringfence_patterns::Result<()> {
    let runs = Runs::of(&process.client, NAME)?;
    let open = runs.open().await?;
    let Some(seen) = open.get(process.draw(open.len().max(1) as u64) as usize) else { return Ok(()) };
    if seen.awaits_outcome() {
        ringfence_probes::hit(AWAITS);
    }
    for _ in 0..=process.draw(2) {
        process.pause(300).await;
        let run = seen.id.clone();
        let asked = match process.draw(5) {
            0 => {
                let is_undo = seen.state == RunState::Undoing && !seen.awaits_outcome();
                let step = seen.step.clone().unwrap_or_else(|| NAMES[0].to_owned());
                process.note(Note::SkipAsked { run, step, is_undo });
                runs.skip_at(seen).await
            }
            1 => runs.undo(&seen.id).await.inspect(|_| process.note(Note::Cancelled { run })),
            2 => runs.undo_at(seen).await,
            _ => runs.retry_at(seen).await,
        };
        if matches!(asked, Err(Error::Conflict { .. })) {
            ringfence_probes::hit(MOVED_ON);
        }
    }
    Ok(())
}

/// Retries, as an operator would, the suspect runs. A run is suspect when so many workers have died
/// while executing it that the run may be the cause.
async fn retry_suspects(process: &Process) -> ringfence_patterns::Result<()> {
    let runs = Runs::of(&process.client, NAME)?;
    for run in runs.open().await? {
        if matches!(run.stuck, Some(Stuck::Crashes)) {
            ringfence_probes::hit("run was suspected of killing its workers");
            runs.retry(&run.id).await?;
        }
    }
    Ok(())
}

impl Shop {
    async fn step(self: Arc<Self>, step: Step, mut tokens: Tokens) -> Result<Tokens, StepError> {
        self.call(&step).await?;
        if self.process.mishap(15) {
            // Release the share's lock by force. The session stays alive, so only the fencing token
            // can prevent this step from being recorded.
            let lock = format!("{NAME}~saga/v{}~shards/own/{:04}", self.version, share_of(step.id(), SHARES));
            let (locks, token) = (self.process.client.locks(), step.token());
            tokio::spawn(async move { locks.force_release(lock, token).await.map(|_| ringfence_probes::hit(FORCED)) });
            self.process.pause(10).await;
        }
        tokens.push(step.token());
        Ok(tokens)
    }

    async fn undo(self: Arc<Self>, step: Step, _: Tokens) -> Result<(), StepError> {
        self.call(&step).await
    }

    async fn call(&self, step: &Step) -> Result<(), StepError> {
        let call = StepCall {
            run: step.id().to_owned(),
            version: self.version,
            step: NAMES.iter().take_while(|name| **name != step.name()).count(),
            is_undo: step.is_undo(),
            key: step.key().to_owned(),
        };
        self.services.call(&self.process, call, step.effect_key().to_owned()).await
    }
}
