//! The monitored names: those of the member's settings, and those that teams have chosen.
//!
//! The key `NAME~monitor` asks for a name. Its value is the job's time in milliseconds, or empty.
//! So the roles decide who may show a name, and the choice is replicated and backed up as any key.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use ringfence_core::{KeyVersion, Span, State};

pub(super) const SUFFIX: &[u8] = b"~monitor";
/// Each job makes two time series on each member. Beyond this many keys, the newest are left out.
const CHOSEN_MAX: usize = 5000;
/// A name is a label in each answer of the metrics port. A key with a longer one doesn't count.
const NAME_BYTES_MAX: usize = 256;

/// A job whose last success is a metric.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoredJob {
    /// The name of the job's lock, or of the folder that has its runs' locks. With `*` at its end,
    /// it stands for all names that begin so.
    pub name: String,
    /// The job is overdue once its last success is older than this.
    pub overdue_after: Duration,
}

pub(super) struct Monitor {
    pub name: String,
    /// `None` if the name is no job, and only its losses are shown.
    pub overdue_after: Option<Duration>,
    /// The last success, in milliseconds since 1970.
    pub succeeded_ms: Arc<AtomicU64>,
}

impl Monitor {
    pub fn start(&self) -> &str {
        self.name.strip_suffix('*').unwrap_or(&self.name)
    }

    pub fn includes(&self, lock: &[u8]) -> bool {
        let is_run = |rest: &[u8]| self.name.ends_with(['*', '/']) || matches!(rest, [] | [b'/', ..]);
        lock.strip_prefix(self.start().as_bytes()).is_some_and(is_run)
    }

    fn of_key(key: &KeyVersion<&[u8]>) -> Option<Self> {
        let name = key.key.strip_suffix(SUFFIX).filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()))?;
        let overdue_after = match key.value {
            [] => None,
            digits => Some(Duration::from_millis(str::from_utf8(digits).ok()?.parse().ok()?)),
        };
        Some(Self { name: str::from_utf8(name).ok()?.to_owned(), overdue_after, succeeded_ms: Arc::default() })
    }
}

/// The monitors, by the start of the lock names that they include.
#[derive(Default)]
pub(super) struct Names {
    by_start: BTreeMap<Vec<u8>, Vec<Monitor>>,
    /// The number of keys beyond the limit.
    pub left_out: usize,
}

impl Names {
    pub fn of_settings(jobs: &[MonitoredJob]) -> Self {
        let mut names = Self::default();
        for MonitoredJob { name, overdue_after } in jobs.iter().cloned() {
            names.add(Monitor { name, overdue_after: Some(overdue_after), succeeded_ms: Arc::default() });
        }
        names
    }

    /// Adds the names that keys ask for. It visits all keys.
    pub fn add_chosen(&mut self, state: &State) {
        let mut oldest = BTreeSet::new();
        let all = Span::Prefix(Bytes::new());
        for key in state.keys_in(&all).filter(|key| !key.claim && Monitor::of_key(key).is_some()) {
            oldest.insert((key.create_revision, key.key));
            if oldest.len() > CHOSEN_MAX {
                oldest.pop_last();
                self.left_out += 1;
            }
        }
        for (_, key) in oldest {
            let key = Span::Key(Bytes::copy_from_slice(key));
            state.keys_in(&key).filter_map(|key| Monitor::of_key(&key)).for_each(|monitor| self.add(monitor));
        }
    }

    /// Shares the last successes of the monitors that both have.
    pub fn inherit(&mut self, former: &Self) {
        for (start, monitors) in &mut self.by_start {
            for monitor in monitors {
                if let Some(same) = former.by_start.get(start).into_iter().flatten().find(|it| it.name == monitor.name)
                {
                    monitor.succeeded_ms = same.succeeded_ms.clone();
                }
            }
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &Monitor> {
        self.by_start.values().flatten()
    }

    pub fn including<'a>(&'a self, lock: &'a [u8]) -> impl Iterator<Item = &'a Monitor> {
        let starts = (0..=lock.len()).take_while(|_| !self.by_start.is_empty());
        starts.filter_map(|end| self.by_start.get(&lock[..end])).flatten().filter(|monitor| monitor.includes(lock))
    }

    /// The first monitor of a name counts.
    fn add(&mut self, monitor: Monitor) {
        let alike = self.by_start.entry(monitor.start().into()).or_default();
        if alike.iter().all(|other| other.name != monitor.name) {
            alike.push(monitor);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Entry, Op, Put};

    use super::*;
    use crate::fake::txn;

    #[test]
    fn a_job_includes_the_runs_below_it_but_no_other_job_that_begins_alike() {
        let locks = ["backup", "backup/2026-03-01", "backup-test", "backups/1"];
        let included = |name: &str| {
            let names = Names::of_settings(&[MonitoredJob { name: name.to_owned(), overdue_after: Duration::ZERO }]);
            locks.map(|lock| names.including(lock.as_bytes()).count() == 1)
        };
        assert_eq!(included("backup"), [true, true, false, false]);
        assert_eq!(included("backup/"), [false, true, false, false]);
        assert_eq!(included("backup-*"), [false, false, true, false]);
    }

    #[test]
    fn a_flood_of_names_displaces_no_earlier_one() {
        let mut state = State::default();
        let flood = (0..CHOSEN_MAX).map(|number| (format!("flood/{number}~monitor"), ""));
        let first = [("team/job~monitor".to_owned(), "1000"), ("team/other~monitor".to_owned(), "no time")];
        for (key, value) in first.into_iter().chain(flood) {
            state.apply(&Entry { requests: vec![txn(vec![Op::Put(Put::new(key, value))]).into()], ..Entry::default() });
        }
        let mut names = Names::default();
        names.add_chosen(&state);
        assert_eq!((names.all().count(), names.left_out), (CHOSEN_MAX, 1));
        assert_eq!(names.including(b"team/job").next().unwrap().overdue_after, Some(Duration::from_secs(1)));
    }
}
