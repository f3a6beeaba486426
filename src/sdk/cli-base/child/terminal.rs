//! Shares the terminal between the child command and the rest of the caller's job.
//!
//! The command has its own process group, so that all its processes can be stopped together. But
//! only the foreground group can read from the terminal, and only that group gets Ctrl-C and
//! Ctrl-Z. This program's own group may include a script, `xargs` or a pager. So the terminal stays
//! with that group until the command needs it, and returns when that group needs it.

use std::fs::File;
use std::os::fd::AsFd;

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{Pid, getpgrp, getpid, tcgetpgrp, tcsetpgrp};
use ringfence_machine::descendants::MARK;
use rustix::fs::{FileType, fstat};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use super::witness::Witness;
use crate::signals;

/// This program's controlling terminal, while one command runs.
pub struct Terminal {
    terminal: File,
    own: Pid,
    command: Pid,
    witness: Option<Witness>,
    /// Whether the command gets the terminal whenever this program's group has it.
    wanted: bool,
    /// Whether the command got it. The command may have passed it on, or a shell may have taken it.
    lent: bool,
}

/// The reason why the command's group was suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// One of its processes has tried to use the terminal.
    NeedsTerminal,
    /// It was suspended while it had the terminal, usually by Ctrl-Z.
    InForeground,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one, for a command that has just started.
    pub fn controlling(command: Pid) -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        let witness = Witness::join(command);
        let mut terminal = Self { terminal, own: getpgrp(), command, witness, wanted: is_whole_job(), lent: false };
        terminal.offer();
        Some(terminal)
    }

    /// Lends the terminal if the command wants it and this program is in the foreground. Returns
    /// whether it did. Also resumes the command, which may be waiting for the terminal.
    pub fn offer(&mut self) -> bool {
        let lends = self.wanted && self.is_with(self.own) && self.give_to(self.command);
        if lends {
            self.lent = true;
            let _ = killpg(self.command, Signal::SIGCONT);
        }
        lends
    }

    /// Lends the terminal now or after a shell's `fg`. Returns whether the command can go on.
    pub fn request(&mut self) -> bool {
        self.wanted = true;
        if self.offer() || self.is_with(self.command) {
            return true;
        }
        if std::env::var_os(MARK).is_some() {
            // An enclosing `run` has to lend the terminal first.
            signals::send_to_neighbours(Signal::SIGTTIN);
        }
        false
    }

    /// Takes the terminal back for the other processes of this program's group, such as a pager,
    /// and resumes those that wait for it. Returns false if the whole job is in the background.
    pub fn return_to_neighbours(&mut self) -> bool {
        self.wanted = false;
        self.take_back();
        self.is_with(self.own) && killpg(self.own, Signal::SIGCONT).is_ok()
    }

    /// Takes the terminal back for good, after the command's end.
    pub fn close(mut self) {
        if self.lent {
            self.return_to_neighbours();
        }
    }

    /// Takes the terminal back, unless a shell has taken it meanwhile.
    pub fn take_back(&mut self) {
        let is_abandoned = |group| killpg(group, None) == Err(Errno::ESRCH);
        if std::mem::take(&mut self.lent)
            && tcgetpgrp(&self.terminal).is_ok_and(|group| group == self.command || is_abandoned(group))
        {
            self.give_to(self.own);
        }
    }

    /// Returns why the command's group was suspended since the last call, if that needs an answer.
    pub fn stop(&self) -> Option<Stop> {
        let witnessed = self.witness.as_ref().and_then(|witness| stopping_signal(witness.id()));
        let signals = [stopping_signal(self.command), witnessed];
        if signals.iter().any(|signal| matches!(signal, Some(Signal::SIGTTIN | Signal::SIGTTOU))) {
            return Some(Stop::NeedsTerminal);
        }
        (signals[0].is_some() && self.is_with(self.command)).then_some(Stop::InForeground)
    }

    /// Looks for the changes of which the system sends no notice, such as `fg` for a running job.
    /// Returns whether Ctrl-C has reached the command alone.
    pub fn poll(&mut self) -> bool {
        // If `sudo` has made the command root, only the terminal can pass Ctrl-C to it.
        self.wanted |= kill(self.command, None) == Err(Errno::EPERM);
        self.offer();
        if self.wanted && tcgetpgrp(&self.terminal).is_err() {
            // The terminal was closed. A command that waits for it must learn that.
            self.wanted = false;
            let _ = killpg(self.command, Signal::SIGCONT);
        }
        let Some(witness) = self.witness.take_if(Witness::has_ended) else { return false };
        self.witness = Witness::join(self.command);
        witness.saw_interrupt() && self.lent
    }

    /// Runs `send`, whose signal to the command's group must not pass for Ctrl-C.
    pub fn unwitnessed(&mut self, send: impl FnOnce()) {
        self.witness = None;
        send();
        self.witness = Witness::join(self.command);
    }

    /// Leaves the command's group to its own processes. Returns whether Ctrl-C has reached the
    /// command alone. Without a witness, only the command's death by INT shows that.
    pub fn end_witness(&mut self, died_of_interrupt: bool) -> bool {
        self.witness.take().map_or(died_of_interrupt, Witness::saw_interrupt) && self.lent
    }

    fn is_with(&self, group: Pid) -> bool {
        tcgetpgrp(&self.terminal) == Ok(group)
    }

    fn give_to(&self, group: Pid) -> bool {
        // Unless TTOU is blocked, a background process that sets the foreground gets that signal.
        let mask = SigSet::from(Signal::SIGTTOU);
        let is_given = mask.thread_block().and_then(|()| tcsetpgrp(&self.terminal, group)).is_ok();
        let _ = mask.thread_unblock();
        is_given
    }
}

/// Whether a shell has started this program as a job of its own, with the terminal as its input.
/// No other process needs the terminal then, and some commands act differently in the background.
fn is_whole_job() -> bool {
    fn is_pipe(file: impl AsFd) -> bool {
        fstat(file).is_ok_and(|file| matches!(FileType::from_raw_mode(file.st_mode), FileType::Fifo | FileType::Socket))
    }
    // `tcgetpgrp` succeeds only for the controlling terminal.
    getpgrp() == getpid()
        && tcgetpgrp(std::io::stdin()).is_ok()
        && !is_pipe(std::io::stdout())
        && !is_pipe(std::io::stderr())
}

/// Returns the signal that has suspended this child since the last call, if any.
fn stopping_signal(child: Pid) -> Option<Signal> {
    let child = WaitId::Pid(rustix::process::Pid::from_raw(child.as_raw())?);
    let status = waitid(child, WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok()??;
    Signal::try_from(status.stopping_signal()?).ok()
}
