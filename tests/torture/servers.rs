//! Starts, kills, stops and pauses the server processes. Only one such action runs on a server at a
//! time. Also detects servers that exit by themselves.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use ringfence_cluster::{Cluster, Condition as Process, Node};
use ringfence_simulation::{
    checkers::Broken,
    history::{Condition, Machine, Recorder},
};
use tokio::sync::Mutex as Turns;

/// How long to wait for an exited process to disappear.
const GONE_WITHIN: Duration = Duration::from_secs(2);
/// The number of log lines shown for a server that exited by itself.
const LOG_LINES: usize = 12;

/// All servers of a round. Clones share them.
#[derive(Clone, Debug)]
pub struct Servers {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    cluster: Cluster,
    recorder: Recorder,
    lives: BTreeMap<u64, Life>,
    wrong: Mutex<Vec<Broken>>,
    notes: Mutex<Vec<String>>,
}

/// The state of one server.
#[derive(Debug, Default)]
struct Life {
    /// A lock that a task holds while it acts on the server.
    turn: Turns<()>,
    /// The number of times that the server was started.
    number: AtomicU32,
    /// Whether the server should be running.
    up: AtomicBool,
    /// Whether the server may exit by itself, because its disk has been full or failing at some
    /// time since its last start.
    excused: AtomicBool,
}

impl Servers {
    /// Wraps a cluster whose nodes aren't running yet.
    #[must_use]
    pub fn new(cluster: Cluster, recorder: Recorder) -> Self {
        let lives = cluster.nodes().iter().map(|node| (node.id(), Life::default())).collect();
        let inner = Inner { cluster, recorder, lives, wrong: Mutex::default(), notes: Mutex::default() };
        Self { inner: Arc::new(inner) }
    }

    /// The servers' ids.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.inner.lives.keys().copied().collect()
    }

    /// The client URL of each server.
    #[must_use]
    pub fn endpoints(&self) -> BTreeMap<u64, String> {
        self.inner.cluster.nodes().iter().map(|node| (node.id(), node.endpoint())).collect()
    }

    /// Whether the server should be running, paused or not.
    #[must_use]
    pub fn is_up(&self, id: u64) -> bool {
        self.inner.lives.get(&id).is_some_and(|life| life.up.load(Ordering::Relaxed))
    }

    /// The number of times that the server was started.
    #[must_use]
    pub fn life(&self, id: u64) -> u32 {
        self.inner.lives.get(&id).map_or(0, |life| life.number.load(Ordering::Relaxed))
    }

    /// The number of starts of all servers together.
    #[must_use]
    pub fn lives(&self) -> u64 {
        self.inner.lives.values().map(|life| u64::from(life.number.load(Ordering::Relaxed))).sum()
    }

    /// Starts a server if it isn't running and `may` allows it. Returns whether it was started.
    ///
    /// `may` is called under the server's lock, after the previous exit was checked and the
    /// `excused` flag was cleared. So if a disk fault begins concurrently, either `may` sees the
    /// fault, or the fault sets `excused` for the new process.
    pub async fn boot(&self, id: u64, may: impl FnOnce() -> bool) -> bool {
        let Some((node, life)) = self.of(id) else { return false };
        let _turn = life.turn.lock().await;
        if node.condition() != Process::Gone {
            return false;
        }
        self.check_exit(id, node, life).await;
        life.excused.store(false, Ordering::SeqCst);
        if !may() {
            return false;
        }
        life.number.fetch_add(1, Ordering::Relaxed);
        life.up.store(true, Ordering::Relaxed);
        self.record_condition(Condition::Up(Machine::Server(id)));
        if let Err(error) = node.spawn() {
            self.broken("start", format!("server {id} can't be started: {error}"));
        }
        true
    }

    /// Kills a server, paused or not. Returns whether it was running.
    pub async fn kill(&self, id: u64) -> bool {
        self.end_surely(id, false).await
    }

    /// Stops a server with TERM, and kills it if it doesn't stop. Returns whether the server was
    /// running and not paused.
    pub async fn stop(&self, id: u64) -> bool {
        self.end_surely(id, true).await
    }

    /// Kills or stops a server in a separate task, so that the action completes even if the caller
    /// is cancelled.
    async fn end_surely(&self, id: u64, asks: bool) -> bool {
        let servers = self.clone();
        tokio::spawn(async move { servers.end(id, asks).await }).await.unwrap_or(false)
    }

    async fn end(&self, id: u64, asks: bool) -> bool {
        let Some((node, life)) = self.of(id) else { return false };
        let _turn = life.turn.lock().await;
        let before = node.condition();
        if before == Process::Gone || !life.up.load(Ordering::Relaxed) || (asks && before == Process::Paused) {
            return false;
        }
        life.up.store(false, Ordering::Relaxed);
        let ended = match asks {
            true => node.stop().await,
            false => node.kill().await,
        };
        if let Err(error) = ended
            && node.condition() != Process::Gone
        {
            self.note(format!("server {id}: {error}"));
            // The server is still running, so kill it.
            if let Err(error) = node.kill().await {
                self.note(format!("server {id}: {error}"));
            }
        }
        self.record_condition(Condition::Down(Machine::Server(id)));
        true
    }

    /// Pauses a server with STOP. Returns whether it was running.
    pub async fn pause(&self, id: u64) -> bool {
        let Some((node, life)) = self.of(id) else { return false };
        let _turn = life.turn.lock().await;
        let paused = node.condition() == Process::Running && node.pause().await.is_ok();
        if paused {
            self.record_condition(Condition::Paused(Machine::Server(id)));
        }
        paused
    }

    /// Resumes a server with CONT.
    pub async fn resume(&self, id: u64) -> bool {
        let Some((node, life)) = self.of(id) else { return false };
        let _turn = life.turn.lock().await;
        let resumed = node.condition() == Process::Paused && node.resume().await.is_ok();
        if resumed {
            self.record_condition(Condition::Up(Machine::Server(id)));
        }
        resumed
    }

    /// Allows a server to exit by itself, because its disk is full or fails.
    pub fn excuse(&self, id: u64) {
        if let Some(life) = self.inner.lives.get(&id) {
            life.excused.store(true, Ordering::SeqCst);
        }
    }

    /// Checks whether a server has exited by itself.
    pub async fn check_exits(&self) {
        for (id, life) in &self.inner.lives {
            let Some((node, _)) = self.of(*id) else { continue };
            let Ok(_turn) = life.turn.try_lock() else { continue };
            self.check_exit(*id, node, life).await;
        }
    }

    /// If the server has exited by itself, records the exit. The exit counts as a failure unless a
    /// disk fault excuses it. The caller must hold the server's lock.
    async fn check_exit(&self, id: u64, node: &Node, life: &Life) {
        if !life.up.load(Ordering::Relaxed) || node.condition() != Process::Gone {
            return;
        }
        drop(node.ended(GONE_WITHIN).await);
        life.up.store(false, Ordering::Relaxed);
        self.record_condition(Condition::Down(Machine::Server(id)));
        let code = node.exit_code().map_or("no exit code".to_owned(), |code| format!("exit code {code}"));
        match life.excused.load(Ordering::SeqCst) {
            true => self.note(format!("server {id} ended by itself, {code}, as its disk was full or failed")),
            false => self.broken(
                "no end of its own",
                format!("server {id} ended by itself, {code}; its log ends:\n{}", node.log_tail(LOG_LINES)),
            ),
        }
    }

    /// The failures that the history doesn't show, including panics in the servers' logs.
    #[must_use]
    pub fn wrong(&self) -> Vec<Broken> {
        let mut wrong = self.inner.wrong.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for node in self.inner.cluster.nodes() {
            let log = std::fs::read_to_string(node.log()).unwrap_or_default();
            let panic = log.lines().find(|line| line.contains("panicked at"));
            let at = self.inner.recorder.now();
            let what = |line: &str| Broken { checker: "no panic", at, what: format!("server {}: {line}", node.id()) };
            wrong.extend(panic.map(what));
        }
        wrong
    }

    /// Observations that aren't failures.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        self.inner.notes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Kills all servers.
    pub async fn end_all(&self) {
        for id in self.ids() {
            self.kill(id).await;
        }
    }

    /// Records a failure that the history doesn't show.
    pub fn broken(&self, checker: &'static str, what: String) {
        let broken = Broken { checker, at: self.inner.recorder.now(), what };
        self.inner.wrong.lock().unwrap_or_else(PoisonError::into_inner).push(broken);
    }

    fn note(&self, note: String) {
        self.inner.notes.lock().unwrap_or_else(PoisonError::into_inner).push(note);
    }

    fn of(&self, id: u64) -> Option<(&Node, &Life)> {
        Some((self.inner.cluster.node(id).ok()?, self.inner.lives.get(&id)?))
    }

    fn record_condition(&self, now: Condition) {
        self.inner.recorder.condition(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a cluster of one server that exits as soon as it starts.
    fn short_lived() -> Result<(tempfile::TempDir, Servers), Box<dyn std::error::Error>> {
        let directory = tempfile::tempdir()?;
        let cluster = Cluster::builder().nodes(1).directory(directory.path()).binary("/bin/false").build()?;
        Ok((directory, Servers::new(cluster, Recorder::new(|| 0))))
    }

    async fn gone(servers: &Servers) -> Result<(), Box<dyn std::error::Error>> {
        let (node, _) = servers.of(1).ok_or("no server")?;
        Ok(node.ended(GONE_WITHIN).await?)
    }

    #[tokio::test]
    async fn an_exit_is_excused_only_by_a_fault_since_the_last_start() -> Result<(), Box<dyn std::error::Error>> {
        let (_directory, servers) = short_lived()?;
        assert!(servers.boot(1, || true).await);
        servers.excuse(1);
        gone(&servers).await?;
        // Two disk faults overlap. The second fault ends while the first continues, and tries to
        // restart the server before the server's exit has been noticed.
        assert!(!servers.boot(1, || false).await);
        servers.check_exits().await;
        assert_eq!((servers.notes().len(), servers.wrong()), (1, Vec::new()));

        // The next process had no disk fault, so its exit is a failure, even if the exit is noticed
        // only at the following start.
        assert!(servers.boot(1, || true).await);
        gone(&servers).await?;
        assert!(servers.boot(1, || true).await);
        assert_eq!(servers.wrong().iter().map(|wrong| wrong.checker).collect::<Vec<_>>(), ["no end of its own"]);
        Ok(())
    }
}
