//! The state that all runs of one worker share.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_client::Client;
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};

use super::{
    inbox::Inbox,
    isolation::Isolation,
    keys::SHARES,
    record::Stuck,
    report::{Report, WorkerLoad},
    settings::{Settings, Steps},
};
use crate::error::{Error, Result};

/// The pause after a failed call to the cluster, and between checks for workers of newer versions.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The interval at which a persistent error is logged. The error counts as resolved if it doesn't
/// recur for two intervals.
const TROUBLE_INTERVAL: Duration = Duration::from_secs(10);
/// How many new runs a worker admits at a time. A run that is already in progress therefore never
/// waits for a slot behind more than this many new runs.
const ADMISSIONS: usize = 32;
/// How many shares load their records at a time. This limits memory use when there are many waiting
/// runs.
const LOADS: usize = 8;

pub(super) struct Engine {
    pub(super) client: Client,
    pub(super) settings: Settings,
    pub(super) steps: Box<dyn Steps>,
    pub(super) slots: Semaphore,
    pub(super) admissions: Semaphore,
    pub(super) loads: Semaphore,
    pub(super) isolation: Isolation,
    pub(super) inbox: Inbox,
    /// Becomes true when the worker is asked to stop.
    pub(super) stopping: watch::Sender<bool>,
    /// Set when the cluster refuses the worker for lack of permission.
    pub(super) denied: watch::Sender<Option<Error>>,
    tallies: Vec<Tally>,
    is_newest: AtomicBool,
    trouble: Mutex<Option<(Instant, Error)>>,
}

/// Counts the runs of one share.
#[derive(Default)]
pub(super) struct Tally {
    calls: AtomicUsize,
    pub(super) waiting: AtomicUsize,
    pub(super) stuck: Mutex<BTreeMap<String, Stuck>>,
}

/// A guard that counts as one call in flight until it is dropped.
pub(super) struct Busy<'a>(&'a Tally);

impl Tally {
    pub(super) fn busy(&self) -> Busy<'_> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        Busy(self)
    }

    pub(super) fn note(&self, id: &str, stuck: Option<Stuck>) {
        match stuck {
            Some(stuck) => self.stuck.lock().insert(id.to_owned(), stuck),
            None => self.stuck.lock().remove(id),
        };
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Engine {
    pub(super) fn new(client: &Client, settings: Settings, steps: Box<dyn Steps>) -> Self {
        Self {
            client: client.clone(),
            slots: Semaphore::new(settings.at_once),
            admissions: Semaphore::new(ADMISSIONS),
            loads: Semaphore::new(LOADS),
            settings,
            steps,
            isolation: Isolation::default(),
            inbox: Inbox::new(),
            stopping: watch::channel(false).0,
            denied: watch::channel(None).0,
            tallies: (0..SHARES).map(|_| Tally::default()).collect(),
            is_newest: AtomicBool::new(true),
            trouble: Mutex::default(),
        }
    }

    /// Whether no live worker has a higher version. Only the highest version takes new runs, so
    /// that older versions can finish their runs and be shut down.
    pub(super) fn is_newest(&self) -> bool {
        self.is_newest.load(Ordering::Relaxed)
    }

    pub(super) async fn check_versions(&self) -> Result<()> {
        let workers = self.settings.keys.workers(&self.client).await?;
        self.is_newest.store(workers.keys().all(|version| *version <= self.settings.version), Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn tally(&self, share: u32) -> &Tally {
        &self.tallies[share as usize]
    }

    /// Returns how many calls in flight this worker would have to finish after the share has moved
    /// to another worker. Returns `None` if the share should stay.
    ///
    /// Each such call costs writes. So a share with calls in flight moves only if this worker has
    /// no free slot, in which case the share's other runs are waiting.
    pub(super) fn cost_of_move(&self, share: u32) -> Option<usize> {
        let calls = self.tally(share).calls.load(Ordering::Relaxed);
        (calls == 0 || self.slots.available_permits() == 0).then_some(calls)
    }

    pub(super) fn load(&self) -> WorkerLoad {
        let mut load = WorkerLoad::default();
        for tally in &self.tallies {
            load.calls += tally.calls.load(Ordering::Relaxed);
            load.waiting += tally.waiting.load(Ordering::Relaxed);
            load.stuck.extend(tally.stuck.lock().values());
        }
        load
    }

    pub(super) fn observe(&self, report: Report<'_>) {
        if let Some(observer) = &self.settings.observer {
            (observer.0)(report);
        }
    }

    /// Records and logs a failed call to the cluster.
    pub(super) fn report(&self, error: Error) {
        if matches!(&error, Error::Client(error) if matches!(error.kind(), "FORBIDDEN" | "UNIDENTIFIED")) {
            self.denied.send_replace(Some(error.clone()));
        }
        let mut trouble = self.trouble.lock();
        match &mut *trouble {
            Some((at, last)) if at.elapsed() < TROUBLE_INTERVAL => *last = error,
            _ => {
                tracing::warn!(saga = self.settings.keys.name, %error, "runs wait, and the worker keeps trying");
                *trouble = Some((Instant::now(), error));
            }
        }
    }

    pub(super) fn trouble(&self) -> Option<Error> {
        self.trouble.lock().clone().filter(|(at, _)| at.elapsed() < 2 * TROUBLE_INTERVAL).map(|(_, error)| error)
    }
}
