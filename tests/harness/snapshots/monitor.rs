//! Detects when members write snapshots. A member writes each snapshot under a temporary name, and
//! renames the file after syncing it. So polling the file names shows when each snapshot starts and
//! ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use ringfence_cluster::Cluster;

use super::findings::Span;

/// The time between two polls.
const PAUSE: Duration = Duration::from_millis(2);
/// The snapshot folder in a member's data directory.
const FOLDER: &str = "snapshots";
const UNFINISHED: &str = ".tmp";
const WHOLE: &str = ".snapshot";

/// Polls the directories of all members until `end` is called or this value is dropped.
pub struct Monitor {
    seen: Arc<Mutex<Seen>>,
    over: Arc<AtomicBool>,
    poller: Option<JoinHandle<()>>,
}

/// The snapshots observed so far.
#[derive(Debug, Default)]
struct Seen {
    written: Vec<Span>,
    given_up: usize,
    under_way: bool,
}

/// A member's directory at the last poll.
#[derive(Debug, Default)]
struct Directory {
    polled_at: Duration,
    /// Each temporary file, with the time of the last poll before the file appeared.
    unfinished: BTreeMap<String, Duration>,
    whole: BTreeSet<String>,
}

impl Directory {
    /// Compares the file names with those of the last poll. Returns the periods of the newly
    /// finished snapshots, and the number of abandoned ones.
    fn poll(&mut self, now: Duration, names: Vec<String>) -> (Vec<Span>, usize) {
        let unfinished: BTreeSet<&String> = names.iter().filter(|name| name.ends_with(UNFINISHED)).collect();
        let whole: BTreeSet<String> = names.iter().filter(|name| name.ends_with(WHOLE)).cloned().collect();
        let gone = self.unfinished.extract_if(.., |name, _| !unfinished.contains(name));
        let mut ended: Vec<Span> = gone.map(|(_, from)| Span { from, to: now }).collect();
        for name in unfinished {
            self.unfinished.entry(name.clone()).or_insert(self.polled_at);
        }
        let finished = whole.difference(&self.whole).count();
        let given_up = ended.len().saturating_sub(finished);
        ended.truncate(finished);
        // A snapshot may begin and end between two polls.
        ended.resize(finished, Span { from: self.polled_at, to: now });
        (self.polled_at, self.whole) = (now, whole);
        (ended, given_up)
    }
}

impl Monitor {
    /// Starts polling. All times count from `begun`.
    ///
    /// # Errors
    /// If a directory can't be read, or the polling thread can't be started.
    pub fn start(cluster: &Cluster, begun: Instant) -> io::Result<Self> {
        let paths: Vec<PathBuf> = cluster.nodes().iter().map(|node| node.data().join(FOLDER)).collect();
        let mut directories = Vec::new();
        for path in paths {
            let mut directory = Directory::default();
            let names = names(&path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
            directory.poll(begun.elapsed(), names);
            directories.push((path, directory));
        }
        let (seen, over) = (Arc::<Mutex<Seen>>::default(), Arc::<AtomicBool>::default());
        let (shared, is_over) = (seen.clone(), over.clone());
        let poll = move || {
            while !is_over.load(Ordering::Relaxed) {
                let mut under_way = false;
                for (path, directory) in &mut directories {
                    // Ignore errors: the directory exists for as long as the cluster does.
                    let Ok(names) = names(path) else { continue };
                    let (written, given_up) = directory.poll(begun.elapsed(), names);
                    under_way |= !directory.unfinished.is_empty();
                    let mut seen = lock(&shared);
                    seen.written.extend(written);
                    seen.given_up += given_up;
                }
                lock(&shared).under_way = under_way;
                thread::sleep(PAUSE);
            }
        };
        let poller = thread::Builder::new().name("snapshot-monitor".to_owned()).spawn(poll)?;
        Ok(Self { seen, over, poller: Some(poller) })
    }

    /// The periods of all finished snapshots.
    pub fn written(&self) -> Vec<Span> {
        lock(&self.seen).written.clone()
    }

    /// Whether a snapshot is being written.
    pub fn is_writing(&self) -> bool {
        lock(&self.seen).under_way
    }

    /// Stops polling. Returns the finished snapshots, and the number of abandoned ones.
    pub fn end(self) -> (Vec<Span>, usize) {
        let mut seen = lock(&self.seen);
        (std::mem::take(&mut seen.written), seen.given_up)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(poller) = self.poller.take() {
            // Joining fails only if the thread has panicked, and the panic's message has already
            // been printed.
            drop(poller.join());
        }
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string().ok());
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_snapshot_lasts_from_the_poll_before_its_file_until_the_rename() {
        let mut directory = Directory::default();
        let mut poll =
            |at, names: &[&str]| directory.poll(ms(at), names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(
            poll(10, &["1.snapshot"]),
            (vec![Span { from: ms(0), to: ms(10) }], 0),
            "those that were there before"
        );
        assert_eq!(poll(12, &["1.snapshot"]), (Vec::new(), 0));
        assert_eq!(poll(14, &["1.snapshot", "7.tmp"]), (Vec::new(), 0));
        assert_eq!(poll(16, &["1.snapshot", "7.tmp"]), (Vec::new(), 0));
        let written = vec![Span { from: ms(12), to: ms(18) }];
        assert_eq!(poll(18, &["1.snapshot", "2.snapshot"]), (written, 0));
        let between_looks = vec![Span { from: ms(18), to: ms(20) }];
        assert_eq!(poll(20, &["2.snapshot", "3.snapshot", "8.tmp"]), (between_looks, 0));
        assert_eq!(poll(22, &["2.snapshot", "3.snapshot"]), (Vec::new(), 1), "it was given up");
    }
}
