//! How `lock run` and `elect run` treat their child command. The tests cover outages, and commands
//! that are suspended, run as a background job, leave orphans, or start another `run`.

use std::{fs, process::Stdio};

use ringfence_harness::{
    binaries,
    cli::{Cli, Printed, next, next_line, printed},
    lacks_linux,
    wait::{poll, until, within},
};
use ringfence_machine::processes::{Process, State, Table};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Child,
};

use crate::common::{send_signal, terminate};

/// A script that prints its process id and waits forever.
const WAITING: &str = "echo '{\"pid\":'$$'}'; while :; do sleep 1; done";
/// A script that prints its process id and suspends itself, as Ctrl-Z would.
const STOPPED: &str = "echo '{\"pid\":'$$'}'; kill -STOP $$; while :; do sleep 1; done";

/// Returns a process's state and its parent's id, or `None` once the process is gone.
fn state(pid: i64) -> Option<(State, i64)> {
    Table::OWN.find(pid.try_into().unwrap()).map(|process| (process.state, process.parent.into()))
}

async fn until_stopped(pid: i64) {
    poll("the command to be stopped", async || state(pid), |state| matches!(state, Some((State::Stopped, _)))).await;
}

fn id(child: &Child) -> i64 {
    child.id().expect("it runs").into()
}

async fn pid(lines: &mut Printed) -> i64 {
    next(lines).await["pid"].as_i64().unwrap()
}

#[tokio::test]
async fn signals_end_a_command_that_is_stopped() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let lock: &[&str] = &["lock", "run", "l", "--", "sh", "-c", STOPPED];
    let elect: &[&str] = &["elect", "run", "l", "--value", "v", "--", "sh", "-c", STOPPED];
    for (arguments, asked, code) in [
        (lock, Signal::TERM, 143),
        (lock, Signal::INT, 130),
        (lock, Signal::QUIT, 131),
        (lock, Signal::USR1, 128 + Signal::USR1.as_raw()),
        (elect, Signal::TERM, 143),
    ] {
        let (mut child, mut lines) = cli.start(arguments);
        let command = pid(&mut lines).await;
        until_stopped(command).await;
        send_signal(id(&child), asked);
        let status = within("the command to end", child.wait()).await.unwrap();
        assert_eq!((status.code(), state(command)), (Some(code), None), "{asked:?}");
        assert_eq!(cli.object(&["lock", "show", "l"]).await["owning"], 0);
    }
}

#[tokio::test]
async fn a_stopped_subprocess_ends_with_its_command() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let script = format!("sh -c '{}' & wait", STOPPED.replace('\'', "'\\''"));
    let (mut child, mut lines) = cli.start(&["lock", "run", "l", "--", "sh", "-c", &script]);
    let part = pid(&mut lines).await;
    until_stopped(part).await;
    terminate(&child);
    assert_eq!(within("the command to end", child.wait()).await.unwrap().code(), Some(143));
    assert_eq!(state(part), None);
}

#[tokio::test]
async fn a_stopped_command_ends_when_its_lock_is_lost() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    for ignores in ["", "trap '' TERM; "] {
        let script = format!("{ignores}{STOPPED}");
        let (mut child, mut lines) = cli.start(&["lock", "run", "l", "--grace", "100ms", "--", "sh", "-c", &script]);
        let command = pid(&mut lines).await;
        until_stopped(command).await;
        let token = cli.object(&["lock", "show", "l"]).await["owners"][0]["token"].to_string();
        cli.text(&["lock", "release", "l", "--token", &token, "--force"]).await;
        let status = within("the command to be ended", child.wait()).await.unwrap();
        assert_eq!((status.code(), state(command)), (Some(75), None));
    }
}

/// Builds a command that runs `script` in a new pseudo-terminal, in a shell with job control.
fn in_terminal(cli: &Cli, script: &str) -> tokio::process::Command {
    let program = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";
    let mut command = cli.program("python3", &["-c", program, "sh", "-c", &format!("set -m; {script}")]);
    // Python copies its standard input to the terminal, so give it a pipe instead of the test's
    // input.
    command.env("CLI", binaries::cli()).stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

#[tokio::test]
async fn a_background_job_that_reads_from_the_terminal() {
    if lacks_linux("Python's `pty.spawn`, which can hang on macOS") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pid");
    let reading = format!("\"$CLI\" lock run l -- sh -c 'echo $$ >{}; exec cat'", file.display());
    let started = async || {
        let pid =
            until("the command to start", async || fs::read_to_string(&file).unwrap_or_default().trim().parse::<i64>());
        let pid = pid.await;
        fs::remove_file(&file).unwrap();
        pid
    };

    // The job is terminated while it waits for the terminal.
    let mut shell = in_terminal(&cli, &format!("{reading} & wait $!; exit $?")).spawn().unwrap();
    let command = started().await;
    until_stopped(command).await;
    send_signal(state(command).unwrap().1, Signal::TERM);
    let status = within("the shell to end", shell.wait()).await.unwrap();
    assert_eq!((status.code(), state(command)), (Some(143), None));
    assert_eq!(cli.object(&["lock", "show", "l"]).await["owning"], 0);

    // In the foreground the job gets the terminal, and Ctrl-D ends it.
    let mut shell = in_terminal(&cli, &format!("{reading} & read line; fg %1 >/dev/null; exit $?")).spawn().unwrap();
    let command = started().await;
    until_stopped(command).await;
    let mut keys = shell.stdin.take().unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut keys, b"on\n").await.unwrap();
    poll("the command to read", async || state(command), |state| matches!(state, Some((State::Running, _)))).await;
    tokio::io::AsyncWriteExt::write_all(&mut keys, b"\x04").await.unwrap();
    assert!(within("the shell to end", shell.wait()).await.unwrap().success());
}

#[tokio::test]
async fn orphans_of_a_command_leave_no_zombies() {
    if lacks_linux("adopting orphans") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    // Each `sleep` becomes an orphan, because its subshell exits at once.
    let script = format!("for each in 1 2 3 4 5; do (sleep 0.1 &); done; {WAITING}");
    let (mut child, mut lines) = cli.start(&["lock", "run", "l", "--", "sh", "-c", &script]);
    let command = pid(&mut lines).await;
    let parent = id(&child);
    until("the orphans to be collected", async || {
        let children = Table::OWN.all().into_iter().filter(|process| i64::from(process.parent) == parent);
        // A zombie has no command line, so it can't pass for the guard or the terminal's witness.
        let is_helper = |child: &Process| {
            let name = fs::read_to_string(format!("/proc/{}/cmdline", child.id)).unwrap_or_default();
            name == "cat\0" || name.starts_with("ringfence\0__guard\0")
        };
        let children: Vec<i64> = children.filter(|child| !is_helper(child)).map(|child| child.id.into()).collect();
        if children == [command] { Ok(()) } else { Err(children) }
    })
    .await;
    send_signal(command, Signal::KILL);
    assert_eq!(within("the command to end", child.wait()).await.unwrap().code(), Some(137), "its own status is kept");
}

#[tokio::test]
async fn a_waiter_has_its_guard_ready_and_replaces_one_that_dies() {
    if lacks_linux("finding the guard") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let (holder, mut lines) = cli.start(&["lock", "acquire", "l"]);
    next(&mut lines).await;
    let (waiter, mut lines) = cli.start(&["lock", "run", "l", "--", "sh", "-c", WAITING]);
    let guards = async || {
        let children = Table::OWN.all().into_iter().filter(|process| i64::from(process.parent) == id(&waiter));
        let words = |child: &i64| fs::read_to_string(format!("/proc/{child}/cmdline")).unwrap_or_default();
        children.map(|child| child.id.into()).filter(|child| words(child).contains("__guard")).collect::<Vec<i64>>()
    };
    let early = poll("a guard", &guards, |found| found.len() == 1).await;
    send_signal(early[0], Signal::KILL);
    send_signal(id(&holder), Signal::TERM);
    let command = pid(&mut lines).await;
    poll("another guard", &guards, |found| found.len() == 1 && *found != early).await;
    send_signal(id(&waiter), Signal::KILL);
    let has_ended = |state: &Option<(State, i64)>| matches!(state, None | Some((State::Zombie, _)));
    poll("the command to end", async || state(command), has_ended).await;
}

#[tokio::test]
async fn a_commands_arguments_are_not_published() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let (_child, mut lines) = cli.start(&["lock", "run", "l", "--", "sh", "-c", WAITING, "--password=hunter2"]);
    pid(&mut lines).await;
    let (_other, mut lines) = cli.start(&["elect", "run", "e", "--value", "v", "--", "sh", "-c", WAITING, "hunter2"]);
    pid(&mut lines).await;
    for question in [["session", "list"], ["lock", "list"], ["lock", "show"], ["elect", "leader"]] {
        let name = if question[0] == "elect" { "e" } else { "l" };
        let arguments = if question[1] == "list" { question.to_vec() } else { vec![question[0], question[1], name] };
        let answer = json!(cli.objects(&arguments).await).to_string();
        assert!(answer.contains("]: sh\"") && !answer.contains("hunter2"), "{answer}");
    }
}

#[tokio::test]
async fn a_run_within_a_run() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let program = binaries::cli().display().to_string();
    // The inner `lock run` must leave the outer election's environment variables usable.
    let script = format!(
        "'{program}' elect proclaim \"$RINGFENCE_ELECTION\" --value draining >&2 && '{program}' elect leader e"
    );
    let inside = ["lock", "run", "l", "--", "sh", "-c", &script];
    let outer = ["elect", "run", "e", "--value", "up", "--", &program];
    assert_eq!(cli.text(&[&outer[..], &inside].concat()).await, "draining\n");

    let nested = ["lock", "run", "l", "--", &program, "lock", "run", "l", "--", "true"];
    let said = String::from_utf8(cli.run(&nested).await.stderr).unwrap();
    assert!(said.contains("the wait would never end"), "{said}");

    // To release another client's lock, the caller must name that client's session. The token in
    // the environment belongs to the lock `l`, and must not be used for the lock `other`.
    let (mut holder, mut lines) = cli.start(&["lock", "acquire", "other"]);
    let held = next(&mut lines).await;
    let session = held["session"].as_str().unwrap();
    let outer = ["--json", "lock", "run", "l", "--", &program, "--json", "lock", "release", "other"];
    assert_eq!(cli.run(&outer).await.status.code(), Some(2), "nothing says whose it is");
    assert_eq!(cli.run(&[&outer[..], &["--force"]].concat()).await.status.code(), Some(2), "no token of it is known");
    let decimal = format!("{:019}", u64::from_str_radix(session, 16).unwrap());
    let released = cli.text(&[&outer[..], &["--session", &decimal]].concat()).await;
    let released: Value = serde_json::from_str(&released).unwrap();
    assert_eq!((&released["token"], &released["session"]), (&held["token"], &held["session"]));
    assert_eq!(within("the holder to notice", holder.wait()).await.unwrap().code(), Some(75));
}

#[tokio::test]
async fn followers_of_changes_report_an_outage_and_its_end() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let mut followers = Vec::new();
    for words in [["elect", "observe", "e"], ["watch", "k", "--snapshot"]] {
        let mut child = cli.command(&words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (mut lines, warnings) = (printed(&mut child), BufReader::new(child.stderr.take().unwrap()).lines());
        next_line(&mut lines).await;
        followers.push((warnings, child, lines));
    }
    let mut expect = async |text: &str| {
        for (warnings, ..) in &mut followers {
            while !within(text, warnings.next_line()).await.unwrap().unwrap().contains(text) {}
        }
    };
    cluster.node(1).kill().await.unwrap();
    expect("no changes arrive").await;
    cluster.revive(1).await;
    expect("answers again").await;
}

#[tokio::test]
async fn waits_survive_outages_and_candidates_campaign_again() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let (mut holder, mut lines) = cli.start(&["lock", "acquire", "l", "--ttl", "3s"]);
    next(&mut lines).await;
    let waiting = cli.command(&["lock", "run", "l", "--ttl", "3s", "--wait", "10m", "--", "echo", "ran"]);
    let endless = cli.command(&["lock", "run", "l", "--ttl", "3s", "--", "echo", "ran"]);
    let waiting = [waiting, endless].map(|mut command| command.stdout(Stdio::piped()).spawn().unwrap());
    cli.until_prints(&["lock", "show", "l"], |queue| queue["waiting"] == 2).await;
    let leading = format!("echo $RINGFENCE_TOKEN; {WAITING}");
    let (candidate, mut led) =
        cli.start(&["elect", "run", "e", "--value", "v", "--ttl", "3s", "--", "sh", "-c", &leading]);
    let first = next(&mut led).await.as_u64().unwrap();
    let command = pid(&mut led).await;

    cluster.node(1).kill().await.unwrap();
    assert_eq!(within("the holder to notice", holder.wait()).await.unwrap().code(), Some(75));
    until("the leader's command to be ended", async || state(command).map_or(Ok(()), Err)).await;
    let late = cli.command(&["--timeout", "100ms", "lock", "run", "m", "--wait", "10m", "--", "echo", "ran"]).output();
    let late = tokio::spawn(late);
    cluster.revive(1).await;

    for mut waiting in waiting {
        let output = within("the wait to end", async { waiting.wait().await }).await.unwrap();
        assert!(output.success(), "{output:?}");
    }
    let late = within("the late one to end", late).await.unwrap().unwrap();
    assert_eq!(String::from_utf8_lossy(&late.stdout), "ran\n", "{late:?}");
    let second = next(&mut led).await.as_u64().unwrap();
    assert!(second > first);

    terminate(&candidate);
    let ended = within("the candidate to end", candidate.wait_with_output()).await.unwrap();
    assert_eq!(ended.status.code(), Some(143));
}

#[tokio::test]
async fn a_deposed_candidate_campaigns_again() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let leading = format!("echo $RINGFENCE_TOKEN; {WAITING}");
    let (candidate, mut led) = cli.start(&["elect", "run", "e", "--value", "v", "--", "sh", "-c", &leading]);
    let first = next(&mut led).await.as_u64().unwrap();
    let command = pid(&mut led).await;
    cli.text(&["elect", "resign", "e", "--token", &first.to_string(), "--force"]).await;
    assert!(next(&mut led).await.as_u64().unwrap() > first);
    assert_eq!(state(command), None, "the one before has ended");
    pid(&mut led).await;
    terminate(&candidate);
    let ended = within("the candidate to end", candidate.wait_with_output()).await.unwrap();
    assert_eq!(ended.status.code(), Some(143));
}

#[tokio::test]
async fn a_candidate_with_a_wait_limit_exits_when_another_takes_over() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let (candidate, mut led) =
        cli.start(&["elect", "run", "e", "--value", "v", "--wait", "0s", "--", "sh", "-c", WAITING]);
    pid(&mut led).await;
    let (_other, mut lines) = cli.start(&["lock", "acquire", "e"]);
    cli.until_prints(&["lock", "show", "e"], |queue| queue["waiting"] == 1).await;
    let token = cli.object(&["elect", "leader", "e"]).await["leader"]["token"].to_string();
    cli.text(&["elect", "resign", "e", "--token", &token, "--force"]).await;
    next(&mut lines).await;
    let ended = within("the candidate to end", candidate.wait_with_output()).await.unwrap();
    assert_eq!(ended.status.code(), Some(75));
}

#[tokio::test]
async fn an_unbounded_wait_ends_if_no_member_ever_answers() {
    let ports = ringfence_cluster::ports::reserve(1).unwrap();
    let cli = Cli::plain(&format!("127.0.0.1:{}", ports[0].number()));
    for arguments in [&["lock", "run", "l"][..], &["elect", "run", "l", "--value", "v"], &["once", "l"]] {
        let arguments = [&["--timeout", "500ms"], arguments, &["--", "true"]].concat();
        assert_eq!(cli.fails(69, &arguments).await["error"], "UNAVAILABLE", "{arguments:?}");
    }
}

/// `--wait` also counts the time during which the cluster has no quorum.
#[tokio::test]
async fn an_outage_counts_as_waiting() {
    let (cluster, cli) = Cli::with_cluster(3).await;
    cluster.node(1).kill().await.unwrap();
    cluster.node(2).kill().await.unwrap();
    let arguments = ["--timeout", "200ms", "lock", "run", "l", "--wait", "1s", "--", "true"];
    assert_eq!(cli.fails(69, &arguments).await["error"], "UNAVAILABLE");
}

/// Later `scripts/cluster` commands reuse the server binary that `up` used. A fake `cargo` on the
/// `PATH` records any attempt to build another binary.
#[tokio::test]
async fn the_local_cluster_remembers_its_programs() {
    let directory = tempfile::tempdir().unwrap();
    let cargo = directory.path().join("cargo");
    fs::write(&cargo, "#!/bin/sh\necho built >>\"${0%/*}/called\"; exit 1\n").unwrap();
    fs::set_permissions(&cargo, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", directory.path().display(), std::env::var("PATH").unwrap());
    let script = async |arguments: &[&str], named: bool| {
        let mut command = tokio::process::Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/cluster"));
        command.arg("--directory").arg(directory.path().join("place")).args(arguments).env("PATH", &path);
        command.env("CARGO_TARGET_DIR", directory.path().join("target")).env_remove("RINGFENCED");
        if named {
            command.env("RINGFENCED", binaries::server());
        }
        within("the script to end", command.output()).await.unwrap()
    };
    let up = script(&["up", "--free-ports", "--nodes", "1"], true).await;
    // These commands run as if from another shell, without the environment that `up` had.
    let mut ended = Vec::new();
    for arguments in [&["kill", "1"][..], &["restart", "1"], &["wipe"]] {
        ended.push(script(arguments, false).await);
    }
    // No process may survive the test, even if the test fails.
    script(&["wipe"], true).await;
    assert!(up.status.success(), "{up:?}");
    assert!(ended.iter().all(|output| output.status.success()), "{ended:?}");
    assert!(!directory.path().join("called").exists(), "nothing is built");
}
