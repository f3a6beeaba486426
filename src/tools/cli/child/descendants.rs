//! Finds a command's descendant processes that have left the command's process group, as `timeout`
//! and `setsid` do.
//!
//! Only on Linux does the search also find those whose parents have exited before it saw them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use nix::unistd::{Pid, getpid, getsid};
use ringfence_machine::processes::{Process, State, Table};

use super::orphans;

/// The environment variable that shows which command an orphaned process came from. It is needed
/// because several commands may run at once.
pub const MARK: &str = "RINGFENCE_COMMAND_ID";

/// Returns a value for [`MARK`] that no other command has.
pub fn new_mark() -> String {
    static STARTED: AtomicU64 = AtomicU64::new(0);
    format!("{}-{}", std::process::id(), STARTED.fetch_add(1, Ordering::Relaxed))
}

/// The descendants of one command.
pub struct Descendants {
    /// The command's process id, which is also the id of its process group.
    command: Pid,
    mark: String,
    /// The id and start time of each descendant found so far. A descendant stays in this set even
    /// after its parent has exited.
    found: BTreeSet<(i32, u64)>,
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
        if orphans::has_no_descendants() {
            return Vec::new();
        }
        let (mut children, mut pending) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for process in Table::OWN.all().into_iter().filter(|process| process.state != State::Zombie) {
            match self.is_root(&process) {
                true => pending.push(process),
                false => children.entry(process.parent).or_default().push(process),
            }
        }
        let (session, mut outside) = (getsid(None), Vec::new());
        while let Some(process) = pending.pop() {
            let id = Pid::from_raw(process.id);
            if self.spares_daemons && getsid(Some(id)).is_ok_and(|own| Ok(own) != session) {
                continue;
            }
            pending.extend(children.remove(&process.id).into_iter().flatten());
            self.found.insert((process.id, process.started));
            outside.extend((process.group != self.command.as_raw()).then_some(id));
        }
        outside
    }

    /// Whether a process is known to belong to the command, without looking at the process's
    /// parent.
    fn is_root(&self, process: &Process) -> bool {
        process.group == self.command.as_raw()
            || self.found.contains(&(process.id, process.started))
            || (process.parent == getpid().as_raw() && has_mark(process.id, &self.mark))
    }
}

fn has_mark(process: i32, mark: &str) -> bool {
    let wanted = format!("{MARK}={mark}");
    let environment = std::fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
}
