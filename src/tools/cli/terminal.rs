//! Lends the terminal to the child command of a `run`.
//!
//! The command has its own process group, so that all its processes can be stopped together. But
//! only the foreground group can read from a terminal, and only it gets Ctrl-C and Ctrl-Z. So this
//! program makes the command's group the foreground group whenever it is in the foreground itself,
//! and takes the terminal back afterwards. That makes `ringfence lock run NAME -- bash` work.

use std::fs::File;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

/// This program's controlling terminal.
pub struct Terminal {
    terminal: File,
    own: Pid,
    /// Whether the command's standard input is the terminal, or the command has tried to use the
    /// terminal.
    wanted: bool,
    lent: bool,
}

/// The outcome of checking whether the command was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The command isn't stopped, or was stopped on purpose.
    None,
    /// The command waits for the terminal, which another process group has.
    WaitsForTerminal,
    /// This program was stopped with the command and has been resumed. The command is still
    /// stopped.
    Resumed,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one.
    pub fn controlling() -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        // `tcgetpgrp` succeeds only if standard input is the controlling terminal.
        let wanted = tcgetpgrp(std::io::stdin()).is_ok();
        Some(Self { terminal, own: getpgrp(), wanted, lent: false })
    }

    /// Whether the command wants the terminal and doesn't have it yet.
    pub fn is_awaited(&self) -> bool {
        self.wanted && !self.lent
    }

    /// Lends the terminal to the command's group, if the command wants it and this program has it
    /// (from the start, or since a shell's `fg`). Also resumes the group, in case it stopped to
    /// wait for it.
    pub fn offer(&mut self, command: Pid) {
        if self.wanted && tcgetpgrp(&self.terminal) == Ok(self.own) {
            // If this fails, the command still runs, but can't read from the terminal.
            self.lent = tcsetpgrp(&self.terminal, command).is_ok();
            let _ = killpg(command, Signal::SIGCONT);
        }
    }

    /// Takes the terminal back if it is lent.
    pub fn take_back(&mut self) {
        if !std::mem::take(&mut self.lent) {
            return;
        }
        // SIGTTOU stops a background process that takes the terminal, unless the signal is blocked.
        let mut mask = SigSet::empty();
        mask.add(Signal::SIGTTOU);
        if mask.thread_block().is_ok() {
            let _ = tcsetpgrp(&self.terminal, self.own);
            let _ = mask.thread_unblock();
        }
    }

    /// If the command was stopped while it had the terminal (Ctrl-Z), stops this program too, so
    /// that the shell regains control. Returns when the shell resumes it. The session isn't renewed
    /// meanwhile, so the lock is lost after the TTL. The caller must check for a lost lock before
    /// it resumes the command.
    pub fn follow_stop(&mut self, command: Pid) -> Stop {
        let stopped = waitid(Id::Pid(command), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG);
        let Ok(WaitStatus::Stopped(_, signal)) = stopped else {
            return Stop::None;
        };
        if self.lent {
            self.take_back();
            // Stop this program's own process group. The call returns once the shell resumes it.
            let _ = killpg(self.own, Signal::SIGTSTP);
            return Stop::Resumed;
        }
        if matches!(signal, Signal::SIGTTIN | Signal::SIGTTOU) {
            self.wanted = true;
            return Stop::WaitsForTerminal;
        }
        Stop::None
    }
}
