//! One node: its files, and its process.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{Read, Seek, SeekFrom},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use rustix::process::Signal;

use crate::{
    error::ClusterError,
    invocation::command_name,
    process::{Condition, Process},
    settings::{
        CLIENT_TLS_CERT, METRICS_LISTEN, MemberSettings, NodeSettings, REDIS_LISTEN, REDIS_TLS_LISTEN,
        ZOOKEEPER_LISTEN, ZOOKEEPER_TLS_LISTEN,
    },
};

/// How long to wait for a node to exit after TERM. The server's own shutdown timeout is 5 s.
pub const STOP_LIMIT: Duration = Duration::from_secs(10);
/// The variable of the server's setting `threads`. Releases without that setting ignore it.
pub(crate) const THREADS_VARIABLE: &str = "RINGFENCE_THREADS";
/// Timeout for a signal such as KILL, STOP or CONT to take effect.
const SYSTEM_LIMIT: Duration = Duration::from_secs(10);
/// Maximum number of bytes to read from the end of a log.
const TAIL_BYTES: u64 = 16 * 1024;

/// Whether the nodes' processes end with this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// Dropping the cluster kills the processes.
    KilledOnDrop,
    /// The processes outlive this program, and a later command finds them by their pid files.
    Detached,
}

/// A node of a cluster on this machine.
#[derive(Debug)]
pub struct Node {
    settings: NodeSettings,
    config: PathBuf,
    log: PathBuf,
    pid_file: PathBuf,
    binary: PathBuf,
    environment: Vec<(String, String)>,
    lifetime: Lifetime,
    through: Vec<String>,
    child: Mutex<Option<Child>>,
    ended: Mutex<Option<ExitStatus>>,
}

impl Node {
    /// Creates a `Node` without starting it. `directory` is the node's own directory, which need
    /// not exist yet.
    pub(crate) fn new(
        settings: NodeSettings,
        config: PathBuf,
        directory: &Path,
        binary: PathBuf,
        environment: Vec<(String, String)>,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            settings,
            config,
            log: directory.join("log"),
            pid_file: directory.join("pid"),
            binary,
            environment,
            lifetime,
            through: Vec::new(),
            child: Mutex::new(None),
            ended: Mutex::new(None),
        }
    }

    /// Makes the node start through this wrapper command, which must `exec` the server.
    pub(crate) fn through(mut self, command: Vec<String>) -> Self {
        self.through = command;
        self
    }

    /// Writes the files of a new node that will join the cluster. The new node gets the program and
    /// settings of `self`.
    pub(crate) fn joining(&self, member: &MemberSettings, directory: &Path) -> Result<Self, ClusterError> {
        let own = directory.join(format!("node{}", member.id));
        let mut other = self.settings.other.clone();
        // Don't copy this node's extra listen addresses, because two nodes can't share a port.
        other.retain(|key, _| !key.ends_with("_listen"));
        let alone = NodeSettings::of_members(&self.settings.cluster, std::slice::from_ref(member), directory).remove(0);
        let settings = NodeSettings { join: true, other, members: Vec::new(), ..alone };
        fs::create_dir_all(&own).map_err(|error| ClusterError::io("create", &own, error))?;
        let config = own.join("config.toml");
        settings.save(&config)?;
        Ok(Self::new(settings, config, &own, self.binary.clone(), self.environment.clone(), self.lifetime))
    }

    /// The node's id.
    pub fn id(&self) -> u64 {
        self.settings.node_id
    }

    /// `host:port` for clients.
    pub fn client_address(&self) -> &str {
        &self.settings.client_address
    }

    /// The client endpoint: `http://host:port`, or `https://host:port` if the client port has TLS.
    pub fn endpoint(&self) -> String {
        let scheme = if self.settings.other.contains_key(CLIENT_TLS_CERT) { "https" } else { "http" };
        format!("{scheme}://{}", self.settings.client_address)
    }

    /// `host:port` for connections from other members.
    pub fn peer_address(&self) -> &str {
        &self.settings.peer_address
    }

    /// `host:port` for health and metrics, if the node has such a port.
    pub fn http_address(&self) -> Option<&str> {
        self.settings.other.get(METRICS_LISTEN)?.as_str()
    }

    /// `host:port` for Redis' clients, if the node serves them. The port uses TLS if the cluster
    /// does.
    pub fn redis_address(&self) -> Option<&str> {
        [REDIS_LISTEN, REDIS_TLS_LISTEN].iter().find_map(|key| self.settings.other.get(*key)?.as_str())
    }

    /// `host:port` for ZooKeeper's clients, if the node serves them. The port uses TLS if the
    /// cluster does.
    pub fn zookeeper_address(&self) -> Option<&str> {
        [ZOOKEEPER_LISTEN, ZOOKEEPER_TLS_LISTEN].iter().find_map(|key| self.settings.other.get(*key)?.as_str())
    }

    /// The settings in the node's configuration file.
    pub fn settings(&self) -> &NodeSettings {
        &self.settings
    }

    /// The path of the node's configuration file.
    pub fn config(&self) -> &Path {
        &self.config
    }

    /// The path of the node's log file. Every start appends to it.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The node's data directory.
    pub fn data(&self) -> &Path {
        &self.settings.data_dir
    }

    /// The node's process, or `None` if it isn't running.
    pub fn process(&self) -> Option<Process> {
        Process::load(&self.pid_file).filter(|process| process.condition() != Condition::Gone)
    }

    /// The state of the node's process.
    pub fn condition(&self) -> Condition {
        self.process().map_or(Condition::Gone, |process| process.condition())
    }

    /// Whether the node's process exited although this crate didn't stop it.
    pub fn has_died(&self) -> bool {
        self.pid_file.exists() && self.condition() == Condition::Gone
    }

    /// Whether the node should answer: it was started, and has been neither stopped nor paused.
    pub(crate) fn should_answer(&self) -> bool {
        self.pid_file.exists() && self.condition() != Condition::Paused
    }

    /// Starts the process, and does not wait for it. Nothing happens if it runs already.
    ///
    /// # Errors
    /// If the files can't be written or the process can't be started.
    pub fn spawn(&self) -> Result<(), ClusterError> {
        let mut child = self.child();
        if self.process().is_some() {
            return Ok(());
        }
        if let Some(mut ended) = child.take() {
            let _ = ended.wait();
        }
        for directory in self.log.parent().into_iter().chain(self.data().parent()) {
            fs::create_dir_all(directory).map_err(|error| ClusterError::io("create", directory, error))?;
        }
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(|error| ClusterError::io("open", &self.log, error))?;
        let never_ran = log.metadata().is_ok_and(|log| log.len() == 0);
        let errors = log.try_clone().map_err(|error| ClusterError::io("open", &self.log, error))?;
        let mut words = self.through.iter().map(AsRef::<OsStr>::as_ref).chain([self.binary.as_os_str()]);
        let mut command = Command::new(words.next().unwrap_or(self.binary.as_os_str()));
        command.args(words).arg("--config").arg(&self.config).stdin(Stdio::null()).stdout(log).stderr(errors);
        // Don't pass on the caller's `RINGFENCE…` variables, which may be meant for other servers.
        // The number of threads suits every server on this machine.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("RINGFENCE") && name != THREADS_VARIABLE {
                command.env_remove(name);
            }
        }
        if never_ran {
            // The server waits before it bootstraps a cluster, in case it has lost its data. A node
            // that never ran had no data to lose, so skip that wait.
            command.env("RINGFENCE_FOUNDING_WAIT_MS", "0");
        }
        if !self.settings.other.contains_key("trusted_network") {
            // A server opens an earlier version's data only once this is chosen. A system that
            // doesn't name a caller's user would shut the cluster's own user out.
            let trusted = if ringfence_machine::socket_user::is_supported() { "none" } else { "all" };
            command.env("RINGFENCE_TRUSTED_NETWORK", trusted);
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        if self.lifetime == Lifetime::Detached {
            // Keep a Ctrl-C in the terminal from reaching the server.
            command.process_group(0);
        }
        let mut started = command.spawn().map_err(|error| ClusterError::io("start", &self.binary, error))?;
        if let Some(process) = Process::of(started.id())
            && let Err(error) = process.save(&self.pid_file)
        {
            // The pid file couldn't be written. Kill the process now, because no later command
            // could find it.
            let _ = started.kill();
            let _ = started.wait();
            return Err(error);
        }
        *child = Some(started);
        Ok(())
    }

    /// Simulates a crash: sends KILL, and waits until the process has exited. This also works on a
    /// paused node.
    ///
    /// # Errors
    /// If the node isn't running, or its process survives KILL.
    pub async fn kill(&self) -> Result<(), ClusterError> {
        self.end(Signal::KILL, SYSTEM_LIMIT).await
    }

    /// Sends TERM, and waits at most [`STOP_LIMIT`] for the process to exit. A paused process
    /// doesn't react to TERM.
    ///
    /// # Errors
    /// If the node isn't running, or hasn't exited in time.
    pub async fn stop(&self) -> Result<(), ClusterError> {
        self.end(Signal::TERM, STOP_LIMIT).await
    }

    /// Pauses the process (STOP), and waits until the signal has taken effect. A paused process
    /// keeps its connections, but doesn't answer until it is resumed.
    ///
    /// # Errors
    /// If the node isn't running.
    pub async fn pause(&self) -> Result<(), ClusterError> {
        self.bring_to(Signal::STOP, |now| now == Condition::Paused).await
    }

    /// Resumes a paused process (CONT).
    ///
    /// # Errors
    /// If the node isn't running.
    pub async fn resume(&self) -> Result<(), ClusterError> {
        // An exit also counts as resumed: a process with a pending signal may exit before any poll
        // sees it running.
        self.bring_to(Signal::CONT, |now| now != Condition::Paused).await
    }

    /// Waits at most `limit` for the process to exit by itself. Cancel safe.
    ///
    /// # Errors
    /// If the node isn't running, or hasn't exited in time.
    pub async fn ended(&self, limit: Duration) -> Result<(), ClusterError> {
        let Some(process) = Process::load(&self.pid_file) else {
            return Err(ClusterError::NotRunning { id: self.id() });
        };
        self.gone(&process, limit).await
    }

    /// The exit code of the process that this `Node` started last. Available once [`Node::stop`],
    /// [`Node::kill`] or [`Node::ended`] has seen the process exit. `None` if a signal killed the
    /// process.
    pub fn exit_code(&self) -> Option<i32> {
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        ended.and_then(|status| status.code())
    }

    /// The last lines of the node's log, or an empty string if there is no log.
    pub fn log_tail(&self, lines: usize) -> String {
        let read = || -> std::io::Result<String> {
            let mut file = File::open(&self.log)?;
            let length = file.metadata()?.len();
            file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        let text = read().unwrap_or_default();
        let all: Vec<&str> = text.lines().collect();
        all.split_at(all.len().saturating_sub(lines)).1.join("\n")
    }

    /// Kills the process and ignores errors. For destructors.
    pub(crate) fn destroy(&self) {
        if let Some(process) = self.process() {
            let _ = process.signal(Signal::KILL);
        }
        if let Some(mut child) = self.child().take() {
            let _ = child.wait();
        }
    }

    async fn end(&self, signal: Signal, limit: Duration) -> Result<(), ClusterError> {
        let process = self.signal(signal)?;
        self.gone(&process, limit).await
    }

    async fn gone(&self, process: &Process, limit: Duration) -> Result<(), ClusterError> {
        if !process.reaches(|now| now == Condition::Gone, limit).await {
            return Err(ClusterError::TimedOut {
                what: format!("end of node {} (process {})", self.id(), process.pid()),
                waited: limit,
                last: format!("it still runs; `{} kill {}` ends it by force", command_name(), self.id()),
            });
        }
        // Reap the child, or it stays a zombie.
        if let Some(mut child) = self.child().take() {
            *self.ended.lock().unwrap_or_else(PoisonError::into_inner) = child.wait().ok();
        }
        let _ = fs::remove_file(&self.pid_file);
        Ok(())
    }

    /// Sends a signal, and waits until the process's state satisfies `is_done`. Signals take effect
    /// asynchronously.
    async fn bring_to(&self, signal: Signal, is_done: fn(Condition) -> bool) -> Result<(), ClusterError> {
        let process = self.signal(signal)?;
        if process.reaches(is_done, SYSTEM_LIMIT).await {
            return Ok(());
        }
        Err(ClusterError::TimedOut {
            what: format!("effect of signal {signal:?} on node {}", self.id()),
            waited: SYSTEM_LIMIT,
            last: format!("it is {:?}", process.condition()),
        })
    }

    fn signal(&self, signal: Signal) -> Result<Process, ClusterError> {
        let not_running = ClusterError::NotRunning { id: self.id() };
        let Some(process) = self.process() else {
            return Err(not_running);
        };
        match process.signal(signal) {
            Ok(true) => Ok(process),
            Ok(false) => Err(not_running),
            Err(error) => Err(ClusterError::io("signal the process of", &self.pid_file, error)),
        }
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
