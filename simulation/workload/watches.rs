//! Workers that watch keys, starting at the current, a past or a future revision, with or without a
//! snapshot. The workers drop and resume watches, read slowly, and keep some watches open until the
//! world ends.

use std::{sync::atomic::Ordering, time::Duration};

use rand::RngExt;
use ringfence_client::{Error, Event, EventKind, WatchItem, WatchOptions, Watcher};

use super::{
    draw,
    keys::seen,
    worker::{Counted, Worker},
};
use crate::history::{OpenWatch, Seen, Told, Version};

pub(super) async fn watcher(mut worker: Worker) {
    let mut resume: Option<WatchPlan> = None;
    // After this many watches, the worker opens one that stays open until the world ends.
    let mut before_the_last = worker.chance(0.4).then(|| draw::count(&mut worker.rng, 1, 6));
    while !worker.stopped() {
        let plan = resume.take().unwrap_or_else(|| plan(&mut worker));
        let enduring = before_the_last == Some(1);
        before_the_last = before_the_last.map(|number| number.saturating_sub(1));
        let slow_ms = if worker.chance(0.25) { worker.time(10.0, 15_000.0).as_millis() as f64 } else { 0.0 };
        let next = watch(&mut worker, &plan, enduring, slow_ms).await;
        // Usually resume the dropped watch at the revision where it stopped.
        if next > 0 && worker.chance(0.7) {
            resume = Some(WatchPlan { from: next, snapshot: false, ..plan });
        }
        worker.rest(1.0, 3_000.0).await;
    }
}

/// Watches the next changes below a prefix for a while.
#[cfg(madsim)]
pub(super) async fn watch_prefix(worker: &mut Worker, prefix: &str) {
    let plan = WatchPlan { prefix: prefix.to_owned(), from: 0, snapshot: false, progress: None };
    watch(worker, &plan, false, 0.0).await;
}

#[derive(Clone, Debug)]
struct WatchPlan {
    prefix: String,
    from: u64,
    snapshot: bool,
    progress: Option<Duration>,
}

fn plan(worker: &mut Worker) -> WatchPlan {
    let prefix = match worker.below(6) {
        0 => worker.key(),
        1 => String::new(),
        2 => "l/".to_owned(),
        3 => "s/".to_owned(),
        _ => "k/".to_owned(),
    };
    let seen = worker.seen();
    let (from, snapshot) = match worker.below(9) {
        0..3 => (0, false),
        3..5 => (0, true),
        5..7 => (seen.saturating_sub(draw::count(&mut worker.rng, 1, 500)).max(1), false),
        // Start at any past revision, which may have been compacted by now.
        7 => (worker.rng.random_range(1..=seen.max(1)), false),
        _ => (seen + draw::count(&mut worker.rng, 1, 30), false),
    };
    let progress = worker.chance(0.6).then(|| worker.time(100.0, 3_000.0));
    WatchPlan { prefix, from, snapshot, progress }
}

/// Watches for a while, or until the world ends. Returns the revision at which to resume, or 0 if
/// that is unknown.
async fn watch(worker: &mut Worker, plan: &WatchPlan, enduring: bool, slow_ms: f64) -> u64 {
    let mut options = WatchOptions::prefix(&plan.prefix);
    if plan.from > 0 {
        options = options.from_revision(plan.from);
    }
    if plan.snapshot {
        options = options.snapshot();
    }
    if let Some(progress) = plan.progress {
        options = options.progress(progress);
    }
    let client = match worker.any_server() {
        Some(server) if worker.chance(0.5) => worker.at(server),
        _ => worker.client(),
    };
    let open = worker.recorder().watch(worker.me(), &plan.prefix, plan.from, plan.snapshot);
    let Ok(watcher) = client.watch(options).await.inspect_err(|error| open.told(failed(error))) else { return 0 };
    // Tell the checker where a watch from the present begins, or it couldn't miss the first events.
    if plan.from == 0 && !plan.snapshot {
        open.told(Told::Progress { revision: watcher.next_revision() - 1 });
    }
    let mut reading = Reading { watcher, open, snapshot: Vec::new() };
    if enduring {
        to_the_end(worker, &mut reading).await;
        return 0;
    }
    let life = worker.time(100.0, if worker.common.weights.is_small { 4_000.0 } else { 30_000.0 });
    let until = tokio::time::Instant::now() + life;
    loop {
        let left = until.saturating_duration_since(tokio::time::Instant::now());
        let next = worker.common.stop.or(tokio::time::timeout(left, reading.next())).await;
        match next {
            Some(Ok(true)) => {}
            Some(Ok(false)) => return 0,
            Some(Err(_)) | None => return reading.watcher.next_revision(),
        }
        if slow_ms > 0.0 {
            worker.rest(slow_ms / 10.0, slow_ms).await;
        }
    }
}

/// Reads until all activity has stopped and the watch has caught up.
async fn to_the_end(worker: &Worker, reading: &mut Reading) {
    let common = worker.common.clone();
    let _counted = Counted::new(&common.enduring);
    loop {
        let last = common.last_revision.load(Ordering::Relaxed);
        if last > 0 && reading.watcher.next_revision() > last {
            reading.open.stayed_to_the_end();
            return;
        }
        // The final revision is known only later, so time out regularly to check whether it has
        // been set.
        let next = tokio::time::timeout(Duration::from_millis(500), reading.next());
        if let Some(Ok(false)) | None = common.over.or(next).await {
            return;
        }
    }
}

/// A watch that is read and recorded.
struct Reading {
    watcher: Watcher,
    open: OpenWatch,
    /// The keys received so far of a snapshot that arrives in parts.
    snapshot: Vec<Seen>,
}

impl Reading {
    /// Records the next message. Returns false if the watch has ended. Cancel safe.
    async fn next(&mut self) -> bool {
        let Some(item) = self.watcher.next().await else { return false };
        item.map(|item| self.take(item)).map_err(|error| self.open.told(failed(&error))).is_ok()
    }

    fn take(&mut self, item: WatchItem) {
        match item {
            WatchItem::Snapshot { first, complete, revision, kvs } => {
                if first {
                    self.snapshot.clear();
                }
                self.snapshot.extend(kvs.iter().map(seen));
                if complete {
                    let found = std::mem::take(&mut self.snapshot);
                    self.open.told(Told::Snapshot { revision, found });
                }
            }
            WatchItem::Events(events) => self.open.told(Told::Events(events.iter().map(version).collect())),
            WatchItem::Progress(revision) => self.open.told(Told::Progress { revision }),
            other => self.open.told(Told::Failed(format!("an item of an unknown kind: {other:?}"))),
        }
    }
}

fn version(event: &Event) -> Version {
    let Seen { key, value, mod_revision } = seen(&event.kv);
    Version { revision: mod_revision, key, value: (event.kind == EventKind::Put).then_some(value) }
}

fn failed(error: &Error) -> Told {
    match error {
        Error::Compacted { compacted } | Error::TooSlow { compacted, .. } => Told::Compacted { oldest: compacted + 1 },
        error => Told::Failed(error.kind().to_owned()),
    }
}
