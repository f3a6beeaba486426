//! The terminal, lent to the command of a `run`.
//!
//! The command has a process group of its own, so that all of it can be ended. A terminal lets only
//! one group read from it and sends Ctrl-C and Ctrl-Z only to that one: so that
//! `ringfence lock run NAME -- bash` works, the command's group gets it whenever this program has
//! it, and it is taken back afterwards.

use std::fs::File;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

/// The terminal that controls this program's processes.
pub struct Terminal {
    terminal: File,
    own: Pid,
    /// The command reads from it, or tried to.
    wanted: bool,
    lent: bool,
}

/// What became of a command that was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// It isn't stopped, or somebody meant it to be.
    None,
    /// It waits for the terminal, which others have.
    WaitsForTerminal,
    /// This program was stopped with it, and has been resumed. The command hasn't.
    Resumed,
}

impl Terminal {
    /// The terminal, if there is one.
    pub fn controlling() -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        // Only for the controlling terminal this question has an answer.
        let wanted = tcgetpgrp(std::io::stdin()).is_ok();
        Some(Self { terminal, own: getpgrp(), wanted, lent: false })
    }

    /// The command wants it, and may get it later.
    pub fn is_awaited(&self) -> bool {
        self.wanted && !self.lent
    }

    /// Lends it to the command's group if that wants it and this program has it: from the start, or
    /// since a shell's `fg`. The group is woken, should it have asked for the terminal before.
    pub fn offer(&mut self, command: Pid) {
        if self.wanted && tcgetpgrp(&self.terminal) == Ok(self.own) {
            // Without a terminal the command still runs, it only can't read from it.
            self.lent = tcsetpgrp(&self.terminal, command).is_ok();
            let _ = killpg(command, Signal::SIGCONT);
        }
    }

    /// Takes it back, if it is lent.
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

    /// If the command was stopped while it had the terminal (Ctrl-Z), stops this program as well,
    /// so that the shell can go on, and comes back when the shell resumes it. Meanwhile nobody
    /// renews: after the TTL the lock is lost, which the caller has to look at before it resumes
    /// the command.
    pub fn follow_stop(&mut self, command: Pid) -> Stop {
        let stopped = waitid(Id::Pid(command), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG);
        let Ok(WaitStatus::Stopped(_, signal)) = stopped else {
            return Stop::None;
        };
        if self.lent {
            self.take_back();
            // Comes back when continued.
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
