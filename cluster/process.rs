//! Identifies a process even after its id is reused.
//!
//! The system reuses process ids, so this module identifies a process by three values: its id, its
//! start time since boot, and the id of that boot. To send a signal, this module opens a pidfd and
//! then checks the process's identity, so a stale pid file can't cause a signal to the wrong
//! process. The module needs Linux (`/proc`, `pidfd_open`).

use std::{fmt, fs, io, path::Path, str::FromStr, time::Duration};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::error::ClusterError;

/// The time between two polls of a process.
const POLL: Duration = Duration::from_millis(5);

/// The identity of a process. The process may have exited already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pid: i32,
    /// Clock ticks from boot to the start of the process.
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
        let (_, started) = stat(pid)?;
        Some(Self { pid, started, boot: boot() })
    }

    /// The process id.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Reads the process's state from `/proc`.
    pub fn condition(&self) -> Condition {
        match stat(self.pid) {
            Some((_, started)) if started != self.started || boot() != self.boot => Condition::Gone,
            Some(('Z' | 'X', _)) | None => Condition::Gone,
            Some(('T' | 't', _)) => Condition::Paused,
            Some(_) => Condition::Running,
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
        let handle = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(handle) => handle,
            Err(rustix::io::Errno::SRCH) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        // A pidfd always refers to the same process. Once the check below confirms that this is the
        // right process, the signal can't reach another one, even if the pid is reused.
        if self.condition() == Condition::Gone {
            return Ok(false);
        }
        match pidfd_send_signal(&handle, signal) {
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

/// Reads a process's state letter and start time from `/proc`.
fn stat(pid: i32) -> Option<(char, u64)> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the program's name in parentheses. The name itself may contain spaces and
    // parentheses, so split at the last `)`.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let state = fields.next()?.chars().next()?;
    let started = fields.nth(18)?.parse().ok()?;
    Some((state, started))
}

/// The id of the machine's current boot, or "unknown" if the kernel has none.
fn boot() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    match id.trim() {
        "" => "unknown".to_owned(),
        id => id.to_owned(),
    }
}
