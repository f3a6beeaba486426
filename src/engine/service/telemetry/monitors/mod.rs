//! The metrics that have names: when monitored jobs last succeeded, and whose locks were lost.
//!
//! Strangers can read the metrics port. So it shows only [the names](names) that somebody has
//! chosen, and a user only for a loss under such a name.
//!
//! A member notes each success that it applies. The lock history and the records of `once` tell it
//! the earlier ones, as for a new name, after a restore, or when the member is new.

mod losses;
mod names;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use ringfence_core::{Outcome, Span, State};
use ringfence_metrics::Text;
use ringfence_replica::{Observer, Replica, blocking};
use tokio::time::Instant;

pub(crate) use self::losses::Loss;
pub use self::names::MonitoredJob;
use self::{losses::Losses, names::Names};

/// How often a member reads the records of `once` again, because an import may have brought more.
const READ_EVERY: Duration = Duration::from_secs(60);
/// The pause after a search is this many times as long as the search, which so takes 1 % of a CPU.
const SEARCH_SHARE: u32 = 100;

/// Notes the successes that the lock history has.
type Recall = Box<dyn Fn(&Monitors) + Send + Sync>;

/// The monitored names, with their successes and losses. Clones share them.
#[derive(Clone, Default)]
pub struct Monitors(Arc<Shared>);

#[derive(Default)]
struct Shared {
    settings: Vec<MonitoredJob>,
    names: RwLock<Arc<Names>>,
    losses: Mutex<Losses>,
    recall: OnceLock<Recall>,
    changes: Arc<Changes>,
    /// Held during a refresh. `None` before the first.
    refreshed: Arc<tokio::sync::Mutex<Option<Refreshed>>>,
}

#[derive(Clone, Copy)]
struct Refreshed {
    at: Instant,
    pause: Duration,
}

/// Whether a key that asks for a name may have changed since the last search.
#[derive(Default)]
struct Changes(AtomicBool);

impl Observer for Changes {
    fn applied(&self, _index: u64, outcome: &Outcome) {
        if outcome.changes.iter().flat_map(|change| &change.events).any(|event| event.key().ends_with(names::SUFFIX)) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    fn installed(&self, _index: u64, _state: &State) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl Monitors {
    pub fn of(jobs: &[MonitoredJob]) -> Self {
        let names = RwLock::new(Arc::new(Names::of_settings(jobs)));
        Self(Arc::new(Shared { settings: jobs.to_vec(), names, ..Shared::default() }))
    }

    pub(crate) fn recall_with(&self, recall: impl Fn(&Self) + Send + Sync + 'static) {
        self.0.recall.get_or_init(|| Box::new(recall));
    }

    /// Notes that the work under a lock has succeeded.
    pub(crate) fn note(&self, lock: &[u8], wall_ms: u64) {
        for monitor in self.0.names.read().including(lock) {
            monitor.succeeded_ms.fetch_max(wall_ms, Ordering::Relaxed);
        }
    }

    pub(crate) fn note_loss(&self, loss: Loss) {
        self.0.losses.lock().add(loss);
    }

    /// Finds the chosen names and their earlier successes, unless nothing has changed lately. Until
    /// the first call, those names cost nothing.
    pub async fn refresh(&self, replica: &Arc<Replica>) {
        let mut refreshed = self.0.refreshed.clone().lock_owned().await;
        let changes = &self.0.changes;
        match *refreshed {
            None => {
                replica.observe(changes.clone());
                changes.0.store(true, Ordering::SeqCst);
            }
            Some(Refreshed { at, pause }) if changes.0.load(Ordering::SeqCst) && at.elapsed() >= pause => {}
            Some(Refreshed { at, pause }) if at.elapsed() >= READ_EVERY.max(pause) => {}
            Some(_) => return,
        }
        let begun = Instant::now();
        *refreshed = Some(Refreshed { at: begun, pause: Duration::ZERO });
        let (monitors, replica) = (self.clone(), replica.clone());
        // The search has its own task, so that it keeps its turn if the caller leaves.
        let search = ringfence_replica::spawn(async move {
            if blocking(move || monitors.search(&replica)).await.is_ok() {
                *refreshed = Some(Refreshed { at: Instant::now(), pause: begun.elapsed() * SEARCH_SHARE });
            }
        });
        let _ = search.await;
    }

    fn search(&self, replica: &Replica) {
        if self.0.changes.0.swap(false, Ordering::SeqCst) {
            let mut names = Names::of_settings(&self.0.settings);
            names.add_chosen(&replica.state().1);
            names.inherit(&self.names());
            *self.0.names.write() = Arc::new(names);
        }
        if let Some(recall) = self.0.recall.get().filter(|_| self.names().all().next().is_some()) {
            recall(self);
        }
        let (_, state) = replica.state();
        for job in self.names().all().filter(|monitor| monitor.overdue_after.is_some()) {
            for key in state.keys_in(&Span::Prefix(job.start().to_owned().into())) {
                if key.value.starts_with(b"done") && key.key.strip_suffix(b"~once").is_some_and(|run| job.includes(run))
                {
                    job.succeeded_ms.fetch_max(key.wall_ms, Ordering::Relaxed);
                }
            }
        }
    }

    fn names(&self) -> Arc<Names> {
        self.0.names.read().clone()
    }

    /// Writes the metrics. The label isn't `job`, because Prometheus sets that one.
    pub fn write(&self, text: &mut Text) {
        let names = self.names();
        let jobs = || names.all().filter_map(|monitor| Some((monitor, monitor.overdue_after?)));
        let metric = "job_last_success_timestamp_seconds";
        text.family(metric, "gauge", "When a monitored job last succeeded, in seconds since 1970; 0 if it never has.");
        for (job, _) in jobs() {
            text.sample(metric, &[("name", &job.name)], job.succeeded_ms.load(Ordering::Relaxed) as f64 / 1000.0);
        }
        let metric = "job_overdue_after_seconds";
        text.family(metric, "gauge", "The age of its last success at which a monitored job is overdue.");
        for (job, overdue_after) in jobs() {
            text.sample(metric, &[("name", &job.name)], overdue_after.as_secs_f64());
        }
        text.single(
            "monitors_left_out",
            "gauge",
            "Names that aren't monitored, as there are too many.",
            names.left_out,
        );
        self.0.losses.lock().write(&names, text);
    }
}
