//! A workload for fault tests. Clients take turns holding a lock, write with its fencing token, and
//! also write keys of their own. Meanwhile a watcher records all changes.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use ringfence_client::{Client, GetOptions, Kv, LockGuard, Op, Txn, WatchItem, WatchOptions};
pub use ringfence_simulation::history::{Action, Answer, ClientId, Ended, Mode};
use ringfence_simulation::{
    checkers,
    history::{History, Recorder, Told, Version},
    watched_log::{self, ByRevision, Change},
    workload::{ended, whole_keyspace},
};
use tokio::{
    sync::{Mutex, MutexGuard},
    task::JoinHandle,
};

use crate::{
    TestCluster,
    raw::text,
    wait::{poll, within},
};

/// The usual number of clients that compete for the lock.
pub const CLIENTS: ClientId = 4;
/// The number of times that the lock must be taken and released to show that the cluster works.
pub const TURNS: u64 = 10;
/// The contended lock.
pub const LOCK: &str = "contended";
/// The key that only the lock's owner may write.
pub const REGISTER: &str = "w/register";
/// The key of the final write, which tells the watcher that it has seen everything.
const END: &str = "w/end";
/// The client id of the watcher, which also makes the final write.
const WATCHER: ClientId = 0;
/// The locks' TTL. It is short, so that a lost owner doesn't block the others for long.
const TTL: Duration = Duration::from_secs(2);

/// A load takes all the CPU time that it gets. Several at once would starve each other's members
/// on a slow machine, until no lease outlasts a turn.
static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());

/// Clients and a watcher that work until they are stopped.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
    watcher: JoinHandle<ByRevision>,
    endpoints: Vec<String>,
    _alone: MutexGuard<'static, ()>,
}

/// The state that the clients share.
#[derive(Debug)]
pub struct Shared {
    /// Records the calls of all clients.
    pub recorder: Recorder,
    stopping: AtomicBool,
    /// The number of completed turns: take the lock, write, release.
    turns: AtomicU64,
}

impl Shared {
    /// Whether the clients should finish their turn and stop.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Counts a completed turn.
    pub fn completed(&self) {
        self.turns.fetch_add(1, Ordering::SeqCst);
    }
}

impl Load {
    /// Starts this many clients on a running cluster. Also starts a watch from the cluster's first
    /// revision. Waits until the loads of other tests have ended.
    pub async fn start(test_cluster: &TestCluster, clients: ClientId) -> Self {
        let _alone = ONE_AT_A_TIME.lock().await;
        // Use a counter as the clock. No two of its readings are equal, and no check depends on how
        // long something took on a busy machine.
        let moments = AtomicU64::new(0);
        let recorder = Recorder::new(move || moments.fetch_add(1, Ordering::SeqCst));
        let watcher = tokio::spawn(watch(test_cluster.client().await, recorder.clone()));
        let shared = Arc::new(Shared { recorder, stopping: AtomicBool::new(false), turns: AtomicU64::new(0) });
        let endpoints = test_cluster.endpoints();
        let clients = (1..=clients).map(|id| tokio::spawn(work(id, connect(&endpoints), shared.clone()))).collect();
        Self { shared, clients, watcher, endpoints, _alone }
    }

    /// Adds a client that runs its own code.
    pub fn add<W: Future<Output = ()> + Send + 'static>(&mut self, work: impl FnOnce(ClientId, Arc<Shared>) -> W) {
        let id = ClientId::try_from(self.clients.len() + 1).expect("a number");
        self.clients.push(tokio::spawn(work(id, self.shared.clone())));
    }

    /// Waits until the clients have completed this many more turns, which shows that the cluster
    /// works.
    pub async fn progress(&self, turns: u64) {
        let goal = self.shared.turns.load(Ordering::SeqCst) + turns;
        poll(&format!("{goal} turns"), async || self.shared.turns.load(Ordering::SeqCst), |done| *done >= goal).await;
    }

    /// Stops the clients, and checks everything: the clients' calls, the watcher's events, and the
    /// members' states. All members must be running.
    ///
    /// # Panics
    /// If a guarantee was violated.
    pub async fn check(self, test_cluster: &TestCluster) {
        self.shared.stopping.store(true, Ordering::SeqCst);
        for client in self.clients {
            within("a client to finish its turn", client).await.expect("a client's task");
        }
        // The clients have released their locks, and abandoned sessions expire. After that, the
        // state no longer changes.
        test_cluster.until_status(test_cluster.ids()[0], "no sessions", |status| status.sessions == 0).await;
        let (recorder, client) = (&self.shared.recorder, connect(&self.endpoints));
        let last = record_put(recorder, WATCHER, &client.kv(), END, "end").await;
        assert!(matches!(last, Ended::Ok(_)), "the last write of all: {last:?}");
        let watched = within("the watcher to see the last write", self.watcher).await.expect("the watcher's task");
        let (found, revision) = whole_keyspace(&client).await.expect("the keyspace");
        recorder.last(found, revision);
        record_log(recorder, &client.kv(), watched).await;
        check_history(&recorder.finish());
        test_cluster.settle().await;
    }
}

/// Runs all checkers on a history, and panics if a guarantee was violated.
fn check_history(history: &History) {
    let broken = checkers::check(history).broken;
    let all: Vec<String> = broken.iter().map(|broken| format!("{}: {}", broken.checker, broken.what)).collect();
    assert!(all.is_empty(), "{}", all.join("\n"));
}

fn connect(endpoints: &[String]) -> Client {
    Client::builder(endpoints.to_vec()).deadline(Duration::from_secs(5)).build().expect("endpoints")
}

/// Runs one client's turns until the load stops.
async fn work(id: ClientId, client: Client, shared: Arc<Shared>) {
    let mut turn = 0;
    while !shared.is_stopping() {
        turn += 1;
        let key = format!("w/own/{id}");
        record_put(&shared.recorder, id, &client.kv(), &key, &format!("{id}-{turn}")).await;
        // Record the session as 0. The client library opens the lock's session internally, so the
        // real id is known only from the log.
        let call = shared.recorder.call(id, Action::acquire(LOCK, Mode::Exclusive, 0));
        let taken = client.lock(LOCK).ttl(TTL).wait(Duration::from_secs(10)).acquire().await;
        let guard = match taken {
            Ok(guard) => {
                call.end(Ended::Ok(Answer::Token { token: guard.token() }));
                guard
            }
            Err(error) => {
                // A failed call may still have queued a claim for a while.
                call.end(ended::repeated(&error, false));
                pause().await;
                continue;
            }
        };
        if hold(id, turn, &client, &guard, &shared.recorder).await && release(id, guard, &shared.recorder).await {
            shared.completed();
        }
    }
}

/// Sleeps briefly, so that a client doesn't spin when its calls fail at once. No test depends on
/// the length.
pub async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

/// Writes while holding the lock. Returns whether the client believes that it held the lock the
/// whole time.
async fn hold(id: ClientId, turn: u64, client: &Client, guard: &LockGuard, recorder: &Recorder) -> bool {
    let token = guard.token();
    for step in 0..3 {
        if !recorder.belief(id, LOCK, Mode::Exclusive, token, || guard.is_valid()) {
            return false;
        }
        // One write goes through the session, so it takes effect exactly once. The other writes may
        // end with an unknown outcome.
        let kv = if step == 1 { guard.session().kv() } else { client.kv() };
        let value = format!("{id}-{turn}-{step}");
        record_fenced(recorder, id, &kv, token, &value).await;
    }
    recorder.belief(id, LOCK, Mode::Exclusive, token, || guard.is_valid())
}

async fn release(id: ClientId, guard: LockGuard, recorder: &Recorder) -> bool {
    let action = Action::Release { lock: LOCK.to_owned(), session: guard.session().id(), token: guard.token() };
    let call = recorder.call(id, action);
    let released = guard.release().await;
    let done = released.is_ok();
    call.end(released.map_or_else(|error| ended::pursued(&error, false), |()| Ended::Ok(Answer::Done)));
    done
}

async fn record_put(recorder: &Recorder, id: ClientId, kv: &Kv, key: &str, value: &str) -> Ended {
    let call = recorder.call(id, Action::Put { key: key.to_owned(), value: value.to_owned(), session: 0 });
    let result = kv.put(key, value).await;
    let ended =
        result.map_or_else(|error| ended::write(&error), |done| Ended::Ok(Answer::Wrote { revision: done.revision }));
    call.end(ended.clone());
    ended
}

async fn record_fenced(recorder: &Recorder, id: ClientId, kv: &Kv, token: u64, value: &str) {
    let action = Action::FencedPut { lock: LOCK.to_owned(), token, key: REGISTER.to_owned(), value: value.to_owned() };
    let call = recorder.call(id, action);
    let txn = Txn::new().when_holds(LOCK, token).then(Op::put(REGISTER, value));
    call.end(match kv.txn(txn).await {
        Ok(done) if done.succeeded => Ended::Ok(Answer::Wrote { revision: done.revision }),
        Ok(done) => Ended::Ok(Answer::Unchanged { revision: done.revision }),
        Err(error) => ended::write(&error),
    });
}

/// Watches all keys from the first revision, until it sees the final write.
async fn watch(client: Client, recorder: Recorder) -> ByRevision {
    let open = recorder.watch(WATCHER, "", 1, false);
    let options = WatchOptions::prefix("").from_revision(1);
    let mut watcher = client.watch(options).await.expect("a watch of a cluster that runs");
    let mut watched = ByRevision::new();
    loop {
        let item = watcher.next().await.expect("the watch goes on").expect("the watch goes on");
        let WatchItem::Events(events) = item else {
            continue;
        };
        let changes: Vec<Change> = events.iter().map(Change::of).collect();
        open.told(Told::Events(changes.iter().map(|change| change.version.clone()).collect()));
        let last = changes.iter().any(|change| change.version.key == END);
        let now = recorder.now();
        for change in changes {
            watched.entry(change.version.revision).or_insert((now, Vec::new())).1.push(change);
        }
        if last {
            open.stayed_to_the_end();
            return watched;
        }
    }
}

/// Reconstructs the log for the recorder. The versions of the clients' keys are read from the
/// cluster, so that the watch is checked against an independent source. Only the claims come from
/// the watch itself. The versions are read one at a time, so that no limit on response size can
/// truncate them.
async fn record_log(recorder: &Recorder, kv: &Kv, mut watched: ByRevision) {
    let written = recorder.read(|history| {
        let keys = history.calls.iter().filter_map(|call| match &call.action {
            Action::Put { key, .. } | Action::FencedPut { key, .. } => Some(key.clone()),
            _ => None,
        });
        keys.collect::<BTreeSet<String>>()
    });
    watched.values_mut().for_each(|(_, changes)| changes.retain(|change| !written.contains(&change.version.key)));
    let now = recorder.now();
    for key in &written {
        for version in versions(kv, key).await {
            let change = Change { version, claimed_by: 0, first: false };
            watched.entry(change.version.revision).or_insert((now, Vec::new())).1.push(change);
        }
    }
    let (entries, known) =
        recorder.read(|history| (watched_log::entries(&watched, &history.calls), watched_log::known(history, &[])));
    for (revision, entry) in entries {
        recorder.entry(revision, entry);
    }
    known.into_iter().for_each(|(revision, at)| recorder.known(revision, at));
}

/// Returns all versions of a key, newest first. The key must never have been deleted or compacted.
async fn versions(kv: &Kv, key: &str) -> Vec<Version> {
    let mut versions = Vec::new();
    let mut revision = 0;
    // Walk backwards: a read just before a version's revision returns the previous version.
    loop {
        let mut found = kv.get_with(GetOptions::key(key).at_revision(revision)).await.expect("a version").kvs;
        let Some(version) = found.pop() else { return versions };
        versions.push(Version {
            revision: version.mod_revision,
            key: key.to_owned(),
            value: Some(text(&version.value)),
        });
        if version.mod_revision == 1 || version.version == 1 {
            return versions;
        }
        revision = version.mod_revision - 1;
    }
}
