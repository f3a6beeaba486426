//! `ringfence once`: each job succeeds exactly once, even if machines die or are suspended, leaders
//! are killed, or the state is full.

use std::{fs, path::PathBuf, process::Stdio};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    raw::text,
    wait::{until, within},
};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Child;

/// The job's script. It logs its token, waits for the file `end`, and then logs that it is done.
const JOB: &str =
    "echo begun $RINGFENCE_TOKEN $$ >>told; until [ -e end ]; do sleep 0.05; done; echo done $RINGFENCE_TOKEN >>told";

/// Simulated machines that share one directory, in which the jobs log their progress.
struct Fleet {
    cli: Cli,
    place: TempDir,
}

impl Fleet {
    fn of(cluster: &TestCluster) -> Self {
        Self { cli: Cli::of(cluster), place: tempfile::tempdir().unwrap() }
    }

    fn command(&self, options: &[&str], job: &str) -> tokio::process::Command {
        let mut command =
            self.cli.command(&[&["--json", "once", "nightly/1"], options, &["--", "sh", "-c", job]].concat());
        command.current_dir(self.place.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Starts `ringfence once` with the job, as one of the machines would.
    fn call(&self, options: &[&str]) -> Child {
        self.command(options, JOB).spawn().unwrap()
    }

    /// Runs `ringfence once` until it exits. Returns the exit code and the output.
    async fn run(&self, options: &[&str], job: &str) -> (Option<i32>, String) {
        ended(self.command(options, job).spawn().unwrap()).await
    }

    fn file(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    fn let_end(&self) {
        fs::write(self.file("end"), "").unwrap();
    }

    /// Returns the lines that the jobs have logged, each split into its verb (`begun` or `done`)
    /// and the numbers after it.
    fn reported(&self) -> Vec<(String, Vec<u64>)> {
        let reported = fs::read_to_string(self.file("told")).unwrap_or_default();
        let line = |line: &str| {
            let mut words = line.split(' ');
            (words.next().unwrap().to_owned(), words.map(|word| word.parse().unwrap()).collect())
        };
        reported.lines().map(line).collect()
    }

    /// Waits until `count` jobs have begun. Returns the token and process id of the last one.
    async fn begun(&self, count: usize) -> (u64, u64) {
        until("a job to begin", async || {
            let reported = self.reported();
            let begun: Vec<_> = reported.iter().filter(|(verb, _)| verb == "begun").collect();
            match begun.last() {
                Some((_, numbers)) if begun.len() == count => Ok((numbers[0], numbers[1])),
                _ => Err(reported.clone()),
            }
        })
        .await
    }

    /// The tokens under which the job has succeeded.
    fn succeeded(&self) -> Vec<u64> {
        self.reported().into_iter().filter(|(verb, _)| verb == "done").map(|(_, numbers)| numbers[0]).collect()
    }
}

fn pid(number: u64) -> Pid {
    Pid::from_raw(i32::try_from(number).unwrap()).unwrap()
}

async fn ended(call: Child) -> (Option<i32>, String) {
    let output = within("the call to end", call.wait_with_output()).await.unwrap();
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_succeeds_once_over_killed_machines_and_killed_leaders() {
    let cluster = TestCluster::start(3).await;
    let fleet = Fleet::of(&cluster);
    let mut doomed = fleet.call(&["--ttl", "3s"]);
    let (first, _) = fleet.begun(1).await;
    // The other callers wait for the first caller. Their TTL is long enough to outlast all leader
    // elections in this test.
    let others: Vec<Child> = (0..4).map(|_| fleet.call(&["--ttl", "1m"])).collect();
    fleet.cli.until_prints(&["lock", "show", "nightly/1"], |queue| queue["waiting"] == 4).await;
    let leader = cluster.leader().await;
    cluster.node(leader).kill().await.unwrap();
    doomed.kill().await.unwrap();
    let (second, _) = fleet.begun(2).await;
    assert!(second > first);
    // The leader changes again before the running job ends.
    cluster.revive(leader).await;
    cluster.node(cluster.leader().await).kill().await.unwrap();
    fleet.let_end();
    let mut ran = 0;
    for call in others {
        let (code, said) = ended(call).await;
        assert_eq!(code, Some(0), "{said}");
        ran += usize::from(said.is_empty());
        assert!(said.is_empty() || said.contains("\"finished_wall_ms\""), "{said}");
    }
    assert_eq!((ran, fleet.succeeded()), (1, vec![second]));
    // Later callers return at once, without running the job.
    let (code, said) = fleet.run(&["--wait", "0s"], "echo again").await;
    assert!(code == Some(0) && said.contains("ringfence[") && !said.contains("again"), "{code:?} {said}");
    assert!(fleet.cli.text(&["kv", "get", "nightly/1~once"]).await.starts_with("done "));
}

#[tokio::test]
async fn a_suspended_machine_leaves_the_job_to_others() {
    let cluster = TestCluster::start(1).await;
    let fleet = Fleet::of(&cluster);
    let suspended = fleet.call(&["--ttl", "3s"]);
    let (first, job) = fleet.begun(1).await;
    let machine = pid(suspended.id().unwrap().into());
    kill_process(machine, Signal::STOP).unwrap();
    kill_process_group(pid(job), Signal::STOP).unwrap();
    let other = fleet.call(&["--ttl", "1m"]);
    let (second, _) = fleet.begun(2).await;
    assert!(second > first);
    // The resumed machine notices that it has lost the lock.
    kill_process(machine, Signal::CONT).unwrap();
    let (code, said) = ended(suspended).await;
    assert!(code == Some(75) && said.contains("LOCK_LOST"), "{code:?} {said}");
    fleet.let_end();
    assert_eq!(ended(other).await, (Some(0), String::new()));
    assert_eq!(fleet.succeeded(), [second]);
}

#[tokio::test]
async fn a_failed_run_is_left_to_the_next_caller() {
    let cluster = TestCluster::start(1).await;
    let fleet = Fleet::of(&cluster);
    assert_eq!(fleet.run(&[], "exit 3").await, (Some(3), String::new()));
    assert_eq!(fleet.run(&[], "kill -9 $$").await.0, Some(137));
    assert_eq!(fleet.run(&[], "exec /no/such/program").await.0, Some(127));
    assert!(fleet.cli.objects(&["kv", "list"]).await.is_empty(), "a failed run leaves nothing behind");

    let running = fleet.call(&[]);
    let (token, _) = fleet.begun(1).await;
    let (code, said) = fleet.run(&["--wait", "0s"], "echo again").await;
    assert!(code == Some(74) && said.contains("LOCK_HELD"), "{code:?} {said}");
    assert_eq!(fleet.cli.object(&["lock", "show", "nightly/1"]).await["owners"][0]["token"], json!(token));
    fleet.let_end();
    assert_eq!(ended(running).await.0, Some(0));
    let reported = fleet.cli.command(&["once", "nightly/1", "--", "echo", "again"]).output().await.unwrap();
    assert!(reported.status.success() && reported.stdout.is_empty(), "{reported:?}");
    assert!(text(&reported.stderr).contains("has succeeded before, at 20"), "{reported:?}");
    let reported = fleet.cli.command(&["once", "nightly/1", "--quiet", "--", "echo", "again"]).output().await.unwrap();
    assert!(reported.status.success() && reported.stdout.is_empty() && reported.stderr.is_empty(), "{reported:?}");

    // A job with another name runs separately. Deleting the key that marks a job as done lets the
    // job run again.
    assert_eq!(fleet.cli.text(&["once", "nightly/2", "--", "echo", "first"]).await, "first\n");
    fleet.cli.text(&["kv", "delete", "nightly/1~once"]).await;
    assert_eq!(fleet.run(&[], "echo again").await, (Some(0), "again\n".to_owned()));
}

#[tokio::test]
async fn a_full_state_refuses_a_run_and_repeats_none() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await;
    let fleet = Fleet::of(&cluster);
    let running = fleet.call(&["--ttl", "1m"]);
    fleet.begun(1).await;
    let mut node = cluster.raw(1);
    for size in [100_000, 1000, 1] {
        let mut number = 0;
        while node.put(&format!("{size}/{number}"), &"v".repeat(size)).await.is_ok() {
            number += 1;
        }
    }
    // The running job can still record its success.
    fleet.let_end();
    assert_eq!(ended(running).await, (Some(0), String::new()));
    let (code, said) = fleet.run(&[], "echo again").await;
    assert!(code == Some(0) && !said.contains("again"), "{code:?} {said}");
    let refused = fleet.cli.fails(1, &["once", "nightly/2", "--", "touch", "/no/such/directory/x"]).await;
    assert_eq!(refused["error"], "STATE_FULL", "the job didn't run: {refused}");
}

#[tokio::test]
async fn a_success_that_the_cluster_did_not_record_is_reported() {
    let cluster = TestCluster::start(1).await;
    let fleet = Fleet::of(&cluster);
    let cut_off = fleet.call(&["--ttl", "3s"]);
    fleet.begun(1).await;
    cluster.node(1).kill().await.unwrap();
    fleet.let_end();
    let (code, said) = ended(cut_off).await;
    // On a slow machine the lock is lost before the job has ended.
    let reported = [(Some(76), "UNKNOWN"), (Some(75), "LOCK_LOST")];
    assert!(reported.iter().any(|(expected, word)| code == *expected && said.contains(word)), "{code:?} {said}");
    assert!(said.contains("the next caller runs it again"), "{said}");
    cluster.revive(1).await;
    assert_eq!(fleet.run(&[], "echo again").await, (Some(0), "again\n".to_owned()));
}

#[tokio::test]
async fn a_caller_that_skips_exits_with_0_while_another_runs_the_job() {
    let cluster = TestCluster::start(1).await;
    let fleet = Fleet::of(&cluster);
    let first = fleet.call(&["--ttl=1h", "--skip-if-busy"]);
    fleet.begun(1).await;
    let (code, output) = fleet.run(&["--skip-if-busy"], "exit 3").await;
    assert_eq!(code, Some(0), "{output}");
    assert!(output.contains(r#""skipped":true"#), "{output}");
    fleet.let_end();
    assert_eq!(ended(first).await.0, Some(0));
}
