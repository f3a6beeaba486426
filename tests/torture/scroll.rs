//! Reconstructs the log from watches. Each server has one watch of all keys, starting at the first
//! revision. This file calls such a watch a *follower*; it is unrelated to Raft's followers. All
//! followers must receive the same changes.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ringfence_client::{Client, Error, WatchItem, WatchOptions, Watcher};
use ringfence_simulation::{
    checkers::Broken,
    history::Time,
    testbed::Processes,
    watched_log::{BLANK, ByRevision, Change},
};

use crate::field::Field;

/// The pause before a watch reconnects.
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// The interval between a watch's progress notices.
const PROGRESS: Duration = Duration::from_millis(500);
/// Maximum number of reported differences.
const DIFFERENT_MAX: usize = 10;

/// The changes that the followers have received. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Scroll {
    received: Arc<Mutex<Received>>,
}

#[derive(Debug)]
struct Received {
    told: ByRevision,
    /// Every revision up to this one has been received by at least one follower.
    whole: u64,
    /// The times at which the followers learned of revisions.
    heard: Vec<(Time, u64)>,
    different: Vec<Broken>,
}

impl Scroll {
    /// All received changes.
    #[must_use]
    pub fn told(&self) -> ByRevision {
        self.received().told.clone()
    }

    /// Returns the highest revision such that it and all earlier revisions have been received by at
    /// least one follower.
    #[must_use]
    pub fn whole(&self) -> u64 {
        self.received().whole
    }

    /// Returns the times at which the followers learned of revisions.
    #[must_use]
    pub fn heard(&self) -> Vec<(Time, u64)> {
        self.received().heard.clone()
    }

    /// The cases in which followers received different changes, or missed a revision.
    #[must_use]
    pub fn different(&self) -> Vec<Broken> {
        self.received().different.clone()
    }

    fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Received {
    fn default() -> Self {
        Self { told: ByRevision::new(), whole: BLANK, heard: vec![(0, BLANK)], different: Vec::new() }
    }
}

impl Received {
    fn different(&mut self, at: Time, what: String) {
        if self.different.len() < DIFFERENT_MAX {
            self.different.push(Broken { checker: "same log for all", at, what });
        }
    }

    /// Records a revision that a follower received. `before` is the last revision that this
    /// follower had received before.
    fn revision(&mut self, at: Time, who: u64, before: u64, changes: Vec<Change>) {
        let Some(revision) = changes.first().map(|change| change.version.revision) else { return };
        if revision != before + 1 {
            self.different(at, format!("follower {who} received revision {revision} after {before}"));
        }
        let (_, first) = self.told.entry(revision).or_insert_with(|| (at, changes.clone()));
        if *first != changes {
            let what =
                format!("follower {who} was told that revision {revision} is {changes:?}, and another {first:?}");
            self.different(at, what);
        }
        self.heard.push((at, revision));
        self.reached(revision);
    }

    /// Records a progress notice from a follower that had received all revisions up to `before`.
    fn progress(&mut self, at: Time, who: u64, before: u64, revision: u64) {
        if revision > before {
            let what = format!("follower {who} received progress to revision {revision}, but no change after {before}");
            self.different(at, what);
        }
    }

    fn reached(&mut self, revision: u64) {
        // `whole` grows one revision at a time, and never gets stuck at a gap: followers start at
        // the first revision, and resume only after a revision that some follower has received.
        if revision == self.whole + 1 {
            self.whole = revision;
        }
    }
}

/// Watches all keys at one server until the future is dropped. Run it on the watcher's machine.
pub async fn follow(field: Arc<Field>, scroll: Scroll, id: u64) {
    let Ok(client) = Client::builder([field.endpoint(id)]).deadline(Duration::from_secs(3)).build() else { return };
    let mut knows = BLANK;
    loop {
        let options = WatchOptions::prefix("").from_revision(knows + 1).progress(PROGRESS);
        match client.watch(options).await {
            Ok(watcher) => read(&field, &scroll, id, watcher, &mut knows).await,
            Err(error) => compacted(&error, &scroll, &mut knows),
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

async fn read(field: &Field, scroll: &Scroll, who: u64, mut watcher: Watcher, knows: &mut u64) {
    while let Some(item) = watcher.next().await {
        let now = field.recorder.now();
        match item {
            Ok(WatchItem::Events(events)) => {
                let mut received = scroll.received();
                for events in events.chunk_by(|one, other| one.kv.mod_revision == other.kv.mod_revision) {
                    let mut changes: Vec<Change> = events.iter().map(Change::of).collect();
                    changes.sort();
                    let revision = changes.first().map_or(*knows, |change| change.version.revision);
                    received.revision(now, who, *knows, changes);
                    *knows = revision;
                }
                field.told(received.whole);
            }
            Ok(WatchItem::Progress(revision)) => scroll.received().progress(now, who, *knows, revision),
            Ok(other) => {
                scroll.received().different(now, format!("follower {who} received an unexpected item: {other:?}"))
            }
            Err(error) => return compacted(&error, scroll, knows),
        }
    }
}

/// If the next revision is compacted, skips to what the other followers have received.
fn compacted(error: &Error, scroll: &Scroll, knows: &mut u64) {
    if let Error::Compacted { .. } | Error::TooSlow { .. } = error {
        *knows = scroll.whole().max(*knows);
    }
}

#[cfg(test)]
mod tests {
    use ringfence_simulation::history::Version;

    use super::*;

    fn put(revision: u64, value: &str) -> Vec<Change> {
        let version = Version { revision, key: "k".into(), value: Some(value.into()) };
        vec![Change { version, claimed_by: 0, first: false }]
    }

    #[test]
    fn followers_with_the_same_changes_agree() {
        let mut received = Received::default();
        received.revision(1, 1, BLANK, put(2, "a"));
        received.revision(2, 1, 2, put(3, "b"));
        received.progress(3, 1, 3, 3);
        received.revision(4, 2, BLANK, put(2, "a"));
        assert_eq!(received.different, []);
        assert_eq!(received.whole, 3);
        assert_eq!(received.told[&2].0, 1);
    }

    #[test]
    fn different_changes_gaps_and_early_progress_are_reported() {
        let wrong = |feed: fn(&mut Received)| {
            let mut received = Received::default();
            received.revision(1, 1, BLANK, put(2, "a"));
            feed(&mut received);
            received.different.first().map(|broken| broken.what.clone()).unwrap_or_default()
        };
        assert!(wrong(|received| received.revision(2, 2, BLANK, put(2, "b"))).contains("another"));
        assert!(wrong(|received| received.revision(2, 1, 2, put(4, "b"))).contains("after 2"));
        assert!(wrong(|received| received.progress(2, 1, 2, 3)).contains("progress to revision 3"));
    }
}
