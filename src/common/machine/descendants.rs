//! Finds a command's descendant processes that have left the command's process group, as `timeout`
//! and `setsid` do.
//!
//! Only on Linux does the search also find those whose parents have exited before it saw them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::unistd::{Pid, getsid};

use crate::processes::{self, Process, State, Table};

/// The environment variable that shows which command an orphaned process came from. It is needed
/// because several commands may run at once.
pub const MARK: &str = "RINGFENCE_COMMAND_ID";

/// Returns a value for [`MARK`] that no other command has. The time tells it from the mark on a
/// daemon that an earlier program with this process id has left.
pub fn new_mark(now: Duration) -> String {
    static STARTED: AtomicU64 = AtomicU64::new(0);
    format!("{}-{}-{}", std::process::id(), now.as_micros(), STARTED.fetch_add(1, Ordering::Relaxed))
}

/// A process's id and start time, which no later process shares.
pub type Identity = (i32, u64);

/// Returns the identity of the process that has this id now. Returns `None` if there is none, or if
/// the table describes another PID namespace.
pub fn identify(id: i32) -> Option<Identity> {
    Table::OWN.is_ours().then(|| Table::OWN.find(id)).flatten().map(|process| (id, process.started))
}

/// Running processes at one moment. One snapshot serves the searches for many commands.
#[derive(Default)]
pub struct Snapshot {
    entries: Vec<Entry>,
    /// The positions in `entries`, by the parent's id.
    children: BTreeMap<i32, Vec<usize>>,
}

struct Entry {
    process: Process,
    /// Whether the holder has started the process, or has adopted it.
    is_holders_child: bool,
    /// Only a process that may be an orphan has its mark.
    mark: Option<Vec<u8>>,
}

impl Snapshot {
    /// Reads the descendants of a living holder, except its guard. `guard` is asked afterwards,
    /// because a guard may be replaced at any time.
    pub fn below(holder: Pid, guard: impl FnOnce() -> Option<Pid>) -> Self {
        let mut processes = Table::OWN.below(holder.as_raw());
        let guard = guard();
        processes.retain(|process| Some(Pid::from_raw(process.id)) != guard);
        Self::of(processes, holder, true)
    }

    /// Reads all processes, after the holder's death has passed its children to `heir`.
    pub fn whole(heir: Pid) -> Self {
        Self::of(Table::OWN.all(), heir, false)
    }

    /// Reads all processes, for commands that have no mark.
    pub fn without_marks() -> Self {
        // No process has this parent.
        Self::whole(Pid::from_raw(-1))
    }

    fn of(processes: Vec<Process>, adopter: Pid, is_holder: bool) -> Self {
        let mut snapshot = Self::default();
        for process in processes.into_iter().filter(|process| process.state != State::Zombie) {
            let is_adopted = process.parent == adopter.as_raw();
            let mark = is_adopted.then(|| read_mark(process.id)).flatten();
            snapshot.children.entry(process.parent).or_default().push(snapshot.entries.len());
            snapshot.entries.push(Entry { process, is_holders_child: is_holder && is_adopted, mark });
        }
        snapshot
    }
}

/// The descendants of one command.
pub struct Descendants {
    /// The command's process group, once it is known.
    pub group: Option<Pid>,
    /// Set if the holder runs only this command. Each of the holder's children that has started
    /// since this time then belongs to the command, even without a mark.
    pub orphans_since: Option<u64>,
    mark: String,
    /// The descendants found so far. Each stays in this set even after its parent has exited.
    found: BTreeSet<Identity>,
    spares_daemons: bool,
}

impl Descendants {
    pub fn new(mark: &str) -> Self {
        Self { group: None, orphans_since: None, mark: mark.to_owned(), found: BTreeSet::new(), spares_daemons: false }
    }

    /// Replaces the descendants found so far.
    pub fn set_found(&mut self, found: &[Identity]) {
        self.found = found.iter().copied().collect();
    }

    /// Counts this process and its descendants as the command's.
    pub fn add(&mut self, process: Identity) {
        self.found.insert(process);
    }

    /// From now on, ignores daemons (processes that have started their own Unix session) and their
    /// children.
    pub fn spare_daemons(&mut self) {
        self.spares_daemons = true;
    }

    /// Returns the running descendants that aren't in the command's group.
    pub fn outside_group(&mut self, snapshot: &Snapshot) -> Vec<Pid> {
        let roots = snapshot.entries.iter().enumerate().filter(|(_, entry)| self.is_root(entry));
        let mut pending: Vec<_> = roots.map(|(position, _)| position).collect();
        let mut seen: BTreeSet<_> = pending.iter().copied().collect();
        let (session, mut outside) = (getsid(None), Vec::new());
        while let Some(position) = pending.pop() {
            let process = &snapshot.entries[position].process;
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
    fn is_root(&self, Entry { process, is_holders_child, mark }: &Entry) -> bool {
        self.is_in_group(process)
            || self.found.contains(&(process.id, process.started))
            || mark.as_deref() == Some(self.mark.as_bytes())
            || (*is_holders_child && self.orphans_since.is_some_and(|since| process.started >= since))
    }

    fn is_in_group(&self, process: &Process) -> bool {
        self.group == Some(Pid::from_raw(process.group))
    }
}

fn read_mark(process: i32) -> Option<Vec<u8>> {
    let environment = processes::environment(process)?;
    let mut variables = environment.split(|byte| *byte == 0);
    variables.find_map(|variable| variable.strip_prefix(MARK.as_bytes())?.strip_prefix(b"=")).map(<[u8]>::to_vec)
}
