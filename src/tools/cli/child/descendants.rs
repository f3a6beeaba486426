//! Finds a command's descendant processes that have left the command's process group, as `timeout`
//! and `setsid` do.
//!
//! Only on Linux does the search also find those whose parents have exited before it saw them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::unistd::{Pid, getsid};
use ringfence_machine::processes::{Process, State, Table};

/// The environment variable that shows which command an orphaned process came from. It is needed
/// because several commands may run at once.
pub const MARK: &str = "RINGFENCE_COMMAND_ID";

/// Returns a value for [`MARK`] that no other command has. The time tells it from the mark on a
/// daemon that an earlier program with this process id has left.
pub fn new_mark(now: Duration) -> String {
    static STARTED: AtomicU64 = AtomicU64::new(0);
    format!("{}-{}-{}", std::process::id(), now.as_micros(), STARTED.fetch_add(1, Ordering::Relaxed))
}

/// The running processes at one moment. One snapshot serves the searches for many commands.
pub struct Snapshot {
    /// Each process has its mark if it may be an orphan.
    processes: Vec<(Process, Option<Vec<u8>>)>,
    /// The positions in `processes`, by the parent's id.
    children: BTreeMap<i32, Vec<usize>>,
}

impl Snapshot {
    /// Reads the system's table. `is_adopter` says whether a process may have adopted orphans.
    pub fn take(is_adopter: impl Fn(Pid) -> bool) -> Self {
        let mut snapshot = Self { processes: Vec::new(), children: BTreeMap::new() };
        for process in Table::OWN.all().into_iter().filter(|process| process.state != State::Zombie) {
            let mark = is_adopter(Pid::from_raw(process.parent)).then(|| read_mark(process.id)).flatten();
            snapshot.children.entry(process.parent).or_default().push(snapshot.processes.len());
            snapshot.processes.push((process, mark));
        }
        snapshot
    }
}

/// The descendants of one command.
pub struct Descendants {
    /// The command's process group, once it is known.
    pub group: Option<Pid>,
    mark: String,
    /// The id and start time of each descendant found so far. A descendant stays in this set even
    /// after its parent has exited.
    found: BTreeSet<(i32, u64)>,
    spares_daemons: bool,
}

impl Descendants {
    pub fn new(mark: &str) -> Self {
        Self { group: None, mark: mark.to_owned(), found: BTreeSet::new(), spares_daemons: false }
    }

    /// From now on, ignores daemons (processes that have started their own Unix session) and their
    /// children.
    pub fn spare_daemons(&mut self) {
        self.spares_daemons = true;
    }

    /// Returns the running descendants that aren't in the command's group.
    pub fn outside_group(&mut self, snapshot: &Snapshot) -> Vec<Pid> {
        let roots = snapshot.processes.iter().enumerate().filter(|(_, (it, mark))| self.is_root(it, mark.as_deref()));
        let mut pending: Vec<_> = roots.map(|(position, _)| position).collect();
        let mut seen: BTreeSet<_> = pending.iter().copied().collect();
        let (session, mut outside) = (getsid(None), Vec::new());
        while let Some(position) = pending.pop() {
            let (process, _) = &snapshot.processes[position];
            let id = Pid::from_raw(process.id);
            if self.spares_daemons && getsid(Some(id)).is_ok_and(|own| Ok(own) != session) {
                continue;
            }
            let children = snapshot.children.get(&process.id).into_iter().flatten();
            pending.extend(children.filter(|child| seen.insert(**child)));
            self.found.insert((process.id, process.started));
            outside.extend((!self.is_in_group(process)).then_some(id));
        }
        outside
    }

    /// Whether a process is known to belong to the command, without looking at the process's
    /// parent.
    fn is_root(&self, process: &Process, mark: Option<&[u8]>) -> bool {
        self.is_in_group(process)
            || self.found.contains(&(process.id, process.started))
            || mark == Some(self.mark.as_bytes())
    }

    fn is_in_group(&self, process: &Process) -> bool {
        self.group == Some(Pid::from_raw(process.group))
    }
}

fn read_mark(process: i32) -> Option<Vec<u8>> {
    let environment = std::fs::read(format!("/proc/{process}/environ")).ok()?;
    let mut variables = environment.split(|byte| *byte == 0);
    variables.find_map(|variable| variable.strip_prefix(MARK.as_bytes())?.strip_prefix(b"=")).map(<[u8]>::to_vec)
}
