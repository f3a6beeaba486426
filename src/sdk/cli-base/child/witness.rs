//! Learns which signals a terminal sends to the command's process group.
//!
//! The command can't show that: it may catch Ctrl-C, or ignore TTIN as `timeout` does. So an idle
//! `cat` joins its group. INT ends that process, and TTIN and TTOU suspend it. A copy of this
//! program would take five times as long to start.

use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::unistd::Pid;

use super::orphans;

/// An idle process in the command's group. It exits by itself if this program dies.
pub struct Witness(Child);

impl Witness {
    /// Returns `None` if the system has no `cat`, or the group is gone.
    pub fn join(group: Pid) -> Option<Self> {
        let mut blocked = SigSet::all();
        [Signal::SIGINT, Signal::SIGTTIN, Signal::SIGTTOU].into_iter().for_each(|signal| blocked.remove(signal));
        let mut cat = Command::new("cat");
        cat.process_group(group.as_raw()).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // The process inherits this thread's mask.
        let mask = blocked.thread_swap_mask(SigmaskHow::SIG_SETMASK).ok()?;
        let spawned = cat.spawn();
        let _ = mask.thread_set_mask();
        let witness = Self(spawned.ok()?);
        orphans::leave_to_its_parent(witness.id());
        Some(witness)
    }

    pub fn id(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }

    /// Ends the process, and returns whether the group had got INT.
    pub fn saw_interrupt(mut self) -> bool {
        self.end() == Some(Signal::SIGINT as i32)
    }

    /// Returns the signal that has ended the process. An earlier INT wins over this KILL.
    fn end(&mut self) -> Option<i32> {
        let _ = self.0.kill();
        self.0.wait().ok()?.signal()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.end();
        orphans::forget(self.id());
    }
}
