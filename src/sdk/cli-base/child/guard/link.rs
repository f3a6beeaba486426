//! Starts the guard, writes to it, and replaces it if it dies. All commands share one guard.

use std::io::{self, PipeWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{OnceLock, mpsc};
use std::thread::{self, JoinHandle};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use ringfence_machine::kill_switch::KillSwitch;

use super::message::Message;
use super::process::VERB;
use crate::child::become_command::this_program;

static LINK: Mutex<Option<Link>> = Mutex::new(None);
/// This program and the guard hold the switch, so it trips if both are killed at once.
static SWITCH: OnceLock<KillSwitch> = OnceLock::new();

struct Link {
    pipe: PipeWriter,
    guard: Pid,
    /// The guard's parent thread, which ends with it.
    parent: JoinHandle<()>,
}

/// Sends a message without blocking, and returns the id of the guard that got it. Starts a guard if
/// there is none, or if it doesn't read.
pub fn send(message: &Message<'_>) -> io::Result<Pid> {
    let line = message.line();
    let mut link = LINK.lock();
    if let Some(Ok(guard)) = link.as_mut().map(|link| link.write(&line)) {
        return Ok(guard);
    }
    // The signal must precede the end of the pipe, at which a living guard would kill the commands.
    if let Some(broken) = link.take() {
        broken.signal(Signal::SIGKILL);
    }
    link.insert(Link::start()?).write(&line)
}

/// Starts the guard before any command needs it. If that fails, or the guard dies meanwhile,
/// [`send`] starts one.
pub fn start_early() {
    let mut link = LINK.lock();
    if link.is_none() {
        *link = Link::start().ok();
    }
}

/// Returns the id of the latest guard.
pub fn id() -> Option<Pid> {
    LINK.lock().as_ref().map(|link| link.guard)
}

/// Returns the guard's id, unless it has died or its pipe is full.
pub fn living_guard() -> Option<Pid> {
    let link = LINK.lock();
    let link = link.as_ref()?;
    let mut pipe = [PollFd::new(link.pipe.as_fd(), PollFlags::POLLOUT)];
    let _ = poll(&mut pipe, PollTimeout::ZERO);
    (pipe[0].revents() == Some(PollFlags::POLLOUT)).then_some(link.guard)
}

/// Has the kernel kill this group if this program and the guard die together. That works for one
/// group at a time.
pub fn aim_kill_switch(group: Pid) {
    // A sandbox may refuse. The guard alone still covers this program's death.
    let _ = SWITCH.get().map(|switch| switch.aim_at(group.as_raw()));
}

/// Waits until the guard has exited. Call it before this program exits.
pub fn dismiss() {
    let Some(link) = LINK.lock().take() else { return };
    link.signal(Signal::SIGCONT);
    drop(link.pipe);
    let _ = link.parent.join();
}

impl Link {
    fn start() -> io::Result<Self> {
        let (input, pipe) = io::pipe()?;
        rustix::io::ioctl_fionbio(&pipe, true)?;
        let switch = KillSwitch::new()?;
        let mut command = this_program()?;
        command.arg(VERB).arg(std::process::id().to_string());
        command.stdin(input).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        SWITCH.get_or_init(|| switch).share_with(&mut command)?;
        let (started, outcome) = mpsc::channel();
        // `orphans::has_no_descendants` doesn't see the child of another thread.
        let parent = thread::Builder::new().spawn(move || run_guard(command, &started))?;
        Ok(Self { pipe, guard: outcome.recv().map_err(io::Error::other)??, parent })
    }

    fn write(&mut self, line: &str) -> io::Result<Pid> {
        self.pipe.write_all(line.as_bytes()).map(|()| self.guard)
    }

    fn signal(&self, signal: Signal) {
        if !self.parent.is_finished() {
            let _ = kill(self.guard, signal);
        }
    }
}

fn run_guard(mut command: Command, started: &mpsc::Sender<io::Result<Pid>>) {
    // The guard inherits the mask, and so outlasts a TERM that a service manager sends to all.
    let _ = SigSet::all().thread_block();
    let spawned = command.spawn();
    // This closes the pipe's other end here, so that a write to a dead guard fails.
    drop(command);
    match spawned {
        Ok(mut guard) => {
            let _ = started.send(Ok(Pid::from_raw(guard.id().cast_signed())));
            let _ = guard.wait();
        }
        Err(error) => drop(started.send(Err(error))),
    }
}
