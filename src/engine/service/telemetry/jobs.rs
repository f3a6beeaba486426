//! The jobs that the operator monitors, and the time of each one's last success.
//!
//! A member notes each success that it applies. The records of `once` tell it the earlier ones, as
//! after a restore or when it is new.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ringfence_core::{Span, State};
use ringfence_metrics::Text;
use ringfence_replica::{Replica, blocking};
use tokio::{sync::Mutex, time::Instant};

/// How often a member reads the records of `once` again, because a snapshot may have brought more.
const READ_EVERY: Duration = Duration::from_secs(60);

/// A job whose last success is a metric.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoredJob {
    /// The name of the job's lock, or of the folder that has its runs' locks. With `*` at its end,
    /// it stands for all names that begin so.
    pub name: String,
    /// The job is overdue once its last success is older than this.
    pub overdue_after: Duration,
}

impl MonitoredJob {
    fn includes(&self, lock: &[u8]) -> bool {
        let (start, is_prefix) = self.name.strip_suffix('*').map_or((&*self.name, false), |start| (start, true));
        let is_run = |rest: &[u8]| is_prefix || start.ends_with('/') || matches!(rest, [] | [b'/', ..]);
        lock.strip_prefix(start.as_bytes()).is_some_and(is_run)
    }
}

/// Each monitored job, with its last success in milliseconds since 1970. Clones share those times.
#[derive(Clone, Default)]
pub struct LastSuccesses {
    jobs: Arc<[(MonitoredJob, AtomicU64)]>,
    /// When the member last read the records of `once`.
    read: Arc<Mutex<Option<Instant>>>,
}

impl LastSuccesses {
    pub fn of(jobs: &[MonitoredJob]) -> Self {
        Self { jobs: jobs.iter().map(|job| (job.clone(), AtomicU64::new(0))).collect(), read: Arc::default() }
    }

    /// Notes that the work under a lock has succeeded.
    pub(crate) fn note(&self, lock: &[u8], wall_ms: u64) {
        for (_, last) in self.jobs.iter().filter(|(job, _)| job.includes(lock)) {
            last.fetch_max(wall_ms, Ordering::Relaxed);
        }
    }

    /// Takes the successes in the records of `once` into account, unless that was done lately.
    pub async fn read_records(&self, replica: &Replica) {
        let mut read = self.read.lock().await;
        if self.jobs.is_empty() || read.is_some_and(|read| read.elapsed() < READ_EVERY) {
            return;
        }
        let (_, state) = replica.state();
        let successes = self.clone();
        if blocking(move || successes.note_records(&state)).await.is_ok() {
            *read = Some(Instant::now());
        }
    }

    fn note_records(&self, state: &State) {
        for (job, last) in &*self.jobs {
            let prefix = job.name.strip_suffix('*').unwrap_or(&job.name).to_owned();
            for key in state.keys_in(&Span::Prefix(prefix.into())) {
                if key.value.starts_with(b"done") && key.key.strip_suffix(b"~once").is_some_and(|run| job.includes(run))
                {
                    last.fetch_max(key.wall_ms, Ordering::Relaxed);
                }
            }
        }
    }

    /// Writes the metrics. The label isn't `job`, because Prometheus sets that one.
    pub fn write(&self, text: &mut Text) {
        let metric = "job_last_success_timestamp_seconds";
        text.family(metric, "gauge", "When a monitored job last succeeded, in seconds since 1970; 0 if it never has.");
        for (job, last) in &*self.jobs {
            text.sample(metric, &[("name", &job.name)], last.load(Ordering::Relaxed) as f64 / 1000.0);
        }
        let metric = "job_overdue_after_seconds";
        text.family(metric, "gauge", "The age of its last success at which a monitored job is overdue.");
        for (job, _) in &*self.jobs {
            text.sample(metric, &[("name", &job.name)], job.overdue_after.as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_includes_the_runs_below_it_but_no_other_job_that_begins_alike() {
        let locks = ["backup", "backup/2026-03-01", "backup-test", "backups/1"];
        let included = |name: &str| {
            let job = MonitoredJob { name: name.to_owned(), overdue_after: Duration::ZERO };
            locks.map(|lock| job.includes(lock.as_bytes()))
        };
        assert_eq!(included("backup"), [true, true, false, false]);
        assert_eq!(included("backup/"), [false, true, false, false]);
        assert_eq!(included("backup-*"), [false, false, true, false]);
    }
}
