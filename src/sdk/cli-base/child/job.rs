//! Makes the command and this program's process group behave as one job of a shell: keys reach
//! both, and they are suspended and resumed together.

use std::io;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep_until};

use super::group::Group;
use super::job_signals::JobSignals;
use super::terminal::{Stop, Terminal};

/// Interval of [`Terminal::poll`].
const POLL: Duration = Duration::from_millis(100);
/// Delay before resuming the command after this program was suspended, so that this program first
/// handles a lock loss or a signal that happened during the suspension.
const RESUME_DELAY: Duration = Duration::from_millis(10);

/// The job of one command.
pub struct Job {
    signals: JobSignals,
    children: unix::Signal,
    terminal: Option<Terminal>,
    next_poll: Instant,
}

/// An event that the command's supervisor must act on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// Ctrl-C has reached the command alone.
    Interrupted,
    /// The command was asked to end, but waits for a terminal that it may never get.
    Stuck,
}

impl Job {
    /// Call this before the command starts, so that no signal suspends this program alone.
    pub fn prepare() -> io::Result<Self> {
        let (signals, children) = (JobSignals::catch()?, unix::signal(SignalKind::child())?);
        Ok(Self { signals, children, terminal: None, next_poll: Instant::now() + POLL })
    }

    /// Adds the command, which has just started.
    pub fn add(&mut self, group: &Group) {
        self.terminal = Terminal::controlling(group.id);
    }

    /// Waits for one change, and follows it. After Ctrl-Z, this blocks the thread until a shell
    /// resumes the job. Cancel safe.
    pub async fn step(&mut self, group: &mut Group) -> Option<Event> {
        tokio::select! {
            biased;
            () = sleep_until(self.next_poll), if self.terminal.is_some() || group.is_suspended() => self.poll(group),
            signal = self.signals.next() => {
                self.follow_signal(group, signal);
                None
            }
            _ = self.children.recv() => self.follow_stop(group),
        }
    }

    /// Passes a signal that this program has caught on to the command.
    pub fn forward(&mut self, group: &mut Group, signal: Signal) {
        match &mut self.terminal {
            Some(terminal) if signal == Signal::SIGINT => terminal.unwitnessed(|| group.forward(signal)),
            _ => group.forward(signal),
        }
    }

    /// Ends job control, and returns the terminal. From now on, Ctrl-Z suspends only this program.
    pub fn into_terminal(self) -> Option<Terminal> {
        self.terminal
    }

    fn poll(&mut self, group: &mut Group) -> Option<Event> {
        self.next_poll = Instant::now() + POLL;
        if group.watch.is_lease_over() {
            return None;
        }
        let is_interrupted = self.terminal.as_mut().is_some_and(Terminal::poll);
        if group.is_suspended() {
            group.resume();
        }
        is_interrupted.then_some(Event::Interrupted)
    }

    fn follow_signal(&mut self, group: &mut Group, signal: Signal) {
        match signal {
            Signal::SIGWINCH => group.send(signal),
            Signal::SIGTTIN | Signal::SIGTTOU if self.terminal.as_mut().is_some_and(Terminal::return_to_neighbours) => {
            }
            _ => self.suspend(group, Pid::this(), signal),
        }
    }

    fn follow_stop(&mut self, group: &mut Group) -> Option<Event> {
        let terminal = self.terminal.as_mut().filter(|_| !group.is_suspended())?;
        match terminal.stop()? {
            Stop::NeedsTerminal => (!terminal.request() && group.was_asked_to_end()).then_some(Event::Stuck),
            Stop::InForeground => {
                if !group.watch.is_overdue() {
                    // The id 0 means this program's whole group, which hasn't seen the key.
                    self.suspend(group, Pid::from_raw(0), Signal::SIGTSTP);
                }
                None
            }
        }
    }

    /// Suspends the command, and then `target`, which includes this program. Nothing renews the
    /// lease meanwhile, so only the next poll resumes the command.
    fn suspend(&mut self, group: &mut Group, target: Pid, signal: Signal) {
        group.suspend();
        self.terminal.iter_mut().for_each(Terminal::take_back);
        self.signals.uncaught(|| _ = kill(target, signal));
        self.next_poll = Instant::now() + RESUME_DELAY;
    }
}
