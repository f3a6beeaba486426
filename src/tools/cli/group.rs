//! Signals and stops all processes of a command: its process group, and its other descendants.

use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use tokio::process::Child;

use crate::descendants::Descendants;
use crate::{orphans, signals};

/// Interval for polling whether all processes have ended. The system sends no notification.
const POLL: Duration = Duration::from_millis(20);
/// How long to wait after KILL. An unkillable process, such as one on a dead disk, must not keep
/// the lock.
const KILL_WAIT: Duration = Duration::from_secs(1);

/// The processes of a command.
pub struct Group {
    /// The command's process id, which is also its group's.
    pub id: Pid,
    descendants: Descendants,
    was_asked_to_end: bool,
}

impl Drop for Group {
    fn drop(&mut self) {
        orphans::forget(self.id);
    }
}

impl Group {
    /// Takes charge of a command that has just started with this [mark](crate::descendants::MARK).
    pub fn new(id: Pid, mark: String) -> Self {
        orphans::leave_to_its_parent(id);
        Self { id, descendants: Descendants::new(id, mark), was_asked_to_end: false }
    }

    /// Whether a forwarded signal has asked the command to end.
    pub fn was_asked_to_end(&self) -> bool {
        self.was_asked_to_end
    }

    /// Sends a signal to the process group, which may already be gone.
    pub fn send(&self, signal: Signal) {
        let _ = killpg(self.id, signal);
    }

    /// Sends a signal and then CONT, since a stopped process reacts only to KILL until it is
    /// resumed.
    pub fn forward(&mut self, signal: Signal) {
        if signals::asks_to_end(signal) {
            self.was_asked_to_end = true;
            // Record the descendants now, while their parents still lead to them.
            self.descendants.outside_group();
        }
        self.send(signal);
        self.send(Signal::SIGCONT);
    }

    fn send_to_all(&mut self, signals: &[Signal]) {
        let outside = self.descendants.outside_group();
        for &signal in signals {
            self.send(signal);
            for &process in &outside {
                let _ = kill(process, signal);
            }
        }
    }

    fn is_empty(&mut self) -> bool {
        // Reap first, because zombies count as members of the group.
        orphans::collect();
        killpg(self.id, None) == Err(Errno::ESRCH) && self.descendants.outside_group().is_empty()
    }

    /// Sends TERM to all remaining processes, and KILL after the grace period or at the deadline.
    /// Returns whether the command had exited and left processes running.
    ///
    /// A command that exited by itself may have started a daemon on purpose, so that keeps running.
    pub async fn end(&mut self, child: &mut Child, grace: Duration, deadline: impl Future<Output = ()>) -> bool {
        let status = child.try_wait().ok().flatten();
        if !self.was_asked_to_end && status.is_some_and(|status| status.code().is_some()) {
            self.descendants.spare_daemons();
        }
        if self.is_empty() {
            return false;
        }
        self.send_to_all(&[Signal::SIGTERM, Signal::SIGCONT]);
        let has_ended = tokio::select! {
            biased;
            ended = tokio::time::timeout(grace, self.emptied(child, &[])) => ended.is_ok(),
            () = deadline => false,
        };
        if !has_ended {
            self.send_to_all(&[Signal::SIGKILL]);
            let _ = tokio::time::timeout(KILL_WAIT, self.emptied(child, &[Signal::SIGKILL])).await;
        }
        status.is_some()
    }

    /// Waits until no process is left. `repeated` goes to those that were forked meanwhile.
    async fn emptied(&mut self, child: &mut Child, repeated: &[Signal]) {
        // Ignore errors, which mean that the child was already reaped.
        let _ = child.wait().await;
        while !self.is_empty() {
            if !repeated.is_empty() {
                self.send_to_all(repeated);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
