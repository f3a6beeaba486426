//! Records the fatal error that stops a node. The error is set once and never cleared.

use std::{io, sync::OnceLock};

use rustix::io::Errno;
use tokio::sync::Notify;

/// The modules of openraft that log an error for each call or task that finds Raft's core stopped.
pub const ECHOING_TARGETS: [&str; 4] = [
    "openraft::raft::raft_inner",
    "openraft::raft::stream_append",
    "openraft::core::heartbeat::worker",
    "openraft::core::sm::handle",
];

/// Marks the one error of those modules that doesn't follow from a stop.
pub const NO_ECHO: &str = "while RaftCore is running";

/// A node's fatal error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    pub message: String,
    pub stop: Stop,
}

/// The kind of a node's fatal error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Failed,
    /// The disk is full. It still holds all acknowledged data, and the node can restart once space
    /// is free.
    Full,
    /// The node has started on damaged files, and can't repair itself.
    Refused,
    /// The node runs on a disk that was replaced. Its next start repairs that disk.
    Replaced,
}

/// Holds the node's first fatal error, and wakes the tasks that are waiting for the node to fail.
#[derive(Debug, Default)]
pub struct Failure {
    ending: OnceLock<Ending>,
    notify: Notify,
}

impl Failure {
    /// Records a fatal error. Only the first one is kept.
    pub fn set(&self, message: String) {
        self.end(Ending { message, stop: Stop::Failed });
    }

    /// Records an I/O error like [`Failure::set`]. `what` describes the operation that failed.
    pub fn set_by_disk(&self, what: &str, error: &io::Error) {
        let stop = if is_full(error) { Stop::Full } else { Stop::Failed };
        self.end(Ending { message: format!("{what}: {error}"), stop });
    }

    pub fn end(&self, ending: Ending) {
        if self.ending.set(ending).is_ok() {
            if let Some(Ending { message, .. }) = self.ending.get() {
                tracing::error!(%message, "the node must stop");
            }
            self.notify.notify_waiters();
        }
    }

    /// Returns the error's message, if the node has failed.
    pub fn message(&self) -> Option<String> {
        self.ending.get().map(|ending| ending.message.clone())
    }

    /// Waits until the node fails. Cancel safe.
    pub async fn wait(&self) -> Ending {
        loop {
            let notified = self.notify.notified();
            if let Some(ending) = self.ending.get() {
                return ending.clone();
            }
            notified.await;
        }
    }
}

/// Like [`is_full`], for an error of which only the message is left.
pub fn says_full(message: &str) -> bool {
    [Errno::NOSPC, Errno::DQUOT].into_iter().any(|code| message.contains(&io::Error::from(code).to_string()))
}

/// Whether the error comes from a failing disk, or from the pages that such a disk left cached.
pub fn is_disks_fault(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        // The last three mean a bad checksum, or a volume whose server or driver has gone.
        Some(Errno::IO | Errno::BADMSG | Errno::STALE | Errno::NOTCONN) => true,
        // ext4 and XFS report damage to their own structures so.
        #[cfg(target_os = "linux")]
        Some(Errno::UCLEAN) => true,
        _ => error.kind() == io::ErrorKind::ResourceBusy,
    }
}

/// Whether the error means a full disk or an exceeded quota.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether the error means that a file doesn't exist.
pub fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
