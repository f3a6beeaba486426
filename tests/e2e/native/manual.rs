//! Runs the examples of `docs/locks.md`.

use std::{fs, os::unix::fs::PermissionsExt, process::Stdio, time::Duration};

use ringfence_client::{Client, Op, Result, Term, Txn, WorkError};
use ringfence_harness::{TestCluster, binaries, cli::printed, raw::text, skip, wait::within};
use tokio::{process::Command, sync::mpsc};

use super::lock_sets::{TTL, queue_has};

const MANUAL: &str = include_str!("../../../docs/locks.md");

fn examples(language: &str) -> Vec<&'static str> {
    MANUAL.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language)).collect()
}

async fn write_report(_token: u64) -> Result<()> {
    Ok(())
}

async fn longest_hold(client: &Client) -> Result<()> {
    let lock = client.lock("report").max_hold(Duration::from_secs(3600));
    lock.run(|lock| write_report(lock.token())).await?;
    Ok(())
}

async fn several_locks(client: &Client) -> Result<()> {
    let locks = client.lock_all(["account/1", "account/2"]).and_shared("schema").acquire().await?;
    let transfer = Txn::new().then(Op::put("balance/1", "90")).then(Op::put("balance/2", "110"));
    locks.kv().txn(transfer).await?; // It fails unless all three are still held.
    println!("the token of account/2 is {:?}", locks.token_of("account/2"));
    locks.release().await?;
    Ok(())
}

async fn hand_over<W>(client: &Client, yield_after: Duration, schedule: impl Fn(Term) -> W) -> Result<(), WorkError>
where
    W: Future<Output = Result<(), WorkError>>,
{
    let candidate = client.election("scheduler").candidate().priority(10);
    candidate.yield_after(yield_after).while_leading(schedule).await?;
    Ok(())
}

async fn find_owner(client: &Client) -> Result<()> {
    for owner in client.locks().owners("report").await? {
        println!("{} holds it with token {}", owner.session_owner, owner.token);
    }
    Ok(())
}

#[tokio::test]
async fn the_rust_examples_run() {
    let words = |code: &str| code.split_whitespace().collect::<Vec<_>>().join(" ");
    let examples = examples("rust");
    assert_eq!(examples.len(), 4);
    for example in examples {
        assert!(words(include_str!("manual.rs")).contains(&words(example)), "this file lacks {example}");
    }
    let (_cluster, client) = TestCluster::with_client(1).await;
    longest_hold(&client).await.unwrap();
    several_locks(&client).await.unwrap();
    find_owner(&client).await.unwrap();

    let (terms, mut begun) = mpsc::unbounded_channel();
    let schedule = |term: Term| {
        terms.send(term.token()).unwrap();
        async move { Err(term.stopping().await.into()) }
    };
    let rival = async {
        begun.recv().await.unwrap();
        let better = client.lock("scheduler").priority(11).ttl(TTL).acquire().await.unwrap();
        let token = better.token();
        better.release().await.unwrap();
        assert!(begun.recv().await.unwrap() > token);
    };
    tokio::select! {
        ended = hand_over(&client, Duration::ZERO, schedule) => panic!("{ended:?}"),
        () = within("two hand-overs", rival) => {}
    }
}

#[tokio::test]
async fn the_shell_examples_run() {
    let cluster = TestCluster::start(1).await;
    cluster.leader().await;
    let place = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(binaries::cli(), place.path().join("ringfence")).unwrap();
    // Let a shell write the scripts. If this process wrote them, a forked child could still hold a
    // script open for writing, and running that script would fail with ETXTBSY.
    let scripts = "for job in report.sh move.sh server; do echo 'echo $RINGFENCE_TOKENS' >$job; done";
    assert!(Command::new("sh").args(["-c", scripts]).current_dir(&place).status().await.unwrap().success());
    for job in ["report.sh", "move.sh", "server"] {
        fs::set_permissions(place.path().join(job), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let examples = examples("sh");
    assert_eq!(examples.len(), 10);
    // The README doesn't ask for curl.
    let has_curl = Command::new("curl").arg("--version").output().await.is_ok();
    if !has_curl {
        skip("the HTTP examples need curl");
    }
    for example in examples.into_iter().filter(|example| has_curl || !example.contains("curl ")) {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec {}", example.trim())]).current_dir(&place).env_clear();
        command.env("PATH", format!("{}:{}", place.path().display(), std::env::var("PATH").unwrap()));
        command.env("HOME", place.path()).env("RINGFENCE_ENDPOINTS", cluster.endpoints().join(","));
        command.env("api", format!("http://{}/v1", cluster.node(1).client_address()));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let first_line = if example.contains("/hold?") {
            let mut curl = command.spawn().unwrap();
            let mut lines = printed(&mut curl);
            within(example, lines.next_line()).await.unwrap().unwrap()
        } else {
            let output = within(example, command.output()).await.unwrap();
            assert!(output.status.success(), "{example}: {output:?}");
            text(&output.stdout)
        };
        let tokens = first_line.split_whitespace().filter(|word| word.parse::<u64>().is_ok()).count();
        match example {
            _ if example.contains("account/2") => assert_eq!(tokens, 3, "{example}: {first_line}"),
            _ if example.contains(" run ") || example.contains("/hold?") => assert_eq!(tokens, 1, "{first_line}"),
            _ => assert!(first_line.contains("report"), "{example}: {first_line}"),
        }
        queue_has(&cluster, "report", 0, 0).await;
    }
}
