//! Catches the Unix signals that interrupt a wait, or that are forwarded to the child command.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use nix::sys::signal::{SigSet, Signal, kill, raise};
use nix::unistd::{Pid, getppid};
use ringfence_machine::signals::{Action, is_ignored, record_sender};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::broadcast;
use tokio::time::{Instant, timeout_at};

use crate::output::exit;
use crate::output::failure::Failure;

const CAUGHT: [Signal; 8] = [
    Signal::SIGINT,
    Signal::SIGTERM,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGALRM,
    Signal::SIGXCPU,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

/// The process id of the last INT's sender, or one of the two values below.
static INTERRUPTER: AtomicI32 = AtomicI32::new(NOBODY);
const NOBODY: i32 = -1;
const TERMINAL: i32 = 0;
/// Whether the last command ended before any signal asked for that. It can't have handled an INT.
static COMMAND_WAS_UNDISTURBED: AtomicBool = AtomicBool::new(false);

/// Unblocks all signals. The parent may have left some blocked, and those signals could then never
/// stop this program.
pub fn unblock() {
    let _ = SigSet::all().thread_unblock();
}

/// Whether a signal asks a program to terminate. USR1 and USR2 don't.
pub fn asks_to_end(signal: Signal) -> bool {
    !matches!(signal, Signal::SIGUSR1 | Signal::SIGUSR2)
}

/// Catches signals from the time this value is created.
pub struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
    asked_to_end: bool,
    hung_up: bool,
    end_delay: Option<Duration>,
    /// The termination signal that is being delayed, and when to deliver it.
    delayed: Option<(Signal, Instant)>,
}

impl Signals {
    /// Starts catching signals. SIGHUP stays ignored if the parent ignored it, as `nohup` does. All
    /// other signals are caught even if the parent ignored them. Shells without job control start
    /// background jobs with SIGINT ignored, but SIGINT must still be able to stop a lock's holder.
    pub fn new() -> Result<Self, Failure> {
        let mut streams = Vec::with_capacity(CAUGHT.len());
        for signal in CAUGHT {
            if signal == Signal::SIGHUP && is_ignored(signal as i32) {
                continue;
            }
            let stream =
                unix::signal(SignalKind::from_raw(signal as i32)).map_err(|error| Failure::io("signals", &error))?;
            streams.push((signal, stream));
        }
        record_sender(Signal::SIGINT as i32, &INTERRUPTER).map_err(|error| Failure::io("signals", &error))?;
        Ok(Self { streams, asked_to_end: false, hung_up: false, end_delay: None, delayed: None })
    }

    /// Delays the first termination signal by this long. Later signals are delivered at once.
    pub fn delay_end(mut self, delay: Duration) -> Self {
        self.end_delay = Some(delay);
        self
    }

    /// Returns the next signal. Cancel safe.
    pub async fn next(&mut self) -> Signal {
        loop {
            if let Some((delayed, until)) = self.delayed {
                let signal = timeout_at(until, self.receive()).await.unwrap_or(delayed);
                self.delayed.take_if(|_| signal == delayed);
                return signal;
            }
            let signal = self.receive().await;
            match self.end_delay.take_if(|_| self.asked_to_end).and_then(|delay| Instant::now().checked_add(delay)) {
                Some(until) => self.delayed = Some((signal, until)),
                None => return signal,
            }
        }
    }

    async fn receive(&mut self) -> Signal {
        let signal = poll_fn(|context| {
            for (signal, stream) in &mut self.streams {
                if stream.poll_recv(context) == Poll::Ready(Some(())) {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await;
        // SIGHUP doesn't count as a request to terminate, because many programs reload their
        // settings on SIGHUP.
        self.asked_to_end |= asks_to_end(signal) && signal != Signal::SIGHUP;
        self.hung_up |= signal == Signal::SIGHUP;
        signal
    }

    /// Passes a Ctrl-C that has reached only the command on to this program and its process group.
    pub fn share_interrupt(&mut self) {
        send_to_neighbours(Signal::SIGINT);
        INTERRUPTER.store(TERMINAL, Ordering::Relaxed);
        self.asked_to_end = true;
    }

    /// Notes that a command has ended, so that no later signal reaches it.
    pub fn note_command_end(&self) {
        COMMAND_WAS_UNDISTURBED.store(!self.asked_to_end, Ordering::Relaxed);
    }

    /// Whether a signal has asked this program to end.
    pub fn asked_to_end(&self) -> bool {
        self.asked_to_end
    }

    /// Whether a signal may have cut short the command that has just ended. Unlike
    /// [`Signals::asked_to_end`], this counts a SIGHUP since the last call.
    pub fn take_interruption(&mut self) -> bool {
        // A service manager signals both this program and the command, and the command may exit
        // before this program has handled its own signal.
        while self.next().now_or_never().is_some() {}
        std::mem::take(&mut self.hung_up) || self.asked_to_end
    }

    /// Returns the next signal that asks this program to end. Cancel safe.
    pub async fn next_end(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if asks_to_end(signal) {
                return signal;
            }
        }
    }

    /// Forwards signals to the running commands, until a signal asks this program to end.
    pub async fn forward_until_end(&mut self, commands: &broadcast::Sender<Signal>) {
        loop {
            match self.next().await {
                signal if asks_to_end(signal) => return,
                signal => drop(commands.send(signal)),
            }
        }
    }
}

/// Resolves with an exit code if this program is PID 1 of a container and gets a termination
/// signal. PID 1 needs this, because the kernel delivers a signal to PID 1 only if there is a
/// handler for that signal.
pub async fn end_first_process() -> u8 {
    if std::process::id() == 1
        && let Ok(mut signals) = Signals::new()
    {
        return exit_code(signals.next_end().await as i32);
    }
    std::future::pending().await
}

/// Sends a signal to the other processes of this program's group.
pub fn send_to_neighbours(signal: Signal) {
    let action = Action::ignore().install(signal as i32);
    let _ = kill(Pid::from_raw(0), signal);
    action.install(signal as i32);
}

/// Ends this program by INT if it was interrupted, unless a command has handled that and chosen
/// another exit code. Bash ends a script or a loop only for the signal, and not for the code 130.
/// A parent that has sent INT itself knows of it, and gets the code.
pub fn pass_on_interrupt(code: u8) {
    let sender = INTERRUPTER.load(Ordering::Relaxed);
    let is_from_parent = sender != TERMINAL && sender == getppid().as_raw();
    let is_unhandled = code == exit_code(Signal::SIGINT as i32) || COMMAND_WAS_UNDISTURBED.load(Ordering::Relaxed);
    if sender != NOBODY && !is_from_parent && is_unhandled {
        Action::system_default().install(Signal::SIGINT as i32);
        let _ = raise(Signal::SIGINT);
    }
}

/// The exit code for a process that this signal terminated: 128 plus its number.
pub fn exit_code(signal: i32) -> u8 {
    u8::try_from(signal).ok().and_then(|signal| exit::SIGNALLED.checked_add(signal)).unwrap_or(u8::MAX)
}
