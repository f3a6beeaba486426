//! The guard's own process, which reads the holder's messages from standard input.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, BufRead, ErrorKind};
use std::os::fd::AsFd;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getppid};
use ringfence_machine::descendants::{Descendants, Snapshot};

use super::message::{Facts, Message};
use super::now;
use crate::output::failure::Failure;

/// The hidden subcommand that runs the guard. Its argument is the holder's process id.
pub const VERB: &str = "__guard";

/// The longest sleep before a deadline. Timeouts stand still while the machine is suspended, so
/// this bounds how long a command works after the machine has woken.
const SLEEP_MAX: Duration = Duration::from_millis(50);
/// The longest wait for the exit of a holder whose pipe has closed.
const EXIT_TIME_MAX: Duration = Duration::from_millis(100);
/// The most searches for further processes. One that the guard may not signal could fork for ever.
const SEARCHES_MAX: usize = 100;

struct Command {
    processes: Descendants,
    deadline: Option<Duration>,
    is_killed: bool,
}

struct Guard {
    holder: Pid,
    /// The commands, by their marks.
    commands: BTreeMap<String, Command>,
}

/// Guards the holder's commands until the holder exits.
pub fn run(mut arguments: impl Iterator<Item = OsString>) -> Result<(), Failure> {
    let holder = arguments.next().and_then(|holder| holder.to_str()?.parse().ok()).map(Pid::from_raw);
    let holder = holder.ok_or_else(|| Failure::usage(format!("{VERB} is an internal command of ringfence")))?;
    let mut input = io::stdin().lock();
    rustix::io::ioctl_fionbio(&input, true).map_err(|error| Failure::io("standard input", &error.into()))?;
    let mut guard = Guard { holder, commands: BTreeMap::new() };
    let mut line = String::new();
    loop {
        // Read the clock first. A guard that is delayed then never judges by an old deadline.
        let now = now();
        if !guard.receive(&mut input, &mut line) {
            guard.await_holders_exit();
            guard.kill(|_| true);
            return Ok(());
        }
        guard.kill(|command| command.deadline.is_some_and(|deadline| deadline <= now));
        let _ = poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], guard.timeout());
    }
}

impl Guard {
    /// Reads all waiting messages. Returns whether the pipe is still open.
    fn receive(&mut self, input: &mut impl BufRead, line: &mut String) -> bool {
        loop {
            match input.read_line(line) {
                Ok(0) => return false,
                Ok(_) => self.apply(&std::mem::take(line)),
                Err(error) => return error.kind() == ErrorKind::WouldBlock,
            }
        }
    }

    fn apply(&mut self, line: &str) {
        match Message::parse(line) {
            Some(Message::Watch { mark, facts: Facts { group, deadline, orphans_since, orphans } }) => {
                let new = || Command { processes: Descendants::new(mark), deadline, is_killed: false };
                let command = self.commands.entry(mark.to_owned()).or_insert_with(new);
                command.deadline = deadline;
                // The guard may have missed the command before it knew the group.
                command.is_killed &= command.processes.group == group;
                command.processes.group = group;
                command.processes.orphans_since = orphans_since;
                command.processes.set_found(&orphans);
            }
            Some(Message::Forget { mark }) => drop(self.commands.remove(mark)),
            None => {}
        }
    }

    /// A process closes its files before it exits. At its exit, the kernel sends HUP to a group
    /// that is suspended, and the children of the processes that die of it are hard to find.
    fn await_holders_exit(&self) {
        let limit = now() + EXIT_TIME_MAX;
        while !self.commands.is_empty() && getppid() == self.holder && now() < limit {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn timeout(&self) -> PollTimeout {
        let now = now();
        let deadlines = self.commands.values().filter(|command| !command.is_killed).filter_map(|it| it.deadline);
        let sleep =
            deadlines.min().map(|deadline| deadline.saturating_sub(now).clamp(Duration::from_millis(1), SLEEP_MAX));
        sleep.and_then(|sleep| sleep.try_into().ok()).unwrap_or(PollTimeout::NONE)
    }

    fn kill(&mut self, is_due: impl Fn(&Command) -> bool) {
        let mut due: Vec<_> = self.commands.values_mut().filter(|it| !it.is_killed && is_due(it)).collect();
        // Suspend all first. Once a parent has died, its children are harder to find.
        for signal in [Signal::SIGSTOP, Signal::SIGKILL] {
            send_to_all(self.holder, &mut due, signal);
        }
        due.into_iter().for_each(|command| command.is_killed = true);
    }
}

fn snapshot(holder: Pid) -> Snapshot {
    let below = Snapshot::below(holder, || Some(Pid::this()));
    // A dead holder's children go to the same process as the guard does.
    if getppid() == holder { below } else { Snapshot::whole(getppid()) }
}

/// Signals all processes of these commands, including those that are forked meanwhile.
fn send_to_all(holder: Pid, commands: &mut [&mut Command], signal: Signal) {
    if commands.is_empty() {
        return;
    }
    for group in commands.iter().filter_map(|command| command.processes.group) {
        let _ = killpg(group, signal);
    }
    let mut signalled = BTreeSet::new();
    for _ in 0..SEARCHES_MAX {
        let snapshot = snapshot(holder);
        let found = commands.iter_mut().flat_map(|command| command.processes.outside_group(&snapshot));
        let new: Vec<_> = found.filter(|process| signalled.insert(*process)).collect();
        for &process in &new {
            let _ = kill(process, signal);
        }
        if new.is_empty() {
            return;
        }
    }
}
