//! Kills a command if this program is killed, on systems whose kernel doesn't offer that.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::unistd::Pid;

/// A shell that reads a pipe from this program, and kills a process group if the pipe ends without
/// a line. Dropping the watchdog sends that line.
pub struct Watchdog(Child);

impl Watchdog {
    pub fn start(group: Pid) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("read line || kill -s KILL -- -{group}"));
        // In a group of its own, it survives a signal to this program's group.
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(pipe) = &mut self.0.stdin {
            let _ = pipe.write_all(b"\n");
        }
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_killed_only_if_the_pipe_breaks() {
        for breaks in [false, true] {
            let mut command = Command::new("cat").stdin(Stdio::piped()).process_group(0).spawn().unwrap();
            let mut watchdog = Watchdog::start(Pid::from_raw(command.id().cast_signed())).unwrap();
            watchdog.0.stdin.take_if(|_| breaks);
            drop(watchdog);
            assert_eq!(command.wait().unwrap().success(), !breaks);
        }
    }
}
