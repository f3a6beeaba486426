//! Reads the system's table of processes.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::{self, Command},
};

/// The most walks in one search for descendants. Processes that keep forking would allow any
/// number.
const WALKS_MAX: usize = 10;

/// A row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pub id: i32,
    pub parent: i32,
    pub group: i32,
    /// The start time, in units that depend on the [`Table`]. It tells this process from a later
    /// one with the same id.
    pub started: u64,
    pub state: State,
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The process runs, or waits for something.
    Running,
    /// A signal or a debugger has stopped the process.
    Stopped,
    /// The process has exited, and its parent hasn't reaped it yet.
    Zombie,
}

/// A way to read the table.
#[derive(Clone, Copy, Debug)]
pub enum Table {
    /// Linux's `/proc`.
    Proc,
    /// The program `ps`, which takes some milliseconds for each call.
    Ps,
}

impl Table {
    /// The best way on this system.
    pub const OWN: Self = if cfg!(target_os = "linux") { Self::Proc } else { Self::Ps };

    /// Returns the process that has this id now.
    pub fn find(self, id: i32) -> Option<Process> {
        match self {
            Self::Proc => parse_stat(id, &String::from_utf8_lossy(&fs::read(format!("/proc/{id}/stat")).ok()?)),
            Self::Ps => ps(&["-p", &id.to_string()]).pop(),
        }
    }

    /// Returns all processes, or none if the table can't be read.
    pub fn all(self) -> Vec<Process> {
        match self {
            Self::Proc if is_proc_ours() => {
                let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
                entries.filter_map(|entry| self.find(entry.file_name().to_str()?.parse().ok()?)).collect()
            }
            Self::Proc => Vec::new(),
            Self::Ps => ps(&["-A"]),
        }
    }

    /// Returns a process's children, or `None` unless the system lists them by parent.
    pub fn children(self, parent: i32) -> Option<Vec<Process>> {
        self.lists_children().then(|| child_ids(parent).into_iter().filter_map(|id| self.find(id)).collect())
    }

    /// Returns at least the descendants of a subreaper. On a busy machine, that is far cheaper than
    /// [`Table::all`].
    pub fn below(self, subreaper: i32) -> Vec<Process> {
        if !self.lists_children() {
            return self.all();
        }
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        // A process whose parent exits during the walk moves to the subreaper, so walk again.
        for _ in 0..WALKS_MAX {
            let known = seen.len();
            let mut parents = vec![subreaper];
            while let Some(parent) = parents.pop() {
                for id in child_ids(parent).into_iter().filter(|id| seen.insert(*id)) {
                    found.extend(self.find(id));
                    parents.push(id);
                }
            }
            if seen.len() == known {
                break;
            }
        }
        found
    }

    /// Whether the table's ids are those of this process's PID namespace.
    pub(crate) fn is_ours(self) -> bool {
        matches!(self, Self::Ps) || is_proc_ours()
    }

    fn lists_children(self) -> bool {
        matches!(self, Self::Proc) && is_proc_ours() && Path::new("/proc/thread-self/children").exists()
    }
}

fn child_ids(parent: i32) -> Vec<i32> {
    let lists = read_threads(parent, "children").flat_map(String::from_utf8);
    lists.flat_map(|list| list.split_whitespace().flat_map(str::parse).collect::<Vec<_>>()).collect()
}

/// Returns the environment with which a process has started, unless it has overwritten that or
/// belongs to another user. Only on Linux.
pub fn environment(id: i32) -> Option<Vec<u8>> {
    // A thread that has exited has none.
    read_threads(id, "environ").find(|variables| !variables.is_empty())
}

/// Returns the name of a process's program, without its folder.
pub fn name(id: i32) -> Option<String> {
    let name = match Table::OWN {
        Table::Proc => fs::read(format!("/proc/{id}/comm")).ok()?,
        Table::Ps => {
            std::process::Command::new("ps").args(["-o", "comm=", "-p", &id.to_string()]).output().ok()?.stdout
        }
    };
    Some(String::from_utf8_lossy(&name).trim_end().rsplit('/').next()?.to_owned())
}

fn read_threads(id: i32, file: &str) -> impl Iterator<Item = Vec<u8>> {
    let threads = fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten();
    threads.filter_map(move |thread| fs::read(thread.path().join(file)).ok())
}

/// Returns a child of this process that has exited, without reaping it.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "`nix` fails on a real-time signal, and `rustix` doesn't return the id")]
pub fn exited_child() -> Option<i32> {
    // SAFETY: zeroes are a valid `siginfo_t`, and `waitid` leaves its id at 0 or sets it.
    let id = unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        libc::waitid(libc::P_ALL, 0, &raw mut info, libc::WEXITED | libc::WNOHANG | libc::WNOWAIT);
        info.si_pid()
    };
    (id > 0).then_some(id)
}

/// If this PID namespace doesn't have its own `/proc`, the ids there refer to other processes.
fn is_proc_ours() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| own == Path::new(&process::id().to_string()))
}

fn parse_stat(id: i32, stat: &str) -> Option<Process> {
    // The program's name stands in parentheses, and may itself contain spaces and parentheses.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let state = parse_state(fields.next()?);
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let threads: u32 = fields.nth(14)?.parse().ok()?;
    // The state is the main thread's, and the other threads may outlive that.
    let state = if state == State::Zombie && threads > 1 { State::Running } else { state };
    Some(Process { id, parent, group, started: fields.nth(1)?.parse().ok()?, state })
}

fn ps(selection: &[&str]) -> Vec<Process> {
    // On BSD, a title reaches to the end of its argument, so each column needs its own `-o`.
    let columns = ["pid=", "ppid=", "pgid=", "stat=", "lstart="].into_iter().flat_map(|column| ["-o", column]);
    let listed = Command::new("/bin/ps").env_clear().env("TZ", "UTC0").args(selection).args(columns).output();
    let rows = listed.map(|listed| listed.stdout).unwrap_or_default();
    String::from_utf8_lossy(&rows).lines().filter_map(parse_row).collect()
}

fn parse_row(row: &str) -> Option<Process> {
    let mut fields = row.split_whitespace();
    Some(Process {
        id: fields.next()?.parse().ok()?,
        parent: fields.next()?.parse().ok()?,
        group: fields.next()?.parse().ok()?,
        state: parse_state(fields.next()?),
        // Start times are only compared for equality, so the date's digits are enough.
        started: fields.flat_map(str::chars).filter(char::is_ascii_digit).collect::<String>().parse().ok()?,
    })
}

fn parse_state(letters: &str) -> State {
    match letters.chars().next() {
        Some('Z' | 'X') => State::Zombie,
        Some('T' | 't') => State::Stopped,
        _ => State::Running,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_look_like_fields() {
        let stat = "7 (a) Z 1 (b) T 5 6 6 0 -1 4194304 80 0 0 0 0 0 0 0 20 0 1 0 4242 3133440 350";
        let expected = Process { id: 7, parent: 5, group: 6, started: 4242, state: State::Stopped };
        assert_eq!(parse_stat(7, stat), Some(expected));
    }

    #[test]
    fn a_process_runs_until_its_last_thread_has_exited() {
        for (threads, state) in [(1, State::Zombie), (2, State::Running)] {
            let stat = format!("7 (a) Z 5 6 6 0 -1 4194304 80 0 0 0 0 0 0 0 20 0 {threads} 0 4242 0 0");
            assert_eq!(parse_stat(7, &stat).unwrap().state, state);
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_search_for_descendants_skips_other_processes() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let own = process::id().cast_signed();
        let found: Vec<_> = Table::Proc.below(own).iter().map(|process| process.id).collect();
        child.kill().and_then(|()| child.wait()).unwrap();
        assert!(found.contains(&child.id().cast_signed()), "{found:?}");
        assert_eq!(found.contains(&own), !Table::Proc.lists_children());
    }

    #[test]
    fn only_the_first_letter_of_ps_is_the_state() {
        let expected = Process { id: 7, parent: 5, group: 6, started: 20_830_592_027, state: State::Running };
        assert_eq!(parse_row("    7     5     6 SXs+ Sat Jan  2 08:30:59 2027    "), Some(expected));
        assert_eq!(parse_row(""), None);
    }
}
