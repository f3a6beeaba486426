//! Reaps orphaned processes, which would otherwise stay zombies for as long as this program runs.
//!
//! This program is the subreaper for the child command that it runs, so it inherits that command's
//! orphans. If this program is PID 1 of a container, it inherits all orphans in the container.

#[cfg(target_os = "linux")]
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use ringfence_machine::processes::Table;
use tokio::signal::unix::{SignalKind, signal};

/// The child processes whose exit status the `run` module waits for.
static COMMANDS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// Makes this program the subreaper of its descendants. Otherwise orphans go to PID 1, which in
/// many containers doesn't reap them, so zombies would stay in the command's process group forever.
pub fn adopt() {
    // If this fails or isn't supported, the wait for the process group to empty still ends after a
    // timeout.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_child_subreaper(true);
}

/// Keeps the orphan reaper from consuming this child's exit status. Call this right after spawning
/// the child, before any other task can run.
pub fn leave_to_its_parent(command: Pid) {
    COMMANDS.lock().push(command);
}

/// Reverts [`leave_to_its_parent`] once the command has ended, because its process id may be
/// reused.
pub fn forget(command: Pid) {
    COMMANDS.lock().retain(|known| *known != command);
}

/// Whether this program surely has no descendants but the guard. A subreaper with any descendant
/// has a child. Call this on the main thread, which starts the commands and adopts their orphans.
#[cfg(target_os = "linux")]
pub fn has_no_descendants() -> bool {
    let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::All, peek | WaitPidFlag::__WNOTHREAD) == Err(nix::errno::Errno::ECHILD)
}

/// Returns the earliest start time of an orphan that counts as the only command's. `is_first` says
/// that this program had no descendants before the command.
pub fn earliest_start(command: Pid, is_first: bool) -> Option<u64> {
    // Elsewhere this program adopts no orphans.
    let command = cfg!(target_os = "linux").then(|| Table::OWN.find(command.as_raw()))??;
    // The clock is coarse, so an earlier process may have the command's own start time.
    Some(command.started + u64::from(!is_first))
}

/// Returns false, because on other systems a descendant may be another process's child.
#[cfg(not(target_os = "linux"))]
pub fn has_no_descendants() -> bool {
    false
}

/// Does nothing, because other systems give all orphans to their first process.
#[cfg(not(target_os = "linux"))]
pub fn collect() {}

/// Reaps the orphans that have exited.
#[cfg(target_os = "linux")]
pub fn collect() {
    use rustix::process::{self, WaitOptions, waitpid};
    while let Some(id) = ringfence_machine::processes::exited_child() {
        // Leave an exited command for `run` to reap. Until then, `waitid` keeps returning that
        // command instead of other zombies, but `run` reaps the command without delay.
        if COMMANDS.lock().contains(&Pid::from_raw(id))
            || waitpid(process::Pid::from_raw(id), WaitOptions::NOHANG).is_err()
        {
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
