//! Starts and supervises the child command of `lock run`, `elect run` and `shards run`.

use std::ffi::OsStr;
use std::future::pending;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures::FutureExt;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::broadcast;

use super::become_command;
use super::descendants;
use super::group::Group;
use super::orphans;
use super::terminal::{Stop, Terminal};
use crate::args::RunArgs;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::signals::{Signals, exit_code};

/// Interval for polling whether a shell has given this program the terminal. Polling is needed
/// because the system sends no notification.
const TERMINAL_POLL: Duration = Duration::from_millis(200);
/// Delay before resuming the command after this program was suspended, so that this program first
/// handles a lock loss or a signal that happened during the suspension.
const RESUME_DELAY: Duration = Duration::from_millis(10);

/// How a command ended.
pub enum Ended<L> {
    /// The command exited by itself, with this code.
    Exited(u8),
    /// This program stopped the command because the claim was lost.
    Lost(L),
}

/// Runs a command in its own process group until the command exits or `lost` resolves. Then stops
/// the command's remaining processes with TERM, and with KILL after the grace period. Forwards
/// signals to the group.
///
/// `deadline` cuts the grace period short. Also returns whether the command exited while some of
/// its processes were still running.
pub async fn run<L>(
    args: &RunArgs,
    environment: &[(&str, String)],
    signals: &mut Signals,
    lost: impl Future<Output = L>,
    deadline: impl Future<Output = ()>,
) -> Result<(Ended<L>, bool), Failure> {
    orphans::adopt();
    let mut terminal = Terminal::controlling();
    let mut children = signal(SignalKind::child()).map_err(|error| Failure::io("signals", &error))?;
    let mut lost = pin!(lost);
    // Don't start the command if the claim is already lost. This program may have been suspended
    // since the grant.
    if let Some(loss) = (&mut lost).now_or_never() {
        return Ok((Ended::Lost(loss), false));
    }
    let (mut child, mut group) = spawn(args, environment, Stdio::inherit())?;
    if let Some(terminal) = &mut terminal {
        terminal.offer(group.id);
    }
    let mut resumed = false;
    let loss = loop {
        let poll_delay = if resumed { RESUME_DELAY } else { TERMINAL_POLL };
        tokio::select! {
            biased;
            _ = child.wait() => break None,
            loss = &mut lost => break Some(loss),
            signal = signals.next() => {
                group.forward(signal);
                resumed = false;
            }
            _ = children.recv() => match terminal.as_mut().map_or(Stop::None, |terminal| terminal.follow_stop(group.id)) {
                // After a termination signal, the command tried to read the terminal instead of
                // exiting. The command may never get the terminal, so stop waiting for the command
                // to exit.
                Stop::WaitsForTerminal if group.was_asked_to_end() => break None,
                Stop::Resumed => resumed = true,
                _ => {}
            },
            () = tokio::time::sleep(poll_delay), if terminal.as_ref().is_some_and(Terminal::is_awaited) => {
                if let Some(terminal) = &mut terminal {
                    terminal.offer(group.id);
                }
                if std::mem::take(&mut resumed) {
                    group.send(Signal::SIGCONT);
                }
            }
        }
    };
    let left_processes = group.end(&mut child, args.grace, deadline).await;
    if let Some(terminal) = &mut terminal {
        terminal.take_back();
    }
    let ended = match loss {
        Some(loss) => Ended::Lost(loss),
        None => Ended::Exited(code(child.try_wait())?),
    };
    Ok((ended, left_processes))
}

/// Like [`run`], but without the terminal and standard input, so that many commands can run at
/// once.
pub async fn run_in_background<L>(
    args: &RunArgs,
    environment: &[(&str, String)],
    mut signals: broadcast::Receiver<Signal>,
    lost: impl Future<Output = L>,
) -> Result<Ended<L>, Failure> {
    orphans::adopt();
    let mut lost = pin!(lost);
    if let Some(loss) = (&mut lost).now_or_never() {
        return Ok(Ended::Lost(loss));
    }
    let (mut child, mut group) = spawn(args, environment, Stdio::null())?;
    let loss = loop {
        tokio::select! {
            biased;
            loss = &mut lost => break Some(loss),
            _ = child.wait() => break None,
            Ok(signal) = signals.recv() => group.forward(signal),
        }
    };
    group.end(&mut child, args.grace, pending()).await;
    match loss {
        Some(loss) => Ok(Ended::Lost(loss)),
        None => code(child.try_wait()).map(Ended::Exited),
    }
}

fn spawn(args: &RunArgs, environment: &[(&str, String)], input: Stdio) -> Result<(Child, Group), Failure> {
    let failed = |error: std::io::Error| {
        Failure::new(exit::NOT_EXECUTABLE, "COMMAND_NOT_EXECUTABLE", format!("the command can't be started: {error}"))
            .next("check the limits of this user's processes (`ulimit -u`) and that `ringfence` itself can be executed")
    };
    let mark = descendants::new_mark();
    let child = Command::new(this_program().map_err(failed)?)
        .arg0(OsStr::new("ringfence"))
        .arg(become_command::VERB)
        .arg(std::process::id().to_string())
        .args(&args.command)
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .env(descendants::MARK, &mark)
        .stdin(input)
        .process_group(0)
        .spawn()
        .map_err(failed)?;
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok()).map(Pid::from_raw);
    match pid {
        Some(pid) => Ok((child, Group::new(pid, mark).map_err(failed)?)),
        None => Err(Failure::new(exit::INTERNAL, "INTERNAL", "a started command has no process id")),
    }
}

/// Returns the path of this program. On Linux, the path works even after the program's file has
/// been replaced on disk.
fn this_program() -> std::io::Result<std::path::PathBuf> {
    let link = std::path::Path::new("/proc/self/exe");
    if link.exists() {
        return Ok(link.into());
    }
    // A chroot may lack `/proc`, which `current_exe` needs on Linux.
    std::env::current_exe().or_else(|error| std::env::args_os().next().map(Into::into).ok_or(error))
}

/// Returns a command's exit code. A command that still hasn't exited is reported as killed.
fn code(status: std::io::Result<Option<ExitStatus>>) -> Result<u8, Failure> {
    let Some(status) = status.map_err(|error| Failure::io("waiting for the command", &error))? else {
        return Ok(exit_code(Signal::SIGKILL as i32));
    };
    Ok(match (status.code(), status.signal()) {
        (Some(code), _) => u8::try_from(code).unwrap_or(u8::MAX),
        (None, Some(signal)) => exit_code(signal),
        (None, None) => exit::INTERNAL,
    })
}
