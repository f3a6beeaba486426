//! `ringfence shards`, with real commands.

use std::{fs, path::Path};

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{poll, until, within},
};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tokio::process::Child;

use crate::common::terminate;

/// A script that logs its start and its end. It begins with `cat`, which checks that standard input
/// is empty, and would block otherwise.
const JOB: &str = r#"cat; trap 'echo end $RINGFENCE_TOKEN >>$RINGFENCE_SHARE; exit' TERM
trap 'touch signalled' USR1
echo start $RINGFENCE_TOKEN $$ $PPID $RINGFENCE_SHARES >>$RINGFENCE_SHARE
while :; do sleep 1 & wait; done"#;

fn machine(cli: &Cli, place: &Path, options: &[&str], job: &str) -> Child {
    let mut command = cli.command(&[&["shards", "run", "reports"], options, &["--", "sh", "-c", job]].concat());
    command.current_dir(place).stdin(std::process::Stdio::piped()).spawn().unwrap()
}

fn pid(number: u32) -> Pid {
    Pid::from_raw(number.cast_signed()).unwrap()
}

fn log(place: &Path, share: u32) -> String {
    fs::read_to_string(place.join(share.to_string())).unwrap_or_default()
}

/// Returns what the command that runs for `share` has logged: its token, its process id, its
/// parent's process id, and the number of shares.
fn running(place: &Path, share: u32) -> Option<[u32; 4]> {
    let log = log(place, share);
    let numbers = log.lines().last()?.strip_prefix("start ")?.split(' ').map(|word| word.parse().unwrap());
    numbers.collect::<Vec<_>>().try_into().ok()
}

async fn runs_commands(place: &Path, machine: &Child, wanted: usize) {
    let read =
        async || (0..4).filter_map(|share| running(place, share)).filter(|job| Some(job[2]) == machine.id()).count();
    poll("the shares to move", read, |own| *own == wanted).await;
}

#[tokio::test]
async fn commands_spread_and_each_ends_before_its_successor_starts() {
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let (cli, place) = (Cli::of(&cluster), place.path());
    let options = ["--shares=4", "--ttl=5m", "--grace=1m"];
    let mut first = machine(&cli, place, &options, JOB);
    runs_commands(place, &first, 4).await;
    let second = machine(&cli, place, &options, JOB);
    runs_commands(place, &second, 2).await;
    terminate(&first);
    assert!(within("the first to end", first.wait()).await.unwrap().success());
    runs_commands(place, &second, 4).await;

    let shown = cli.objects(&["shards", "show", "reports"]).await;
    for share in 0..4 {
        let (log, row) = (log(place, share), &shown[share as usize]);
        assert!(log.lines().zip(["start", "end"].iter().cycle()).all(|(line, word)| line.starts_with(word)), "{log}");
        let [token, _, parent, shares] = running(place, share).unwrap();
        assert_eq!((&row["token"], shares), (&token.into(), 4));
        assert!(row["session_owner"].as_str().unwrap().contains(&format!("[{parent}]")), "{row}");
    }
    kill_process(pid(second.id().unwrap()), Signal::USR1).unwrap();
    until("the signal to be passed on", async || fs::metadata(place.join("signalled"))).await;

    let refusal = cli.fails(1, &["shards", "run", "reports", "--shares=5", "--", "true"]).await["message"].to_string();
    assert!(refusal.contains('4') && refusal.contains('5'), "{refusal}");
    cli.fails(2, &["shards", "run", "other", "--shares=0", "--", "true"]).await;
    cli.fails(2, &["shards", "run", "a~b", "--shares=1", "--", "true"]).await;
    cli.fails(127, &["shards", "run", "other", "--shares=1", "--", "no-such-program"]).await;
    cli.fails(3, &["shards", "show", "other"]).await;
}

#[tokio::test]
async fn a_command_restarts_after_a_crash_and_is_killed_when_its_share_is_lost() {
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let (cli, place) = (Cli::of(&cluster), place.path());
    let stubborn = "trap '' TERM; echo start $RINGFENCE_TOKEN $$ $PPID 1 >>0; exec sleep 600";
    let _machine = machine(&cli, place, &["--shares=1", "--ttl=5m", "--grace=500ms"], stubborn);
    let after = async |old| until("a command", async || running(place, 0).filter(|job| job[1] != old).ok_or(())).await;
    let [token, first, ..] = after(0).await;
    kill_process(pid(first), Signal::KILL).unwrap();
    let [same_token, second, ..] = after(first).await;
    assert_eq!(same_token, token);

    cli.text(&["lock", "release", "reports~shards/own/0000", "--force", "--token", &token.to_string()]).await;
    assert!(after(second).await[0] > token);
    assert!(test_kill_process(pid(second)).is_err(), "the command of the lost share still runs");
}

#[tokio::test]
async fn a_machine_whose_commands_keep_failing_rests_while_another_one_works() {
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let (cli, place) = (Cli::of(&cluster), place.path());
    let options = ["--shares=4", "--ttl=5m"];
    let broken = machine(&cli, place, &options, "touch failed; exit 7");
    until("a failure", async || fs::metadata(place.join("failed"))).await;
    let working = machine(&cli, place, &options, JOB);
    runs_commands(place, &working, 4).await;
    let resting = until("the rest to show", async || {
        cli.objects(&["shards", "show", "reports"]).await[0]["resting"].get(0).cloned().ok_or(())
    });
    let resting = resting.await.to_string();
    assert!(resting.contains("exit code 7") && resting.contains(&format!("[{}]", broken.id().unwrap())), "{resting}");

    terminate(&working);
    fs::remove_file(place.join("failed")).unwrap();
    until("the last machine to try again", async || fs::metadata(place.join("failed"))).await;
}
