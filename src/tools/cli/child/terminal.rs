//! Lends the terminal to the child command, so that `ringfence lock run NAME -- bash` works.
//!
//! The command has its own process group, so that all its processes can be stopped together. But
//! only the terminal's foreground process group can read from the terminal, and only that group
//! gets Ctrl-C and Ctrl-Z. So whenever this program is in the foreground, it makes the command's
//! group the foreground group, and it takes the terminal back afterwards.

use std::fs::File;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::process::{WaitId, WaitIdOptions, waitid};

/// This program's controlling terminal.
pub struct Terminal {
    terminal: File,
    own: Pid,
    /// Whether the command's standard input is the terminal, or the command has tried to use the
    /// terminal.
    wanted: bool,
    lent: bool,
}

/// The outcome of checking whether the command was suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The command isn't suspended, or someone suspended it on purpose.
    None,
    /// The command is waiting to use the terminal, but another process group is in the foreground.
    WaitsForTerminal,
    /// This program was suspended together with the command, and has been resumed. The command is
    /// still suspended.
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

    /// Lends the terminal to the command's group, if the command wants the terminal and this
    /// program is in the foreground (from the start, or after a shell's `fg`). Also resumes the
    /// group, in case the group was suspended while waiting for the terminal.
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
        // Block SIGTTOU first. Otherwise that signal suspends a background process that takes the
        // terminal.
        let mut mask = SigSet::empty();
        mask.add(Signal::SIGTTOU);
        if mask.thread_block().is_ok() {
            let _ = tcsetpgrp(&self.terminal, self.own);
            let _ = mask.thread_unblock();
        }
    }

    /// If the command was suspended while it had the terminal (Ctrl-Z), suspends this program too,
    /// so that the shell regains control. Returns when the shell resumes this program. The session
    /// isn't renewed meanwhile, so the lock is lost after the TTL. The caller must check for a lost
    /// lock before resuming the command.
    pub fn follow_stop(&mut self, command: Pid) -> Stop {
        let Some(signal) = stopping_signal(command) else {
            return Stop::None;
        };
        if self.lent {
            self.take_back();
            // Suspend this program's own process group. The call returns once the shell resumes the
            // group.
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

/// Returns the signal that has suspended this child since the last call, if any.
fn stopping_signal(child: Pid) -> Option<Signal> {
    let child = WaitId::Pid(rustix::process::Pid::from_raw(child.as_raw())?);
    let status = waitid(child, WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok()??;
    Signal::try_from(status.stopping_signal()?).ok()
}
