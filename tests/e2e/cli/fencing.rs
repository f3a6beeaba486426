//! The writes of a command under a lock succeed only while that lock is held.

use ringfence_harness::{TestCluster, binaries, cli::Cli, raw::text, wait::within};

/// Runs a script under `holder`, and returns its output. In the script, `rf` is the `ringfence`
/// command, and `lose` ends the claim on `x` without ending the script.
async fn run(cli: &Cli, holder: &str, script: &str) -> String {
    let program = binaries::cli().display().to_string();
    let script = format!(
        "trap '' TERM; program='{program}'; rf() {{ \"$program\" \"$@\" 2>&1; }}
        lose() {{ rf lock release x >/dev/null; }}; {script}"
    );
    let words: Vec<_> = holder.split(' ').chain(["--ttl=1h", "--grace=1h", "--", "sh", "-c", &script]).collect();
    text(&within("the script", cli.command(&words).output()).await.unwrap().stdout)
}

#[tokio::test]
async fn a_former_holders_writes_are_refused_unless_they_are_unfenced() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let script = "rf kv txn --if 'absent(k)' --then 'put k held' --else 'put k held'; lose
        rf kv put k late; echo code $?
        rf kv delete k; echo code $?
        rf kv delete k --prefix --in-parts; echo code $?
        rf kv txn --if 'absent(k)' --else 'put k late'; echo code $?
        rf lock run inner -- \"$program\" kv put k late; echo code $?
        rf kv put cleaned $RINGFENCE_TOKEN --unfenced; echo code $?";
    for holder in ["lock run x", "lock run x --shared", "once x"] {
        let said = run(&cli, holder, script).await;
        let codes: Vec<_> = said.lines().filter_map(|line| line.strip_prefix("code ")).collect();
        assert_eq!(codes, ["3", "3", "3", "3", "3", "0"], "{holder}: {said}");
        assert_eq!(said.matches("--unfenced").count(), 5, "{holder}: {said}");
        assert_eq!(cli.text(&["kv", "get", "k"]).await, "held\n");
    }
}

#[tokio::test]
async fn a_fenced_transaction_answers_as_a_plain_one() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let said = run(&cli, "elect run x --value v", "rf --json kv txn --if 'exists(k)' --else 'put k v'; echo $?").await;
    let (answer, code) = said.trim_end().split_once('\n').unwrap();
    let answer: serde_json::Value = serde_json::from_str(answer).unwrap();
    assert_eq!(
        (code, answer["succeeded"].as_bool(), answer["results"][0]["put"].is_object()),
        ("3", Some(false), true)
    );
    assert_eq!(answer["revision"], cli.object(&["kv", "get", "k"]).await["mod_revision"]);
}

#[tokio::test]
async fn the_fence_follows_the_cluster_and_not_its_address() {
    let (own, cli) = Cli::with_cluster(1).await;
    let other = TestCluster::start(1).await;
    let alias = own.endpoints()[0].replace("127.0.0.1", "localhost");
    let put = |endpoint: &str| format!("rf --endpoints {endpoint} kv put k v >/dev/null; echo $?");
    let script = format!("{}; lose; {}; {}", put(&alias), put(&alias), put(&other.endpoints()[0]));
    assert_eq!(run(&cli, "lock run x", &script).await, "0\n3\n0\n");
}
