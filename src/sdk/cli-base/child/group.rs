//! Sends signals to all of a command's processes, and stops them. That covers the command's process
//! group and its other descendants.

use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use ringfence_machine::descendants::{Descendants, Snapshot};
use ringfence_machine::processes::{self, State, Table};
use tokio::process::Child;

use super::guard::{self, Watch};
use super::orphans;
use crate::signals;

/// Interval for polling whether all processes have ended. Polling is needed because the system
/// sends no notification.
const POLL: Duration = Duration::from_millis(20);
/// How long to wait after KILL. An unkillable process, such as one that is stuck on a dead disk,
/// must not keep the lock from being released.
const KILL_WAIT: Duration = Duration::from_secs(1);

/// The processes of a command.
pub struct Group {
    /// The command's process id, which is also the id of its process group.
    pub id: Pid,
    pub watch: Watch,
    descendants: Descendants,
    was_asked_to_end: bool,
    is_suspended: bool,
    /// All processes are known to have ended, which saves another search.
    has_ended: bool,
}

impl Drop for Group {
    fn drop(&mut self) {
        orphans::forget(self.id);
    }
}

impl Group {
    /// Starts tracking a command that was just spawned with the watch's mark in its environment.
    pub fn new(id: Pid, orphans_since: Option<u64>, watch: Watch) -> Self {
        watch.set_group(id, orphans_since);
        orphans::leave_to_its_parent(id);
        let mut descendants = Descendants::new(&watch.mark());
        descendants.group = Some(id);
        descendants.orphans_since = orphans_since;
        Self { id, watch, descendants, was_asked_to_end: false, is_suspended: false, has_ended: false }
    }

    /// Whether a forwarded signal has asked the command to end.
    pub fn was_asked_to_end(&self) -> bool {
        self.was_asked_to_end
    }

    /// Sends a signal to the process group, which may already be gone.
    pub fn send(&self, signal: Signal) {
        let _ = killpg(self.id, signal);
    }

    /// Suspends the process group, as Ctrl-Z does. If the lease ends meanwhile, the guard stops the
    /// processes that go on.
    pub fn suspend(&mut self) {
        self.is_suspended = true;
        self.send(Signal::SIGTSTP);
    }

    pub fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    /// Resumes the process group, unless its lease is over.
    pub fn resume(&mut self) {
        if !self.watch.is_lease_over() {
            self.is_suspended = false;
            self.send(Signal::SIGCONT);
        }
    }

    /// Sends a signal and then CONT, since a suspended process reacts only to KILL until it is
    /// resumed.
    pub fn forward(&mut self, signal: Signal) {
        if signals::asks_to_end(signal) {
            self.was_asked_to_end = true;
            // Record the descendants now. Once their parents have exited, they can't be found
            // through their parent ids.
            self.outside();
        }
        self.send(signal);
        self.resume();
    }

    /// Returns the running descendants that have left the process group.
    fn outside(&mut self) -> Vec<Pid> {
        if orphans::has_no_descendants() {
            return Vec::new();
        }
        self.descendants.outside_group(&Snapshot::below(Pid::this(), guard::id))
    }

    fn send_to_all(&mut self, signals: &[Signal]) {
        let outside = self.outside();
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
        killpg(self.id, None) == Err(Errno::ESRCH) && self.outside().is_empty()
    }

    /// Whether the command has exited by itself, and has left processes that may finish their work.
    ///
    /// Such a command may have started a daemon on purpose, so daemons are spared from now on.
    pub fn has_last_processes(&mut self, child: &mut Child) -> bool {
        let has_exited = child.try_wait().ok().flatten().is_some_and(|status| status.code().is_some());
        if self.was_asked_to_end || !has_exited {
            return false;
        }
        self.descendants.spare_daemons();
        self.has_ended = self.is_empty();
        !self.has_ended
    }

    /// Waits for the last processes, and returns the ids and names of those that outlast `grace`.
    /// Cancel safe.
    pub async fn outlasting(&mut self, child: &mut Child, grace: Duration) -> Vec<(i32, String)> {
        self.has_ended = tokio::time::timeout(grace, self.emptied(child, &[])).await.is_ok();
        if self.has_ended {
            return Vec::new();
        }
        let outside = self.outside();
        let members = Table::OWN.below(Pid::this().as_raw()).into_iter();
        let members = members.filter(|process| process.group == self.id.as_raw() && process.state != State::Zombie);
        let ids = members.map(|process| process.id).chain(outside.into_iter().map(Pid::as_raw));
        ids.filter_map(|id| Some((id, processes::name(id)?))).collect()
    }

    /// Sends TERM to all remaining processes, and KILL after the grace period or at the lease's
    /// end.
    pub async fn end(&mut self, child: &mut Child, grace: Duration) {
        if !self.has_ended && !self.is_empty() && !self.terminate(child, grace).await {
            self.send_to_all(&[Signal::SIGKILL]);
            let _ = tokio::time::timeout(KILL_WAIT, self.emptied(child, &[Signal::SIGKILL])).await;
        }
        self.watch.end();
    }

    /// Sends TERM, and returns whether all processes have ended in time.
    async fn terminate(&mut self, child: &mut Child, grace: Duration) -> bool {
        // The next owner may have begun long ago, so a suspended command must not wake.
        if (self.is_suspended && self.watch.is_lease_over()) || self.watch.is_overdue() {
            return false;
        }
        self.watch.begin_grace(grace);
        let deadline = self.watch.overdue();
        self.send_to_all(&[Signal::SIGTERM, Signal::SIGCONT]);
        tokio::select! {
            biased;
            ended = tokio::time::timeout(grace, self.emptied(child, &[])) => ended.is_ok(),
            () = deadline => false,
        }
    }

    /// Waits until no process is left. Sends the `repeated` signals at each poll, to reach
    /// processes that were forked in the meantime.
    async fn emptied(&mut self, child: &mut Child, repeated: &[Signal]) {
        // Ignore errors: an error only means that the child was already reaped.
        let _ = child.wait().await;
        while !self.is_empty() {
            if !repeated.is_empty() {
                self.send_to_all(repeated);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
