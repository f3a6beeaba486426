//! The program's main flow: parses the command line, runs the server, and returns the exit code.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use ringfence_input::typed;
use ringfence_listen::open_files;
use ringfence_machine::threads;
use ringfence_raft::{
    Ending,
    StartError::Unmounted,
    Stop, check,
    disk::Expected,
    free_space::{enough, free_bytes, lacks_inodes},
    raft_thread, reclaim,
};
use ringfence_server::{
    config::{
        LogFormat, Settings,
        flags::{self, Loaded},
        keys,
    },
    server::{Server, StartError},
};
use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc,
    time::timeout,
};

use crate::{
    documents,
    exit::{CANNOT_GO_ON, CANNOT_START, WRONG_CONFIGURATION},
    logs, offline,
    output::{complain, inform, say, wrong_configuration},
};

/// The timeout for a graceful shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// A repeat of the first signal within this time is ignored, because `timeout` and other wrappers
/// signal both the process and its group.
const ECHO_TIME: Duration = Duration::from_millis(500);
/// How often the server checks whether a full disk has space again, or a volume is back.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Follows the advice for a damaged disk.
const IN_KUBERNETES: &str =
    ". In Kubernetes, an empty directory means a new volume: see Damaged volumes in kubernetes.md";

pub fn main() -> ExitCode {
    ringfence_metrics::build_info::set_commit(ringfence_version::COMMIT);
    let command = || documents::with_commands(flags::command().version(ringfence_version::VERSION));
    // clap exits here for `--help` and `--version` (code 0), and for invalid flags (code 2).
    let matches = command().get_matches();
    if matches!(matches.subcommand_name(), None | Some("restore" | "readdress" | "check")) {
        ringfence_machine::owners::create_only_private_files();
    }
    match matches.subcommand() {
        Some(("restore", matches)) => return offline::restore(matches),
        Some(("readdress", matches)) => return offline::readdress(matches),
        Some(("check", matches)) => return offline::check(matches),
        Some(("completions", matches)) => return documents::completions(command(), matches),
        Some(("man-pages", matches)) => return documents::man_pages(command(), matches),
        _ => {}
    }
    let loaded = match flags::load(&matches, typed::variable) {
        Ok(loaded) => loaded,
        Err(error) if error.may_pass() && !matches.get_flag("check-config") => {
            error.problems().iter().for_each(|problem| complain(&format!("ringfenced: can't start: {problem}")));
            return ExitCode::from(CANNOT_START);
        }
        Err(error) => return wrong_configuration(&error),
    };
    if matches.get_flag("check-config") {
        say(loaded.settings.show(&loaded.values).trim_end());
        return ExitCode::SUCCESS;
    }
    if let Some(count) = loaded.settings.threads {
        threads::set(count);
    }
    let collector = logs::start(&loaded.settings);
    open_files::raise_limit();
    let (runtime, raft) = match start_threads() {
        Ok(runtimes) => runtimes,
        Err(error) => {
            report_error(&loaded.settings, &format!("threads can't be started: {error}"));
            return ExitCode::from(CANNOT_START);
        }
    };
    loaded.chosen.iter().for_each(|(key, address)| inform(&format!("{key} is {address}")));
    let stdin = end_of_stdin(matches.get_flag("stop-with-stdin"));
    let code = runtime.block_on(async {
        match collector {
            Some(collector) => collector.during(&loaded.settings, run(&loaded, stdin)).await,
            None => run(&loaded, stdin).await,
        }
    });
    // Use a timeout, so that a task that never ends can't keep the process from exiting.
    for runtime in raft.into_iter().chain([runtime]) {
        runtime.shutdown_timeout(Duration::from_millis(200));
    }
    drop(loaded);
    code
}

/// Starts the workers, and Raft's own thread if there are several.
fn start_threads() -> std::io::Result<(Runtime, Option<Runtime>)> {
    let workers = Builder::new_multi_thread().worker_threads(threads::workers()).enable_all().build()?;
    Ok((workers, (threads::workers() > 1).then(raft_thread::start).transpose()?))
}

/// Returns a channel that gets one message when standard input ends. If `is_watched` is false, the
/// channel never gets a message.
fn end_of_stdin(is_watched: bool) -> mpsc::Receiver<()> {
    let (sender, receiver) = mpsc::channel(1);
    if is_watched {
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            let _ = sender.try_send(());
        });
    }
    receiver
}

/// Keeps SIGHUP, which log rotation and reload commands send, from ending the server. A server that
/// logs to a terminal still ends with that terminal.
fn ignore_hangups() {
    if !std::io::stderr().is_terminal()
        && let Ok(mut hangups) = signal(SignalKind::hangup())
    {
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                tracing::info!("SIGHUP has no effect: certificates reload by themselves, and settings need a restart");
            }
        });
    }
}

/// Runs the server, and restarts it when a full disk has space again, when its data is back, or to
/// repair a former disk.
async fn run(loaded: &Loaded, stdin: mpsc::Receiver<()>) -> ExitCode {
    let settings = &loaded.settings;
    let (Ok(terminate), Ok(interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) else {
        report_error(settings, "can't install the signal handlers");
        return ExitCode::from(CANNOT_START);
    };
    ignore_hangups();
    let mut signals = Signals { terminate, interrupt, stdin, first: None };
    tracing::info!(
        version = ringfence_version::VERSION,
        cluster = settings.cluster,
        node_id = settings.node.id,
        client_listen = %settings.client_listen,
        peer_listen = %settings.node.peer_listen,
        data_dir = %data_dir(settings),
        threads = threads::count(),
        "ringfenced starts"
    );
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if let Some(meant) = keys::misspelt_variable(&name) {
            tracing::warn!("the variable {name} has no effect; did you mean {meant}?");
        }
    }
    let typed = loaded.values.typed("data_dir");
    if let Some(typed) = typed.filter(|typed| std::path::absolute(typed).ok().as_ref() == settings.data_dir()) {
        tracing::warn!(
            data_dir = %data_dir(settings),
            "using the directory that is literally named {typed:?}, because it holds data of an earlier version; stop this \
             member, move the data to a directory without quotes, spaces, ~ or $ in its name, and set data_dir to it"
        );
    }
    let mut expected = settings.data_dir().map(|directory| Expected::at(directory));
    loop {
        match run_once(loaded, &mut signals, &mut expected).await {
            Next::Exit(code) => return code,
            Next::Restart => continue,
            Next::AwaitSpace => {}
        }
        tokio::select! {
            biased;
            name = signals.next() => {
                tracing::info!(signal = name, "stopped while the disk was full");
                return ExitCode::SUCCESS;
            }
            () = wait_for_space(settings) => {}
        }
    }
}

/// The program's next step after one run of the server.
enum Next {
    Exit(ExitCode),
    Restart,
    AwaitSpace,
}

/// Waits for the `expected` data, and runs the server once. Notes what the next run must wait for.
async fn run_once(loaded: &Loaded, signals: &mut Signals, expected: &mut Option<Expected>) -> Next {
    let settings = &loaded.settings;
    let start = async {
        if let Some(expected) = &*expected {
            wait_for_data(settings, expected).await;
        }
        Server::start(settings.clone()).await
    };
    let started = tokio::select! {
        biased;
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            return Next::Exit(ExitCode::SUCCESS);
        }
        started = start => started,
    };
    let server = match started {
        Ok(server) => server,
        Err(StartError::Node(Unmounted(_))) => return Next::Restart,
        Err(error) => {
            report_error(settings, &format!("can't start: {error}"));
            return match error {
                StartError::WasOpen(_) => Next::Exit(WRONG_CONFIGURATION.into()),
                _ if error.is_full() => Next::AwaitSpace,
                _ => Next::Exit(CANNOT_START.into()),
            };
        }
    };
    // Release the memory used to read or replay the state.
    ringfence_allocator::give_back();
    tracing::info!(address = %server.address(), "clients are served");
    let ending = tokio::select! {
        biased;
        name = signals.next() => {
            tracing::info!(signal = name, "stopping; a second signal ends the process at once");
            None
        }
        Ending { message, stop } = server.failed() => {
            let what = if stop == Stop::Refused { "start" } else { "go on" };
            report_error(settings, &format!("can't {what}: {message}"));
            Some(stop)
        }
        never = announce(&server, loaded) => match never {},
    };
    // A volume that goes can show as any failure, and a signal may come before the member notices.
    let looked = tokio::spawn(timeout(STOP_TIMEOUT, server.node().expected()));
    if !stop(&server, signals).await {
        return Next::Exit(ExitCode::FAILURE);
    }
    *expected = looked.await.ok().and_then(Result::ok).flatten().or(expected.take());
    match ending {
        None => Next::Exit(ExitCode::SUCCESS),
        Some(_) if expected.as_ref().is_some_and(Expected::has_lost_data) => Next::Restart,
        Some(Stop::Replaced) => Next::Restart,
        Some(Stop::Full) => Next::AwaitSpace,
        Some(Stop::Refused) => Next::Exit(CANNOT_START.into()),
        Some(Stop::Failed) => Next::Exit(CANNOT_GO_ON.into()),
    }
}

/// Waits until the member's volumes and folders are in place, and says what is missing.
async fn wait_for_data(settings: &Settings, expected: &Expected) {
    let mut said = None;
    loop {
        let expected = expected.clone();
        let Ok(Some(reason)) = tokio::task::spawn_blocking(move || expected.review()).await else { break };
        if said.as_ref() != Some(&reason) {
            report_error(settings, &format!("waiting for its data, and then starting by itself: {reason}"));
            said = Some(reason);
        }
        tokio::time::sleep(DISK_POLL_INTERVAL).await;
    }
    if said.is_some() {
        tracing::info!("the data is in place");
    }
}

/// Waits until the disk has enough free space for a start. The running member then frees more.
async fn wait_for_space(settings: &Settings) {
    let wanted = enough(settings.node.disk_reserve_bytes).min(reclaim::START_BYTES);
    let what = match lacks_inodes(&settings.node.data) {
        true => "the data disk has free inodes (see df -i)".to_owned(),
        false => format!("{wanted} bytes are free on the data disk"),
    };
    report_error(settings, &format!("waiting until {what}; the server then restarts by itself"));
    let node = settings.node.clone();
    let _ = tokio::task::spawn_blocking(move || reclaim::while_stopped(&node)).await;
    loop {
        tokio::time::sleep(DISK_POLL_INTERVAL).await;
        let place = settings.node.data.clone();
        // If the free space can't be read, the next start reports the error.
        if !matches!(tokio::task::spawn_blocking(move || free_bytes(&place)).await, Ok(Ok(free)) if free < wanted) {
            break;
        }
    }
    tracing::info!("the disk has free space again");
}

/// Prints that the server is ready, and where its data is stored. Never returns.
async fn announce(server: &Server, loaded: &Loaded) -> std::convert::Infallible {
    let settings = &loaded.settings;
    let seen = server.ready().await;
    let leader = seen.leader.unwrap_or(0);
    tracing::info!(leader, term = seen.term, "ready");
    inform(&format!(
        "ringfenced is ready on {} (node {} of cluster {}, leader {leader})",
        server.address(),
        settings.node.id,
        settings.cluster,
    ));
    let until = if loaded.temporary.is_some() { ", until it stops" } else { "" };
    inform(&format!("its data are in {}{until}", data_dir(settings)));
    report_ports(server, settings);
    std::future::pending().await
}

/// Tells the operator what other machines can do here, and what is left to choose.
fn report_ports(server: &Server, settings: &Settings) {
    if let Some(why) = server.closed_port() {
        tracing::warn!(data_dir = %data_dir(settings), "{why}");
    }
    let address = server.address();
    if settings.client_tls.is_none() && !address.ip().is_loopback() {
        tracing::warn!(
            %address,
            "clients are served beyond this machine, and anyone on the network path can read passwords, keys and values: set \
             client_tls_cert and client_tls_key"
        );
    }
}

fn data_dir(settings: &Settings) -> std::path::Display<'_> {
    settings.data_dir().map_or_else(|| Path::new(""), PathBuf::as_path).display()
}

/// Stops the server. Returns false if a second signal interrupted the stop.
async fn stop(server: &Server, signals: &mut Signals) -> bool {
    tokio::select! {
        biased;
        name = signals.next() => {
            tracing::warn!(signal = name, "exiting at once");
            return false;
        }
        stopped = timeout(STOP_TIMEOUT, server.stop()) => {
            if stopped.is_err() {
                tracing::warn!("the graceful shutdown timed out; all acknowledged writes are on disk");
            }
        }
    }
    tracing::info!("stopped");
    true
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    stdin: mpsc::Receiver<()>,
    /// The first signal's name, and its time.
    first: Option<(&'static str, Instant)>,
}

impl Signals {
    /// Waits for the next signal and returns its name. Ignores an immediate repeat of the first
    /// signal. Cancel safe.
    async fn next(&mut self) -> &'static str {
        loop {
            let name = tokio::select! {
                biased;
                _ = self.terminate.recv() => "SIGTERM",
                _ = self.interrupt.recv() => "SIGINT",
                // After a signal, the end of standard input must not count as a second signal.
                Some(()) = self.stdin.recv(), if self.first.is_none() => "the end of standard input",
            };
            if !self.first.is_some_and(|(first, at)| is_echo(first, name, at.elapsed())) {
                self.first.get_or_insert((name, Instant::now()));
                return name;
            }
        }
    }
}

fn is_echo(first: &str, next: &str, after: Duration) -> bool {
    first == next && after < ECHO_TIME
}

/// Reports why the program exits, in the log format and regardless of the log level.
fn report_error(settings: &Settings, message: &str) {
    // Nobody can move a directory in a pod that keeps crashing.
    let needs_volume = message.contains(check::REPLACE) && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    let message = [message, if needs_volume { IN_KUBERNETES } else { "" }].concat();
    match settings.log_format {
        LogFormat::Text => complain(&format!("ringfenced: {message}")),
        LogFormat::Json => tracing::error!("{message}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_immediate_repeat_of_the_same_signal_is_ignored() {
        assert!(is_echo("SIGTERM", "SIGTERM", Duration::from_millis(4)));
        assert!(!is_echo("SIGTERM", "SIGINT", Duration::ZERO) && !is_echo("SIGINT", "SIGINT", ECHO_TIME));
    }
}
