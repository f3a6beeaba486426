//! Identifies a process even after its id is reused.
//!
//! The system reuses process ids, so this module identifies a process by three values: its id, its
//! start time, and the id of the machine's boot. It checks them before each signal, so a stale
//! pid file can't cause a signal to the wrong process.

use std::{fmt, fs, io, path::Path, str::FromStr, time::Duration};

use ringfence_machine::processes::{State, Table};
use rustix::process::{Pid, Signal, kill_process};

use crate::error::ClusterError;

/// The time between two polls of a process.
const POLL: Duration = Duration::from_millis(5);

/// The identity of a process. The process may have exited already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pid: i32,
    started: u64,
    boot: String,
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The process is running or runnable.
    Running,
    /// The process is stopped by a signal, until it is resumed.
    Paused,
    /// The process is gone, or is a zombie.
    Gone,
}

impl Process {
    /// The process that has this id now; `None` if there is none.
    pub fn of(pid: u32) -> Option<Self> {
        let pid = i32::try_from(pid).ok()?;
        let started = Table::OWN.find(pid)?.started;
        Some(Self { pid, started, boot: boot() })
    }

    /// The process id.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Asks the system for the process's state.
    pub fn condition(&self) -> Condition {
        let same = Table::OWN.find(self.pid).filter(|found| found.started == self.started && boot() == self.boot);
        match same.map(|found| found.state) {
            Some(State::Running) => Condition::Running,
            Some(State::Stopped) => Condition::Paused,
            Some(State::Zombie) | None => Condition::Gone,
        }
    }

    /// Sends a signal. Returns whether the process still existed.
    ///
    /// # Errors
    /// If the system refuses, for example because another user owns the process.
    pub fn signal(&self, signal: Signal) -> io::Result<bool> {
        let Some(pid) = Pid::from_raw(self.pid) else {
            return Ok(false);
        };
        // A pidfd always refers to the same process, even if the pid is reused after the check.
        // Old kernels and some sandboxes have none.
        #[cfg(target_os = "linux")]
        if let Ok(handle) = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()) {
            return self.unless_gone(|| rustix::process::pidfd_send_signal(&handle, signal));
        }
        self.unless_gone(|| kill_process(pid, signal))
    }

    fn unless_gone(&self, send: impl FnOnce() -> rustix::io::Result<()>) -> io::Result<bool> {
        if self.condition() == Condition::Gone {
            return Ok(false);
        }
        match send() {
            Ok(()) => Ok(true),
            Err(rustix::io::Errno::SRCH) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Waits until the process's state satisfies `is_wanted`. Returns false if that takes longer
    /// than `limit`. Cancel safe.
    pub async fn reaches(&self, is_wanted: impl Fn(Condition) -> bool, limit: Duration) -> bool {
        let reached = async {
            while !is_wanted(self.condition()) {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(limit, reached).await.is_ok()
    }

    /// Writes a pid file.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn save(&self, file: &Path) -> Result<(), ClusterError> {
        fs::write(file, format!("{self}\n")).map_err(|error| ClusterError::io("write", file, error))
    }

    /// Reads a pid file. Returns `None` if it is missing or has another format.
    pub fn load(file: &Path) -> Option<Self> {
        fs::read_to_string(file).ok()?.parse().ok()
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.pid, self.started, self.boot)
    }
}

impl FromStr for Process {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut words = text.split_whitespace();
        let mut next = || words.next().ok_or(());
        let pid = next()?.parse().map_err(|_| ())?;
        let started = next()?.parse().map_err(|_| ())?;
        Ok(Self { pid, started, boot: next()?.to_owned() })
    }
}

/// The id of the machine's current boot, or "unknown" if the kernel has none. macOS needs none,
/// because its start times are dates.
fn boot() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    match id.trim() {
        "" => "unknown".to_owned(),
        id => id.to_owned(),
    }
}
