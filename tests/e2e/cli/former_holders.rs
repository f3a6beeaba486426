//! No command writes for a former holder. Each command of `ringfence help` must be listed here.

use std::{collections::BTreeSet, process::Stdio};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    cli::{Cli, json_error, next_line, printed},
    raw::text,
    wait::within,
};
use serde_json::Value;

use crate::common::{path, terminate, words, write_file};

/// Each command that writes, with arguments. `+` parts the two, and capitals stand for values.
const WRITERS: &[&str] = &[
    "access off +",
    "access on + --admin root --password-file PASSWORD",
    "bench + put --clients 1 --duration 200ms --warmup 0s",
    "cluster add + 2 --client 127.0.0.1:1 --peer 127.0.0.1:2",
    "cluster promote + 2",
    "cluster remove + 2",
    "cluster transfer-leader +",
    "elect proclaim + other --value late --session SESSION",
    "elect resign + other --session SESSION",
    "gateway + front --listen 127.0.0.1:0",
    "gateway route delete + front bank",
    "gateway route put + front late --path /late --to bank",
    "import etcd + --from ETCD --prefix moved/",
    "import zookeeper + --from ZOOKEEPER",
    "kv advance + 1000000",
    "kv compact + 2",
    "kv delete + k",
    "kv delete + k --prefix --in-parts",
    "kv purge + k",
    "kv put + k late",
    "kv put + k late --holds other=TOKEN",
    "kv restore + k --revision 1 --yes",
    "kv txn + --file TXN",
    "lock permits + pool 3",
    "lock release + other --session SESSION",
    "lock release + other --token TOKEN --force",
    "monitor add + late",
    "monitor remove + late",
    "once + job -- true",
    "role delete + readers",
    "role put + late --read k",
    "role quota + readers --keys 1",
    "saga retry + order 1",
    "saga signal + order 1 approval",
    "saga skip + order 1",
    "saga start + order 2",
    "saga undo + order 1",
    "saga work + SAGA",
    "service run + bank --address 127.0.0.1:1 -- true",
    "session close + SESSION",
    "shards run + work --shares 1 -- true",
    "stream append + shop tea Sold 1",
    "stream follow + shop --consumer late -- true",
    "stream parked + shop mail 1-0 --dismiss",
    "stream parked + shop mail --retry",
    "stream reset + shop mail --to-start",
    "stream trim + shop --keep 1",
    "upstream + bank open",
    "user add + late --password-file PASSWORD",
    "user delete + anna",
    "user grant + anna readers",
    "user password + anna --password-file PASSWORD",
    "user revoke + anna readers",
    "zookeeper set-acl + / world:anyone:r",
];
/// These only take a claim of their own. The writes of their commands stay fenced.
const CLAIMANTS: &str = "elect run, lock acquire, lock run, lock try";
const READERS: &str = "access status, backup, backup inspect, can, cluster health, cluster members, cluster status, \
    cluster top, completions, elect leader, elect observe, exit-codes, fence sql, gateway route list, kv get, \
    kv history, kv list, lock history, lock list, lock show, lock validate, login, man-pages, monitor list, role list, \
    role show, saga list, saga show, service list, session list, session show, shards show, stream lag, stream list, \
    stream read, user list, watch, whoami";

/// A saga that waits, so that its run stays open.
const SAGA: &str = r#"format = 2
name = "order"
version = 1
step = [{ name = "approval", wait = "signal", timeout = "3d" }, { name = "charge", run = "bank:/charge" }]"#;

/// Lists the commands that `ringfence help` shows.
async fn all_commands(cli: &Cli) -> BTreeSet<String> {
    let mut commands = BTreeSet::new();
    let mut pending = vec![String::new()];
    while let Some(command) = pending.pop() {
        let help = cli.text(&words(format!("{command} -h").trim())).await;
        let lists = help.split("\n\n").filter(|part| part.starts_with("Commands:") || part.starts_with("Extras:"));
        let names = lists.flat_map(|list| list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()));
        let names = names.filter(|name| !["", "help"].contains(name));
        pending.extend(names.map(|name| format!("{command} {name}").trim().to_owned()));
        let usage = help.lines().find(|line| line.starts_with("Usage:")).unwrap();
        if !usage.ends_with("<COMMAND>") {
            commands.insert(command);
        }
    }
    commands
}

/// Returns the claims that a daemon inherits from this `run`, after the run has ended.
async fn inherited(cli: &Cli, holder: &str, is_lost: bool) -> String {
    let script = format!("printenv RINGFENCE_CLAIMS; exec sleep {}", if is_lost { 600 } else { 0 });
    let line = [words(holder), vec!["--ttl=1h", "--", "sh", "-c", &script]].concat();
    let mut run = cli.command(&line).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let claims = next_line(&mut printed(&mut run)).await;
    if is_lost {
        let claim = &serde_json::from_str::<Value>(&claims).unwrap()[0];
        let (name, token) = (claim["name"].as_str().unwrap(), claim["token"].to_string());
        cli.text(&["lock", "release", name, "--token", &token, "--force"]).await;
    }
    within("the run's end", run.wait()).await.unwrap();
    claims
}

/// Lets a worker take the saga's run, because an operator can't retry or skip it before that.
async fn begin_run(cli: &Cli, saga: &str) {
    let (mut worker, _lines) = cli.start(&["saga", "work", saga]);
    cli.until_prints(&words("saga show order 1"), |run| run["state"] != "waiting").await;
    terminate(&worker);
    within("the worker's end", worker.wait()).await.unwrap();
}

#[tokio::test]
async fn every_command_is_listed() {
    let writers = WRITERS.iter().map(|line| line.split(" +").next().unwrap());
    let listed: BTreeSet<_> = writers.chain(CLAIMANTS.split(", ")).chain(READERS.split(", ")).map(Into::into).collect();
    let all = all_commands(&Cli::plain("127.0.0.1:1")).await;
    assert_eq!(Vec::from_iter(all.symmetric_difference(&listed)), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_writes_for_a_former_holder() {
    let (cluster, source) =
        tokio::join!(TestCluster::start(1), TestCluster::of(Cluster::builder().nodes(1).zookeeper()));
    cluster.level().await;
    let (cli, client) = (Cli::of(&cluster), cluster.client().await);
    let other = client.lock("other").acquire().await.unwrap();
    let place = tempfile::tempdir().unwrap();
    let file = |name, text| write_file(place.path(), name, text);
    let values = [
        ("PASSWORD", file("password", "a long enough password")),
        ("SAGA", file("saga.toml", SAGA)),
        ("TXN", file("txn", r#"{"then": [{"put": {"key": "k", "value": "late"}}]}"#)),
        ("SESSION", format!("{:016x}", other.session().id())),
        ("TOKEN", other.token().to_string()),
        ("ETCD", source.node(1).client_address().to_owned()),
        ("ZOOKEEPER", source.node(1).zookeeper_address().unwrap().to_owned()),
    ];
    let expand = |line: &str| -> Vec<String> {
        let expand = |word: &str| values.iter().fold(word.to_owned(), |word, (name, value)| word.replace(name, value));
        line.split(' ').filter(|word| *word != "+").map(expand).collect()
    };
    let run = async |line: &str, claims: &str| {
        let mut command = cli.command(&["--json"]);
        within(line, command.args(expand(line)).env("RINGFENCE_CLAIMS", claims).output()).await.unwrap()
    };
    // The imports come first, because they need an empty cluster.
    let claims = inherited(&cli, "lock run x", true).await;
    let (imports, others): (Vec<&str>, Vec<&str>) = WRITERS.iter().partition(|line| line.starts_with("import"));
    let preparations = [
        "kv put k held",
        "role put readers --read k",
        "user add anna --password-file PASSWORD",
        "gateway route put front bank --path /bank --to bank",
        "saga start order 1",
        "stream append shop tea Added 1",
        "stream append shop tea Added 2",
        "stream reset shop mail --to-end --create",
        r#"kv put shop~stream/parked/mail/00000000000000000001-0000 {"position":{"revision":1,"index":0},"key":"","record":"","why":""}"#,
    ];
    let mut wrong = Vec::new();
    for (preparations, writers) in [(&[][..], imports), (&preparations[..], others)] {
        for line in preparations {
            let output = run(line, "").await;
            assert!(output.status.success(), "{line}: {output:?}");
        }
        if !preparations.is_empty() {
            begin_run(&cli, &expand("SAGA")[0]).await;
        }
        let state = async || [cli.objects(&["kv", "list"]).await, cli.objects(&["user", "list"]).await];
        let before = state().await;
        for line in writers {
            let output = run(line, &claims).await;
            let is_refused = output.status.code() == Some(3) && json_error(&output).to_string().contains("--unfenced");
            wrong.extend((!is_refused).then(|| format!("{line}: {}: {}", output.status, text(&output.stderr))));
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        assert_eq!(state().await, before);
    }
    for line in ["stream append shop tea Sold 1", "role delete readers", "once job -- true"] {
        let output = run(&format!("--unfenced {line}"), &claims).await;
        assert!(output.status.success(), "{line}: {output:?}");
    }
    assert!(run("cluster health", &claims).await.status.success());
}

#[tokio::test]
async fn a_daemons_new_run_drops_only_a_claim_that_was_released_after_its_command() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    cluster.level().await;
    let program = binaries::cli();
    let put = async |holder: &str, claims: &str| {
        let line = [holder.split_whitespace().collect(), vec![path(program), "kv", "put", "k", "v"]].concat();
        let line = if holder.is_empty() { &line[1..] } else { &line };
        within("the job", cli.command(line).env("RINGFENCE_CLAIMS", claims).output()).await.unwrap().status.code()
    };
    let released = inherited(&cli, "lock run deploy", false).await;
    let lost = inherited(&cli, "lock run deploy", true).await;
    let unknown = released.replace("deploy", "forgotten");
    for holder in ["lock run report --", "lock run deploy --", "elect run e --value v --", "once job --"] {
        assert_eq!(put(holder, &lost).await, Some(3), "{holder}");
        assert_eq!(put(holder, &unknown).await, Some(3), "{holder}");
        assert_eq!(put(holder, &released).await, Some(0), "{holder}");
    }
    assert_eq!(put("", &released).await, Some(3));
    assert_eq!(put("lock run report --unfenced --", &lost).await, Some(0));
}

#[tokio::test]
async fn a_command_may_release_its_locks_one_by_one() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let script = "trap '' TERM; \"$0\" lock release a && \"$0\" lock release b";
    let program = binaries::cli();
    let line = [words("lock run a --and b --ttl=1h --grace=1h -- sh -c"), vec![script, path(program)]].concat();
    assert_eq!(text(&cli.run(&line).await.stdout).matches("released").count(), 2);
}
