//! Has Linux kill a process group once several other processes have all died.
//!
//! When one end of a pipe closes, Linux can send any signal to the owner of the other end. The
//! watched processes each hold both ends, so an end closes only with the last of them. Unlike the
//! parent-death signal, this reaches a whole group, and survives a change of user.

use std::{
    io::{self, PipeReader, PipeWriter},
    os::{fd::OwnedFd, unix::process::CommandExt},
    process::Command,
};

use rustix::io::{FdFlags, fcntl_setfd};

/// Kills its group when this value and all processes that [share](KillSwitch::share_with) it are
/// gone. On other systems it does nothing.
pub struct KillSwitch(PipeReader, PipeWriter);

impl KillSwitch {
    /// Creates a switch without a group.
    pub fn new() -> io::Result<Self> {
        io::pipe().map(|(reader, writer)| Self(reader, writer))
    }

    /// Makes the command's process keep both ends open. They aren't among its standard streams,
    /// because a write trips the switch.
    #[allow(unsafe_code, reason = "only code between fork and exec can pass further files to one child alone")]
    pub fn share_with(&self, command: &mut Command) -> io::Result<()> {
        let ends: [OwnedFd; 2] = [self.0.try_clone()?.into(), self.1.try_clone()?.into()];
        let keep_open = move || Ok(ends.iter().try_for_each(|end| fcntl_setfd(end, FdFlags::empty()))?);
        // SAFETY: the closure only calls `fcntl`, which is allowed after a fork.
        unsafe { command.pre_exec(keep_open) };
        Ok(())
    }

    /// Replaces the group. A later group with the same id is safe from the switch.
    #[cfg(target_os = "linux")]
    #[allow(unsafe_code, reason = "only libc can set a file's owner and signal")]
    pub fn aim_at(&self, group: i32) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        /// From `fcntl.h`. The crate `libc` lacks it for glibc.
        const F_SETSIG: i32 = 10;
        let settings = [(libc::F_SETOWN, -group), (F_SETSIG, libc::SIGKILL), (libc::F_SETFL, libc::O_ASYNC)];
        for end in [self.0.as_raw_fd(), self.1.as_raw_fd()] {
            for (setting, value) in settings {
                // SAFETY: the file is open, and each of these settings takes an integer.
                if unsafe { libc::fcntl(end, setting, value) } == -1 {
                    return Err(io::Error::last_os_error());
                }
            }
        }
        Ok(())
    }

    /// Does nothing, because only Linux lets a file's owner choose the signal.
    #[cfg(not(target_os = "linux"))]
    pub fn aim_at(&self, _group: i32) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    #[test]
    fn only_the_last_holders_end_kills_the_group() {
        for is_shared in [true, false] {
            let mut group = Command::new("sleep").arg("60").process_group(0).spawn().unwrap();
            let switch = KillSwitch::new().unwrap();
            switch.aim_at(group.id().cast_signed()).unwrap();
            let mut holder = Command::new("sleep");
            if is_shared {
                switch.share_with(&mut holder).unwrap();
            }
            let mut running = holder.arg("60").spawn().unwrap();
            drop((holder, switch));
            if is_shared {
                kill_process(Pid::from_child(&group), Signal::TERM).unwrap();
            }
            let expected = if is_shared { libc::SIGTERM } else { libc::SIGKILL };
            assert_eq!(group.wait().unwrap().signal(), Some(expected));
            running.kill().and_then(|()| running.wait()).unwrap();
        }
    }
}
