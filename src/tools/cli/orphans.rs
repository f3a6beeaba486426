//! Reaps orphaned processes, which would otherwise stay zombies for as long as this program runs.
//!
//! This program is the subreaper for a `run`'s command, so it inherits the command's orphans. As
//! PID 1 of a container, it inherits all orphans.

use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};

/// The children whose exit status `run` waits for.
fn commands() -> MutexGuard<'static, Vec<Pid>> {
    static COMMANDS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
    COMMANDS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes this program the subreaper of its descendants. Otherwise orphans go to PID 1, which in
/// many containers doesn't reap them, so the command's group would never look empty.
pub fn adopt() {
    // If this fails or isn't supported, the wait for the group is still bounded.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_child_subreaper(true);
}

/// Stops the reaper from taking this child's exit status. Call it before any other task can run.
pub fn leave_to_its_parent(command: Pid) {
    commands().push(command);
}

/// Reverts [`leave_to_its_parent`] once the command has ended, because its process id may be
/// reused.
pub fn forget(command: Pid) {
    commands().retain(|known| *known != command);
}

/// Reaps the orphans that have exited.
pub fn collect() {
    let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    while let Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) = waitid(Id::All, peek) {
        // Leave an exited command for `run` to reap. Until then it hides other zombies from
        // `waitid`, but `run` reaps it at once.
        if commands().contains(&pid) || waitpid(pid, Some(WaitPidFlag::WNOHANG)).is_err() {
            return;
        }
    }
}

/// Reaps orphans whenever a child exits.
pub async fn collect_always() {
    let Ok(mut deaths) = signal(SignalKind::child()) else {
        return;
    };
    loop {
        collect();
        if deaths.recv().await.is_none() {
            return;
        }
    }
}
