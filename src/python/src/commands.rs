//! Ends the commands that a block has started, with their descendants.
//!
//! Nothing here releases the GIL, so no thread of the program goes on while its command is ended.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    os::unix::process::CommandExt as _,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use parking_lot::Mutex;
use pyo3::prelude::*;
use ringfence_bindings as bindings;
use ringfence_machine::descendants::{self, Descendants, Identity, Snapshot};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use crate::convert::Handle;

/// The most searches of one freeze. A process that we may not signal could keep forking for ever.
const SEARCHES_MAX: usize = 20;
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The commands of one block.
#[pyclass(frozen, module = "ringfence._native")]
pub struct Commands {
    lock: bindings::Handle,
    processes: Mutex<Processes>,
}

#[pymethods]
impl Commands {
    #[new]
    fn new(lock: &Handle) -> Self {
        Self { lock: lock.0.clone(), processes: Mutex::default() }
    }

    /// Records a child of this process, and forgets those that have exited.
    fn add(&self, pid: i32) {
        let children = &mut self.processes.lock().children;
        children.retain(|child| child.pid != pid && child.is_running());
        children.push(Child { pid, identity: descendants::identify(pid) });
    }

    /// Suspends the processes until `kill`.
    fn freeze(&self) {
        self.processes.lock().freeze();
    }

    fn kill(&self) {
        let mut processes = self.processes.lock();
        send(&processes.freeze(), Signal::SIGKILL);
        *processes = Processes::default();
    }
}

/// Sends TERM, and KILL after `grace` seconds, or before a lease could run out. With
/// `gives_up_locks`, the blocks then lose their locks, before they can notice their commands' end.
#[pyfunction]
pub fn terminate_commands(commands: Vec<Bound<'_, Commands>>, grace: f64, gives_up_locks: bool) {
    let began = Instant::now();
    let mut waiting = Vec::new();
    for one in commands.iter().map(Bound::get) {
        let found = one.processes.lock().freeze();
        send(&found, Signal::SIGTERM);
        send(&found, Signal::SIGCONT);
        waiting.push((one, bindings::remaining(&one.lock).min(Duration::from_secs_f64(grace))));
    }
    loop {
        waiting.retain(|(one, allowed)| {
            let may_go_on = began.elapsed() + POLL_PAUSE < *allowed && !one.processes.lock().search().is_empty();
            if !may_go_on {
                one.kill();
            }
            may_go_on
        });
        if waiting.is_empty() {
            break;
        }
        thread::sleep(POLL_PAUSE);
    }
    if gives_up_locks {
        commands.iter().for_each(|one| bindings::terminate(&one.get().lock));
    }
}

/// Starts a command as C's `system` does, and returns the shell's id. The caller must reap it.
#[pyfunction]
pub fn start_shell(command: OsString) -> PyResult<u32> {
    Ok(Command::new("/bin/sh").arg0("sh").arg("-c").arg(command).spawn()?.id())
}

struct Child {
    pid: i32,
    /// `None` if the table of processes can't be read, or describes another PID namespace.
    identity: Option<Identity>,
}

impl Child {
    /// Asks the kernel, whose answer holds in any namespace. Doesn't reap the child.
    fn is_running(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        rustix::process::Pid::from_raw(self.pid)
            .is_some_and(|pid| matches!(waitid(WaitId::Pid(pid), options), Ok(None)))
    }
}

#[derive(Default)]
struct Processes {
    children: Vec<Child>,
    /// Remembers the processes that a search has found, even after their parents have exited.
    descendants: Option<Descendants>,
}

impl Processes {
    fn search(&mut self) -> Vec<Pid> {
        self.children.retain(Child::is_running);
        if self.children.is_empty() && self.descendants.is_none() {
            return Vec::new();
        }
        // These commands have no mark, and no process adopts their orphans for us.
        let descendants = self.descendants.get_or_insert_with(|| Descendants::new(""));
        let mut found = Vec::new();
        for child in &self.children {
            match child.identity {
                Some(identity) => descendants.add(identity),
                None => found.push(Pid::from_raw(child.pid)),
            }
        }
        found.extend(descendants.outside_group(&Snapshot::without_marks()));
        found
    }

    /// Suspends all processes, so that none starts another or loses its parent, and returns them.
    fn freeze(&mut self) -> BTreeSet<Pid> {
        let mut frozen = BTreeSet::new();
        for _ in 0..SEARCHES_MAX {
            let new: BTreeSet<_> = self.search().into_iter().filter(|pid| frozen.insert(*pid)).collect();
            if new.is_empty() {
                break;
            }
            send(&new, Signal::SIGSTOP);
        }
        frozen
    }
}

fn send(processes: &BTreeSet<Pid>, signal: Signal) {
    for pid in processes {
        // This fails if the process has ended, or belongs to another user.
        let _ = kill(*pid, signal);
    }
}
