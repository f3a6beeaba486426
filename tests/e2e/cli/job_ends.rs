//! Ends a job in every way under every kind of hold, and compares the history with the table that
//! all languages share.

use std::{fs, future::pending, process::Stdio, time::Duration};

use futures::FutureExt as _;
use ringfence_client::{Client, HeldLock, WorkError};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next_line, printed},
    lacks_linux,
    raw::text,
    wait::{until, within},
};
use rustix::process::Signal;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
};

use crate::common::{path, send_signal, words};

const TABLE: &str = include_str!("../../data/jobs/ends.tsv");
/// The limit of a job that is held too long. Its work begins within this time.
const MAX_HOLD: Duration = Duration::from_secs(3);

/// Waits for the end of a lock's first hold, and returns the history's explanation.
async fn explanation(cli: &Cli, name: &str) -> String {
    until("the hold's end", async || {
        let first = cli.object(&["lock", "history", name]).await["holds"][0].clone();
        first["explanation"].as_str().filter(|_| first["ended"].is_string()).map(str::to_owned).ok_or(first)
    })
    .await
}

/// Shortens an explanation as the table does.
fn in_short(explanation: &str) -> String {
    let (verdict, detail) = explanation.split_once(':').unwrap_or((explanation, ""));
    let verdict = words(verdict)[0];
    if verdict == "lost" || detail.is_empty() { verdict.to_owned() } else { format!("{verdict}:{detail}") }
}

/// Does to a running job what another client does for this end.
async fn disturb(client: &Client, name: &str, end: &str, token: u64) {
    match end {
        "revoked" => drop(client.locks().force_release(name, token).await.unwrap()),
        "handed over" => client.lock(name).priority(9).acquire().await.unwrap().release().await.unwrap(),
        _ => {}
    }
}

async fn end_command(cli: &Cli, client: &Client, hold: &str, name: &str, end: &str) -> String {
    let command = match hold {
        "once command" => "once",
        "lock run" => "lock run",
        "elect run" => "elect run --value v --priority 1 --yield-after 10ms",
        _ => panic!("the table has a new kind of hold: {hold}"),
    };
    let work = match end {
        "returns" => "exit 0",
        "error" => "exit 3",
        "crash" => "kill -9 $$",
        _ => "while :; do sleep 1 & wait; done",
    };
    let limit = format!("--max-hold={}s", if end == "held too long" { MAX_HOLD.as_secs() } else { 3600 });
    let script = format!("trap 'exit 0' TERM INT HUP; echo $RINGFENCE_TOKEN; {work}");
    let line = [words(command), vec![name, "--ttl=1h", &limit, "--", "sh", "-c", &script]].concat();
    let mut holder = cli.command(&line).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = printed(&mut holder);
    disturb(client, name, end, next_line(&mut lines).await.parse().unwrap()).await;
    match end {
        "terminated" => send_signal(holder.id().unwrap(), Signal::TERM),
        "interrupted" => send_signal(holder.id().unwrap(), Signal::INT),
        "hung up" => send_signal(holder.id().unwrap(), Signal::HUP),
        _ => {}
    }
    explanation(cli, name).await
}

async fn work(lock: HeldLock, end: String, begun: mpsc::UnboundedSender<u64>) -> Result<(), WorkError> {
    let _ = begun.send(lock.token());
    match end.as_str() {
        "returns" => Ok(()),
        "error" => Err("planned".into()),
        "crash" => panic!("planned"),
        "handed over" => Err(lock.stopping().await.into()),
        _ => pending().await,
    }
}

async fn end_work(cli: &Cli, client: &Client, hold: &str, name: &str, end: &str) -> String {
    let (begun, mut tokens) = mpsc::unbounded_channel();
    let limit = if end == "held too long" { MAX_HOLD } else { Duration::from_secs(3600) };
    let its_end = end.to_owned();
    let job = move |lock| work(lock, its_end.clone(), begun.clone());
    let holder = tokio::spawn(match hold {
        "once" => client.once(name).with_lock(|lock| lock.max_hold(limit)).run(job).map(drop).boxed(),
        "block" => client.lock(name).max_hold(limit).run(job).map(drop).boxed(),
        "term" => {
            let candidate = client.election(name).candidate().max_hold(limit).priority(1).yield_after(Duration::ZERO);
            candidate.while_leading(move |term| job(HeldLock::clone(&term))).map(drop).boxed()
        }
        _ => panic!("the table has a new kind of hold: {hold}"),
    });
    disturb(client, name, end, within("the work's start", tokens.recv()).await.unwrap()).await;
    if end == "cancelled" {
        holder.abort();
    }
    let explanation = explanation(cli, name).await;
    holder.abort();
    explanation
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_tells_each_end_of_a_job_as_the_table_says() {
    // Without a handler here, the commands would ignore HUP if the test runs under `nohup`.
    let _handler = signal(SignalKind::hangup()).unwrap();
    let (cluster, client) = TestCluster::with_client(1).await;
    cluster.level().await;
    let cli = Cli::of(&cluster);
    let mut rows = TABLE.lines().filter(|line| !line.starts_with('#')).map(|line| line.split('\t').collect::<Vec<_>>());
    let holds = rows.next().unwrap();
    let mut wrong = Vec::new();
    for row in rows {
        let end = row[0];
        for (hold, expected) in holds.iter().zip(&row).skip(1).filter(|(_, expected)| **expected != "-") {
            let name = format!("{hold}/{end}");
            let said = match *hold {
                // No signal unwinds the work of a Rust program.
                "once" | "block" | "term" if matches!(end, "terminated" | "interrupted") => continue,
                "once" | "block" | "term" => end_work(&cli, &client, hold, &name, end).await,
                _ => end_command(&cli, &client, hold, &name, end).await,
            };
            wrong.extend((in_short(&said) != *expected).then(|| format!("{name}: {said}, and not {expected}")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn a_commands_last_processes_finish_under_its_lock() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("whole");
    cli.text(&words("stream append shop tea Sold 1")).await;
    // The last process waits until the shell is gone, and only then makes a fenced write.
    let script = "(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; \"$0\" kv put k v && touch \"$1\") >/dev/null &";
    let program = ringfence_harness::binaries::cli();
    for holder in ["once a", "lock run b", "elect run c --value v", "stream follow shop --consumer d"] {
        let line = [words(holder), vec!["--grace=1h", "--", "sh", "-c", script, path(program), path(&file)]];
        let _holder = cli.command(&line.concat()).spawn().unwrap();
        until(holder, async || fs::remove_file(&file)).await;
    }
}

#[tokio::test]
async fn a_process_that_outlasts_the_grace_is_named_and_the_run_counts() {
    if lacks_linux("the names of processes") {
        return;
    }
    let (cluster, cli) = Cli::with_cluster(1).await;
    cluster.level().await;
    let script = "sleep 600 & until [ \"$(cat /proc/$!/comm)\" = sleep ]; do :; done";
    for (holder, name) in [("once", "a"), ("lock run", "b")] {
        let output = cli.run(&[words(holder), vec![name, "--grace=200ms", "--", "sh", "-c", script]].concat()).await;
        assert!(output.status.success() && text(&output.stderr).contains("stopping sleep (process "), "{output:?}");
        let said = explanation(&cli, name).await;
        assert!(said.starts_with("succeeded") && said.ends_with("its holder stopped sleep"), "{said}");
    }
    assert_eq!(cli.text(&words("once a -- echo again")).await, "");
}
