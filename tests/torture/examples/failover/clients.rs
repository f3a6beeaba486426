//! Clients that keep writing, locking and watching, and a record of their successes.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use ringfence_client::{Client, SessionOptions, WatchItem, WatchOptions};
use ringfence_cluster::Cluster;
use tokio::task::JoinSet;

const KEYS: &str = "failover/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Write,
    Grant,
    Event,
}

impl Kind {
    pub const ALL: [(Self, &str); 3] =
        [(Self::Write, "write"), (Self::Grant, "lock granted"), (Self::Event, "change seen")];
}

/// A period in which no operation of one kind succeeded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pause {
    /// The time from the start of the observation to the start of the pause.
    pub after: Duration,
    pub took: Duration,
}

/// The clients' successes and failures since the last `clear`, and the flag that stops the clients.
/// Clones share them.
#[derive(Clone, Default)]
pub struct Successes {
    done: Arc<Mutex<Vec<(Kind, Instant)>>>,
    failures: Arc<AtomicUsize>,
    over: Arc<AtomicBool>,
}

impl Successes {
    /// Forgets all calls, and returns how many succeeded of each kind.
    pub fn clear(&self) -> [usize; 3] {
        self.failures.store(0, Ordering::Relaxed);
        let done = std::mem::take(&mut *self.all());
        Kind::ALL.map(|(kind, _)| done.iter().filter(|(of, _)| *of == kind).count())
    }

    /// The longest pause without a success of this kind, from `since` until now.
    pub fn longest_without(&self, kind: Kind, since: Instant) -> Pause {
        let done = self.all().iter().filter(|(of, _)| *of == kind).map(|(_, at)| *at).collect::<Vec<_>>();
        let (mut before, mut longest) = (since, Pause::default());
        for at in done.into_iter().chain([Instant::now()]) {
            let took = at.saturating_duration_since(before);
            if took > longest.took {
                longest = Pause { after: before.saturating_duration_since(since), took };
            }
            before = at;
        }
        longest
    }

    /// Whether each kind of operation has succeeded after this moment.
    pub fn has_each_kind_since(&self, moment: Instant) -> bool {
        let done = self.all();
        Kind::ALL.iter().all(|(kind, _)| done.iter().any(|(of, at)| of == kind && *at > moment))
    }

    pub fn failures(&self) -> usize {
        self.failures.load(Ordering::Relaxed)
    }

    /// Counts a failed call, or returns the call's result.
    fn checked<T, E>(&self, result: Result<T, E>) -> Option<T> {
        self.failures.fetch_add(result.is_err().into(), Ordering::Relaxed);
        result.ok()
    }

    fn note(&self, kind: Kind) {
        self.all().push((kind, Instant::now()));
    }

    fn all(&self) -> MutexGuard<'_, Vec<(Kind, Instant)>> {
        self.done.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

/// Running clients. They stop when this value is ended or dropped.
pub struct Clients {
    pub successes: Successes,
    working: JoinSet<()>,
}

impl Clients {
    /// Starts `count` writers, `count` clients that take their own locks, and one watcher. The
    /// writers and the locking clients sleep for `pause` between their calls.
    pub async fn start(cluster: &Cluster, count: usize, pause: Duration) -> Result<Self> {
        let (successes, mut working) = (Successes::default(), JoinSet::new());
        for number in 0..count {
            working.spawn(write(Client::connect(cluster.endpoints()).await?, number, pause, successes.clone()));
            working.spawn(take(Client::connect(cluster.endpoints()).await?, number, pause, successes.clone()));
        }
        working.spawn(watch(Client::connect(cluster.endpoints()).await?, successes.clone()));
        Ok(Self { successes, working })
    }

    pub async fn end(mut self) {
        self.successes.over.store(true, Ordering::Relaxed);
        self.working.shutdown().await;
    }
}

async fn write(client: Client, number: usize, pause: Duration, successes: Successes) {
    let key = format!("{KEYS}{number}");
    while !successes.is_over() {
        if successes.checked(client.kv().put(&key, [0x5a; 256]).await).is_some() {
            successes.note(Kind::Write);
        }
        tokio::time::sleep(pause).await;
    }
}

async fn take(client: Client, number: usize, pause: Duration, successes: Successes) {
    let name = format!("failover-{number}");
    let options = || SessionOptions::new().ttl(Duration::from_secs(30));
    let mut session = None;
    while !successes.is_over() {
        let Some(open) = &session else {
            session = successes.checked(client.open_session(options()).await);
            continue;
        };
        match successes.checked(client.lock(&name).session(open).acquire().await) {
            Some(guard) => {
                successes.note(Kind::Grant);
                successes.checked(guard.release().await);
            }
            None => session = None,
        }
        tokio::time::sleep(pause).await;
    }
}

/// Watches the writers' keys.
async fn watch(client: Client, successes: Successes) {
    let Ok(mut watcher) = client.watch(WatchOptions::prefix(KEYS)).await else { return };
    while let Some(Ok(item)) = watcher.next().await {
        if let WatchItem::Events(_) = item {
            successes.note(Kind::Event);
        }
    }
}
