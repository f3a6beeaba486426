//! Starts and supervises the child command of `lock run`, `elect run` and `shards run`.

use std::future::pending;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};

use futures::FutureExt;
use futures::future::OptionFuture;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use ringfence_client::Session;
use ringfence_machine::descendants;
use tokio::process::{Child, Command};
use tokio::sync::broadcast;

use super::group::Group;
use super::guard::{self, Watch};
use super::job::{Event, Job};
use super::lease::Lease;
use super::terminal::Terminal;
use super::{become_command, orphans};
use crate::args::RunArgs;
use crate::output::failure::Failure;
use crate::output::{Output, escape, exit};
use crate::signals::{Signals, exit_code};

/// A warning names at most this many of the processes that it had to stop.
const NAMED_MAX: usize = 5;

/// How a command ended.
pub enum Ended<L> {
    /// The command exited by itself, with this code.
    Exited(u8),
    /// This program stopped the command because the claim was lost.
    Lost(L),
    /// This program stopped the command because no renewal came, and the lease was about to end.
    Expiring,
}

/// How a command in the foreground ended.
pub struct Finished<L> {
    pub ended: Ended<L>,
    /// The signal that ended the command, if one did.
    pub signal: Option<i32>,
    /// The command's exit code, if it exited while some of its processes were still running.
    pub outlived_exit: Option<u8>,
    /// The names of the processes that were stopped because they outlasted the grace period.
    pub stopped: Vec<String>,
}

/// Runs a command in its own process group until the command exits, `lost` resolves, or the lease
/// of `session` nears its end. After an exit, the command's last processes have the grace period
/// to finish. Then stops the remaining processes with TERM, and with KILL after another grace
/// period or at the lease's end. Forwards signals to the group. The guard stops the command if this
/// program can't.
pub async fn run<L>(
    args: &RunArgs,
    output: Output,
    environment: &[(&str, String)],
    session: Option<&Session>,
    signals: &mut Signals,
    lost: impl Future<Output = L>,
) -> Result<Finished<L>, Failure> {
    let lease = session.map(|session| Lease::new(session, args.grace));
    let mut lost = pin!(lost);
    if let Some(loss) = lost_before_start(lease.as_ref(), &mut lost).await {
        return Ok(Finished { ended: Ended::Lost(loss), signal: None, outlived_exit: None, stopped: Vec::new() });
    }
    let mut job = Job::prepare().map_err(|error| Failure::io("signals", &error))?;
    let (mut child, mut group) = spawn(args, environment, lease.as_ref(), Place::Foreground)?;
    job.add(&group);
    let mut last_signal = None;
    let mut cut_short = loop {
        tokio::select! {
            biased;
            status = child.wait() => {
                last_signal = status.ok().and_then(|status| Signal::try_from(status.signal()?).ok());
                // The guard may have killed the command while this program was suspended.
                let is_killed = last_signal == Some(Signal::SIGKILL) && group.watch.is_overdue();
                break is_killed.then(|| lost.as_mut().now_or_never().map_or(Ended::Expiring, Ended::Lost));
            }
            loss = &mut lost => break Some(Ended::Lost(loss)),
            () = expiring(lease.as_ref()) => break Some(Ended::Expiring),
            signal = signals.next() => job.forward(&mut group, signal),
            event = job.step(&mut group) => match event {
                Some(Event::Interrupted) => signals.share_interrupt(),
                Some(Event::Stuck) => break None,
                None => {}
            },
        }
    };
    let mut terminal = job.into_terminal();
    let is_interrupted = terminal.as_mut().is_some_and(|it| it.end_witness(last_signal == Some(Signal::SIGINT)));
    let mut outlived_exit = None;
    let mut stopped = Vec::new();
    if group.has_last_processes(&mut child) && cut_short.is_none() && !is_interrupted {
        outlived_exit = code(child.try_wait()).ok();
        // Ctrl-C must now reach this program, because it cuts the job short.
        terminal.take().into_iter().for_each(Terminal::close);
        let interruption = async { _ = signals.next_end().await };
        match finish(args, output, &mut group, &mut child, cut_off(lease.as_ref(), lost), interruption).await {
            Ok(names) => stopped = names,
            Err(end) => cut_short = Some(end),
        }
    }
    group.end(&mut child, args.grace).await;
    terminal.into_iter().for_each(Terminal::close);
    // This may end a calling script, whose shell then takes the terminal. So it comes last.
    if is_interrupted {
        signals.share_interrupt();
    }
    signals.note_command_end();
    let ended = cut_short.map_or_else(|| code(child.try_wait()).map(Ended::Exited), Ok)?;
    let signal = child.try_wait().ok().flatten().and_then(|status| status.signal());
    Ok(Finished { ended, signal, outlived_exit, stopped })
}

/// Like [`run`], but without the terminal and standard input, so that many commands can run at
/// once.
pub async fn run_in_background<L>(
    args: &RunArgs,
    output: Output,
    environment: &[(&str, String)],
    session: Option<&Session>,
    mut signals: broadcast::Receiver<Signal>,
    lost: impl Future<Output = L>,
) -> Result<Ended<L>, Failure> {
    let lease = session.map(|session| Lease::new(session, args.grace));
    let mut lost = pin!(lost);
    if let Some(loss) = lost_before_start(lease.as_ref(), &mut lost).await {
        return Ok(Ended::Lost(loss));
    }
    let (mut child, mut group) = spawn(args, environment, lease.as_ref(), Place::Background)?;
    let mut cut_short = loop {
        tokio::select! {
            biased;
            loss = &mut lost => break Some(Ended::Lost(loss)),
            () = expiring(lease.as_ref()) => break Some(Ended::Expiring),
            _ = child.wait() => break None,
            Ok(signal) = signals.recv() => group.forward(signal),
        }
    };
    if group.has_last_processes(&mut child) && cut_short.is_none() {
        cut_short = finish(args, output, &mut group, &mut child, cut_off(lease.as_ref(), lost), pending()).await.err();
    }
    group.end(&mut child, args.grace).await;
    cut_short.map_or_else(|| code(child.try_wait()).map(Ended::Exited), Ok)
}

/// Lets a command's last processes finish, such as the compressor of its output. Warns of those
/// that outlast the grace period, and returns their names.
async fn finish<L>(
    args: &RunArgs,
    output: Output,
    group: &mut Group,
    child: &mut Child,
    cut_off: impl Future<Output = Ended<L>>,
    interruption: impl Future<Output = ()>,
) -> Result<Vec<String>, Ended<L>> {
    let left = tokio::select! {
        biased;
        end = cut_off => return Err(end),
        () = interruption => Vec::new(),
        left = group.outlasting(child, args.grace) => left,
    };
    if !left.is_empty() {
        let describe = |(id, name): &(i32, String)| format!("{} (process {id})", escape(name.as_bytes()));
        let named: Vec<_> = left.iter().take(NAMED_MAX).map(describe).collect();
        let more = if left.len() > NAMED_MAX { format!(" and {} more", left.len() - NAMED_MAX) } else { String::new() };
        output.warn(&format!(
            "stopping {}{more}, which still ran {} after the command had ended; make the command wait for it, or raise \
             --grace",
            named.join(", "),
            humantime::format_duration(args.grace)
        ));
    }
    Ok(left.into_iter().map(|(_, name)| name).collect())
}

/// Waits until the command's processes may not go on under the claim.
async fn cut_off<L>(lease: Option<&Lease>, lost: impl Future<Output = L>) -> Ended<L> {
    tokio::select! {
        biased;
        loss = lost => Ended::Lost(loss),
        () = expiring(lease) => Ended::Expiring,
    }
}

/// Waits until the command may start, unless the claim is lost first. This program may have been
/// suspended or cut off since the grant.
async fn lost_before_start<L>(lease: Option<&Lease>, lost: impl Future<Output = L>) -> Option<L> {
    tokio::select! {
        biased;
        loss = lost => Some(loss),
        _ = OptionFuture::from(lease.map(Lease::ready)) => None,
    }
}

async fn expiring(lease: Option<&Lease>) {
    match lease {
        Some(lease) => lease.expiring().await,
        None => pending().await,
    }
}

/// Whether a command is the only one, or one of many.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Foreground,
    Background,
}

fn spawn(
    args: &RunArgs,
    environment: &[(&str, String)],
    lease: Option<&Lease>,
    place: Place,
) -> Result<(Child, Group), Failure> {
    let failed = |error: std::io::Error| {
        Failure::new(exit::NOT_EXECUTABLE, "COMMAND_NOT_EXECUTABLE", format!("the command can't be started: {error}"))
            .next("check the limits of this user's processes (`ulimit -u`) and that `ringfence` itself can be executed")
    };
    // The kernel steps in if this program and the guard are killed together. The kill switch serves
    // one command. The parent-death signal is second best, because it also strikes while the guard
    // lives, which then can't trace the command's children.
    let is_one_of_many = place == Place::Background;
    let mut command = Command::from(become_command::prepare(&args.command, is_one_of_many).map_err(failed)?);
    orphans::adopt();
    let is_first = orphans::has_no_descendants();
    let watch = Watch::begin(lease.cloned()).map_err(failed)?;
    let child = command
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .env(descendants::MARK, watch.mark())
        .stdin(if is_one_of_many { Stdio::null() } else { Stdio::inherit() })
        .process_group(0)
        .spawn()
        .inspect_err(|_| watch.end())
        .map_err(failed)?;
    let Some(id) = child.id() else {
        return Err(Failure::new(exit::INTERNAL, "INTERNAL", "a started command has no process id"));
    };
    let id = Pid::from_raw(id.cast_signed());
    let orphans_since = if is_one_of_many { None } else { orphans::earliest_start(id, is_first) };
    let group = Group::new(id, orphans_since, watch);
    if !is_one_of_many {
        guard::aim_kill_switch(group.id);
    }
    Ok((child, group))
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
