//! Dead processes that nobody else collects, and that would stay zombies for as long as this
//! program runs.
//!
//! Orphans of a `run`'s command fall to this program, since it asks for them; as the first process
//! of a container it gets everybody's.

use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};

/// The children whose exit status `run` waits for.
fn commands() -> MutexGuard<'static, Vec<Pid>> {
    static COMMANDS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
    COMMANDS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Asks that processes whose parents have died fall to this program. Otherwise they fall to the
/// first process of the system, and in many containers that collects nobody: then the command's
/// group would never look empty.
pub fn adopt() {
    // Where that can't be had, the wait for the group is bounded all the same.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_child_subreaper(true);
}

/// From now on this child's exit status is left to who waits for it. To be called before anything
/// else can run.
pub fn leave_to_its_parent(command: Pid) {
    commands().push(command);
}

/// Reverts [`leave_to_its_parent`], because the system reuses process ids.
pub fn forget(command: Pid) {
    commands().retain(|known| *known != command);
}

/// Collects those that are dead now.
pub fn collect() {
    let look = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    while let Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) = waitid(Id::All, look) {
        // The command hides those that died after it only until its own status is taken, which is
        // at once.
        if commands().contains(&pid) || waitpid(pid, Some(WaitPidFlag::WNOHANG)).is_err() {
            return;
        }
    }
}

/// Collects them whenever one dies.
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
