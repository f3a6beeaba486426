//! Finds a command's descendant processes that have left the command's process group, as `timeout`
//! and `setsid` do.
//!
//! The search needs Linux's `/proc`, and finds nothing on other systems.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use nix::errno::Errno;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, getpid, getsid};

/// The environment variable that shows which command an orphaned process came from. It is needed
/// because several commands may run at once.
pub const MARK: &str = "RINGFENCE_COMMAND_ID";

/// Returns a value for [`MARK`] that no other command has.
pub fn new_mark() -> String {
    static STARTED: AtomicU64 = AtomicU64::new(0);
    format!("{}-{}", std::process::id(), STARTED.fetch_add(1, Ordering::Relaxed))
}

struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
    session: Pid,
    /// Distinguishes this process from a later process that reuses the id.
    start_time: u64,
}

/// The descendants of one command.
pub struct Descendants {
    /// The command's process id, which is also the id of its process group.
    command: Pid,
    mark: String,
    /// The id and start time of each descendant found so far. A descendant stays in this set even
    /// after its parent has exited.
    found: BTreeSet<(Pid, u64)>,
    spares_daemons: bool,
}

impl Descendants {
    pub fn new(command: Pid, mark: String) -> Self {
        Self { command, mark, found: BTreeSet::new(), spares_daemons: false }
    }

    /// From now on, ignores daemons (processes that have started their own Unix session) and their
    /// children.
    pub fn spare_daemons(&mut self) {
        self.spares_daemons = true;
    }

    /// Returns the running descendants that aren't in the command's group.
    pub fn outside_group(&mut self) -> Vec<Pid> {
        // This program adopts orphans, so any living descendant means that it has at least one
        // child. If it has no children, skip the search.
        let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        if waitid(Id::All, peek) == Err(Errno::ECHILD) {
            return Vec::new();
        }
        let (mut children, mut pending) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for process in running() {
            match self.is_root(&process) {
                true => pending.push(process),
                false => children.entry(process.parent).or_default().push(process),
            }
        }
        let (session, mut outside) = (getsid(None), Vec::new());
        while let Some(process) = pending.pop() {
            if self.spares_daemons && Ok(process.session) != session {
                continue;
            }
            pending.extend(children.remove(&process.id).into_iter().flatten());
            self.found.insert((process.id, process.start_time));
            outside.extend((process.group != self.command).then_some(process.id));
        }
        outside
    }

    /// Whether a process is known to belong to the command, without looking at the process's
    /// parent.
    fn is_root(&self, process: &Process) -> bool {
        process.group == self.command
            || self.found.contains(&(process.id, process.start_time))
            || (process.parent == getpid() && has_mark(process.id, &self.mark))
    }
}

fn has_mark(process: Pid, mark: &str) -> bool {
    let wanted = format!("{MARK}={mark}");
    let environment = std::fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
}

#[cfg(target_os = "linux")]
fn running() -> Vec<Process> {
    // If this PID namespace doesn't have its own `/proc`, the ids in `/proc` refer to other
    // processes, so don't use them.
    if !procfs::process::Process::myself().is_ok_and(|own| own.pid == getpid().as_raw()) {
        return Vec::new();
    }
    let all = procfs::process::all_processes().into_iter().flatten();
    let alive = all.filter_map(|process| process.ok()?.stat().ok()).filter(|stat| stat.state != 'Z');
    let process = |stat: procfs::process::Stat| Process {
        id: Pid::from_raw(stat.pid),
        parent: Pid::from_raw(stat.ppid),
        group: Pid::from_raw(stat.pgrp),
        session: Pid::from_raw(stat.session),
        start_time: stat.starttime,
    };
    alive.map(process).collect()
}

#[cfg(not(target_os = "linux"))]
fn running() -> Vec<Process> {
    Vec::new()
}
