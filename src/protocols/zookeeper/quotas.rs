//! Quotas, which only warn, as in ZooKeeper's default configuration.
//!
//! For a quota on `/a`, clients create `zookeeper_limits` and `zookeeper_stats` below
//! `/zookeeper/quota/a`. The server computes the data of the second whenever a client reads it.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_core::{
    State,
    tree::{Children, Node, NodeView},
};
use ringfence_replica::Replica;
use ringfence_service::Service;
use tokio::time::sleep;

/// The parent of all quotas.
pub const ROOT: &str = "/zookeeper/quota";
/// The time from a write to the check. A check visits every node under a quota, so it must be rare.
const CHECK_AFTER: Duration = Duration::from_secs(10);

/// Returns the subtree whose usage the node at this path shows, if it is such a node.
pub fn measured_by(path: &str) -> Option<&str> {
    subtree(path, "/zookeeper_stats")
}

fn subtree<'a>(path: &'a str, suffix: &str) -> Option<&'a str> {
    path.strip_prefix(ROOT)?.strip_suffix(suffix).filter(|subtree| subtree.starts_with('/'))
}

/// The nodes of a subtree, including its top, and the bytes of their data.
#[derive(Default)]
pub struct Usage {
    count: u64,
    bytes: u64,
}

impl Usage {
    pub fn of(state: &State, top: &str) -> Self {
        let mut usage = Self::default();
        walk(state, top, |_, node| {
            usage.count += 1;
            usage.bytes += node.stat.data_bytes;
        });
        usage
    }

    /// `limits` looks like `count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=9`; -1 is no limit.
    fn exceeds(&self, limits: &str) -> bool {
        limits.split([',', ';']).filter_map(|part| part.split_once('=')).any(|(name, limit)| {
            let used = if name.starts_with("count") { self.count } else { self.bytes };
            limit.trim_end_matches('=').parse().is_ok_and(|limit: u64| used > limit)
        })
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count, self.bytes)
    }
}

fn walk(state: &State, top: &str, mut visit: impl FnMut(&str, &NodeView)) {
    let mut paths = vec![top.to_owned()];
    while let Some(path) = paths.pop() {
        let Ok(Some(node)) = state.read(&Node(path.as_bytes())) else { continue };
        visit(&path, &node);
        if node.stat.children > 0 {
            let names = state.read(&Children(path.as_bytes())).unwrap_or_default();
            paths.extend(names.iter().map(|name| format!("{path}/{}", String::from_utf8_lossy(name))));
        }
    }
}

/// Logs a warning when a subtree has grown past its quota.
#[derive(Default)]
pub struct Warnings {
    is_scheduled: AtomicBool,
    exceeded: Mutex<BTreeSet<String>>,
}

impl Warnings {
    /// Schedules a check, unless one is scheduled.
    pub fn after_write(self: &Arc<Self>, replica: &Arc<Replica>, service: &Service) {
        if self.is_scheduled.load(Ordering::Relaxed) || self.is_scheduled.swap(true, Ordering::Relaxed) {
            return;
        }
        let (warnings, replica, service) = (self.clone(), replica.clone(), service.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = service.stopping() => return,
                () = sleep(CHECK_AFTER) => warnings.is_scheduled.store(false, Ordering::Relaxed),
            }
            if matches!(replica.read(&Node(ROOT.as_bytes())), Ok(Some(root)) if root.stat.children > 0) {
                // An overloaded member skips the check. The next write schedules another.
                let _ = service.read_long(move || warnings.check(&replica.state().1)).await;
            }
        });
    }

    fn check(&self, state: &State) {
        let Some(mut exceeded) = self.exceeded.try_lock() else { return };
        let before = std::mem::take(&mut *exceeded);
        walk(state, ROOT, |path, node| {
            let Some(path) = subtree(path, "/zookeeper_limits") else { return };
            let usage = Usage::of(state, path);
            if usage.exceeds(&String::from_utf8_lossy(node.data.as_deref().unwrap_or_default())) {
                if !before.contains(path) {
                    tracing::warn!(path, count = usage.count, bytes = usage.bytes, "ZooKeeper quota exceeded");
                }
                exceeded.insert(path.to_owned());
            }
        });
    }
}
