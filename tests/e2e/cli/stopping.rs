//! Every process that a command has started ends before the command's lock does.

use std::{fs, process::Stdio};

use ringfence_harness::{
    TestCluster, binaries,
    cli::{Cli, Printed, next_line, printed},
    lacks_linux,
    wait::within,
};
use ringfence_machine::processes::{State, Table};
use rustix::process::Signal;
use tokio::{
    process::Child,
    signal::unix::{SignalKind, signal},
};

use crate::common::send_signal;

/// A command that prints its process id, and then waits.
const WORK: &str = "sh -c 'echo $$; exec sleep 600'";

/// Runs a shell script under a `ringfence` command such as `lock run x`. Standard error goes to a
/// pipe that nobody reads.
fn start(cli: &Cli, command: &str, script: &str) -> (Child, Printed) {
    let words: Vec<_> = command.split(' ').chain(["--ttl", "1h", "--", "sh", "-c", script]).collect();
    let mut child = cli.command(&words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = printed(&mut child);
    (child, lines)
}

fn is_running(pid: &str) -> bool {
    Table::OWN.find(pid.parse().unwrap()).is_some_and(|process| process.state != State::Zombie)
}

#[tokio::test]
async fn a_signal_ends_work_that_has_left_the_commands_process_group() {
    if lacks_linux("`timeout` and `setsid`") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let scripts = [
        format!("timeout 1h {WORK}; true"),
        format!("env -i timeout 1h {WORK}; true"),
        format!("(setsid {WORK} &); sleep 600"),
    ];
    for command in ["lock run x", "once y", "elect run z --value v", "shards run s --shares 1"] {
        for (script, signal) in scripts.iter().zip([Signal::TERM, Signal::ALARM, Signal::TERM]) {
            let (mut holder, mut lines) = start(&cli, command, script);
            let work = next_line(&mut lines).await;
            send_signal(holder.id().unwrap(), signal);
            within("the holder's end", holder.wait()).await.unwrap();
            assert!(!is_running(&work), "{command} -- {script}");
        }
    }
}

#[tokio::test]
async fn a_command_that_exits_by_itself_leaves_only_its_daemons_running() {
    if lacks_linux("`timeout` and `setsid`") {
        return;
    }
    let cluster = TestCluster::start(1).await;
    let (cli, place) = (Cli::of(&cluster), tempfile::tempdir().unwrap());
    let end = place.path().join("end");
    for (wrapper, stays) in [("timeout 1h", false), ("setsid", true)] {
        let script = format!("{wrapper} {WORK} & until rm {} 2>/dev/null; do sleep 0.02; done", end.display());
        let (mut holder, mut lines) = start(&cli, "lock run x", &script);
        let work = next_line(&mut lines).await;
        fs::write(&end, "").unwrap();
        assert!(within("the holder's end", holder.wait()).await.unwrap().success());
        assert_eq!(is_running(&work), stays, "{wrapper}");
        if stays {
            send_signal(work.parse::<u32>().unwrap(), Signal::KILL);
        }
    }
}

#[tokio::test]
async fn a_lost_share_is_stopped_while_standard_error_is_full() {
    if lacks_linux("GNU's `dd`") {
        return;
    }
    let cluster = TestCluster::start(1).await;
    let script = "dd if=/dev/zero of=/dev/fd/3 bs=1 oflag=nonblock 3>&2 2>/dev/null
        echo $$ $RINGFENCE_LOCK $RINGFENCE_TOKEN; exec sleep 600";
    let (_holder, mut lines) = start(&Cli::of(&cluster), "shards run s --shares 1", script);
    let first = next_line(&mut lines).await;
    let [work, lock, token] = first.split(' ').collect::<Vec<_>>()[..] else { panic!("{first}") };

    cluster.client().await.locks().force_release(lock, token.parse().unwrap()).await.unwrap();
    // The process regains the share, and starts the command again.
    next_line(&mut lines).await;
    assert!(!is_running(work));
}

#[tokio::test]
async fn a_job_that_exits_with_0_after_a_signal_runs_again() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    // Install a HUP handler. Otherwise, if the test runs under `nohup`, its child processes would
    // inherit the setting to ignore HUP.
    let _handler = signal(SignalKind::hangup()).unwrap();
    for signal in [Signal::HUP, Signal::TERM] {
        let (mut holder, mut lines) = start(&cli, "once job", "trap 'exit 0' HUP TERM; echo up; sleep 600 & wait");
        next_line(&mut lines).await;
        send_signal(holder.id().unwrap(), signal);
        assert_eq!(within("the holder's end", holder.wait()).await.unwrap().code(), Some(143));
    }
    assert_eq!(cli.text(&["once", "job", "--", "echo", "again"]).await, "again\n");
}

#[tokio::test]
async fn a_guard_that_prints_leaves_the_command_alone() {
    if lacks_linux("`/proc`") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    // The command writes to the guard's outputs, as a library that is preloaded there would.
    let script = "for guard in $(cat /proc/$PPID/task/*/children); do
        [ $guard = $$ ] || { echo loaded >/proc/$guard/fd/1; echo loaded >/proc/$guard/fd/2; echo printed; }
    done";
    let (mut holder, mut lines) = start(&cli, "lock run x", script);
    assert_eq!(next_line(&mut lines).await, "printed");
    assert!(within("the holder's end", holder.wait()).await.unwrap().success());
}

#[tokio::test]
async fn an_orphan_that_dies_of_a_real_time_signal_is_reaped() {
    if lacks_linux("real-time signals") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let script = "orphan=$(sleep 600 >/dev/null & echo $!); kill -40 $orphan
        while [ -e /proc/$orphan ]; do sleep 0.02; done; echo reaped";
    let (_holder, mut lines) = start(&cli, "lock run x", script);
    assert_eq!(next_line(&mut lines).await, "reaped");
}

#[tokio::test]
async fn an_orphan_without_its_environment_is_stopped_and_an_earlier_child_is_not() {
    if lacks_linux("`setsid`") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let script = format!("env -i setsid --fork {WORK}; echo adopted; sleep 600");
    let mut shell = cli.program("sh", &["-c", r#"sleep 600 & echo $!; exec "$@""#, "sh"]);
    shell.arg(binaries::cli()).args(["lock", "run", "x", "--ttl=1h", "--", "sh", "-c", &script]);
    let mut holder = shell.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = printed(&mut holder);
    let earlier = next_line(&mut lines).await;
    // Of the next two lines, the process id sorts first.
    let orphan = next_line(&mut lines).await.min(next_line(&mut lines).await);
    send_signal(holder.id().unwrap(), Signal::TERM);
    within("the holder's end", holder.wait()).await.unwrap();
    assert_eq!([is_running(&orphan), is_running(&earlier)], [false, true]);
    send_signal(earlier.parse::<u32>().unwrap(), Signal::KILL);
}
