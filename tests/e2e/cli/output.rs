//! `ringfence` as scripts use it: JSON on standard output, reasons on standard error, exit codes.

use std::{collections::BTreeSet, process::Stdio};

use ringfence_harness::{
    TestCluster,
    cli::{Cli, next, printed},
    wait::{poll, within},
};
use ringfence_machine::processes::Table;
use serde_json::{Value, json};

use crate::common::write_file;

#[tokio::test]
async fn keys_and_transactions() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    assert_eq!(cli.object(&["kv", "put", "a/1", "one"]).await["revision"], 2);
    cli.text(&["kv", "put", "a/2", "two"]).await;
    assert_eq!(cli.text(&["kv", "get", "a/1", "--raw"]).await, "one");
    assert_eq!(cli.fails(3, &["kv", "get", "nothing"]).await["exit_code"], 3);
    let keys: Vec<Value> =
        cli.objects(&["kv", "list", "a/"]).await.into_iter().map(|mut kv| kv["key"].take()).collect();
    assert_eq!(keys, ["a/1", "a/2"]);
    let txn = ["kv", "txn", "--if", "version(a/1)=1", "--then", "put a/1 uno", "--then", "delete a/2"];
    assert_eq!(cli.object(&txn).await["succeeded"], true);
    assert_eq!(cli.run(&txn).await.status.code(), Some(3), "it doesn't hold a second time");
    let history = cli.objects(&["kv", "history", "a/2"]).await;
    assert_eq!(history.len(), 2, "{history:?}");
    assert_eq!(cli.object(&["kv", "delete", "a/", "--prefix"]).await["deleted"], 1);
    assert!(cli.objects(&["kv", "list"]).await.is_empty());
    assert_eq!(cli.fails(1, &["kv", "put", &"k".repeat(5000), ""]).await["error"], "LIMIT_EXCEEDED");
    cli.fails(2, &["kv", "put"]).await;
    cli.fails(2, &["no", "such", "thing"]).await;
}

#[tokio::test]
async fn watching() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    cli.text(&["kv", "put", "w/a", "1"]).await;
    cli.text(&["kv", "put", "w/a", "2"]).await;
    let past = cli.objects(&["watch", "w/", "--from", "1", "--count", "2"]).await;
    let reported: Vec<_> = past.iter().map(|event| (event["event"].clone(), event["value"].clone())).collect();
    assert_eq!(reported, [(json!("put"), json!("1")), (json!("put"), json!("2"))]);

    let (mut child, mut lines) = cli.start(&["watch", "w/", "--snapshot", "--count", "1"]);
    assert_eq!(next(&mut lines).await["event"], "snapshot_start");
    assert_eq!(next(&mut lines).await["value"], "2");
    assert_eq!(next(&mut lines).await["event"], "snapshot_end");
    cli.text(&["kv", "delete", "w/a"]).await;
    let event = next(&mut lines).await;
    assert_eq!((&event["event"], &event["key"]), (&json!("delete"), &json!("w/a")));
    assert!(within("the watch to end", child.wait()).await.unwrap().success());

    cli.text(&["kv", "compact", "3"]).await;
    let reason = cli.fails(1, &["watch", "w/", "--from", "1"]).await;
    assert!(reason["message"].as_str().is_some_and(|words| words.contains("compacted")), "{reason}");
}

#[tokio::test]
async fn advance_raises_the_revision_and_never_lowers_it() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    for revision in ["1800000000000000", "7"] {
        assert_eq!(cli.text(&["kv", "advance", revision]).await.trim(), "the revision is 1800000000000000");
    }
}

#[tokio::test]
async fn a_command_runs_while_the_lock_is_held() {
    let (_cluster, cli) = Cli::with_cluster(3).await;
    let run = |rest: &[&'static str]| [&["lock", "run", "l", "--"], rest].concat();
    let script = "test $RINGFENCE_LOCK = l && echo $RINGFENCE_TOKEN";
    let first: u64 = cli.text(&run(&["sh", "-c", script])).await.trim().parse().unwrap();
    let second: u64 = cli.text(&run(&["sh", "-c", script])).await.trim().parse().unwrap();
    assert!(second > first);
    assert_eq!(cli.run(&run(&["sh", "-c", "exit 7"])).await.status.code(), Some(7), "the command's own code");
    assert_eq!(cli.run(&run(&["sh", "-c", "kill -9 $$"])).await.status.code(), Some(137));
    assert_eq!(cli.run(&run(&["/no/such/program"])).await.status.code(), Some(127));
    assert_eq!(cli.run(&run(&["/"])).await.status.code(), Some(126));

    // While the lock is held, another caller fails, whether it waits a while or not at all.
    let (mut holder, mut lines) = cli.start(&["lock", "acquire", "l"]);
    let held = next(&mut lines).await;
    assert_eq!(held["event"], "acquired");
    let session = held["session"].as_str().unwrap().to_owned();
    let waiting = cli.run(&["lock", "run", "l", "--wait", "100ms", "--", "true"]).await;
    assert_eq!(waiting.status.code(), Some(74), "{waiting:?}");
    cli.fails(74, &["lock", "try", "l"]).await;
    let shown = cli.object(&["lock", "show", "l"]).await;
    assert_eq!((&shown["owners"][0]["session"], &shown["waiting"]), (&json!(session), &json!(0)));
    assert_eq!(cli.objects(&["lock", "list"]).await[0]["name"], "l");
    assert_eq!(cli.object(&["session", "show", &session]).await["session"], json!(session));

    // An operator closes the holder's session, and the holder reports the lost lock.
    assert_eq!(cli.object(&["session", "close", &session]).await["deleted"], 1);
    let status = within("the holder to notice", holder.wait()).await.unwrap();
    assert_eq!(status.code(), Some(75));
    cli.fails(3, &["session", "show", &session]).await;
    assert!(cli.objects(&["session", "list"]).await.is_empty(), "no command leaves a session behind");
}

#[tokio::test]
async fn a_command_whose_lock_is_lost_is_stopped() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    // The command ignores TERM, so only KILL ends it.
    let script = "trap '' TERM; echo '{\"token\":'$RINGFENCE_TOKEN',\"pid\":'$$'}'; while :; do sleep 1; done";
    let (mut child, mut lines) = cli.start(&["lock", "run", "l", "--grace", "100ms", "--", "sh", "-c", script]);
    let reported = next(&mut lines).await;
    let token = reported["token"].to_string();
    assert_eq!(cli.object(&["lock", "release", "l", "--token", &token, "--force"]).await["token"], reported["token"]);
    let status = within("the command to be stopped", child.wait()).await.unwrap();
    assert_eq!(status.code(), Some(75));
    let process = reported["pid"].to_string().parse().unwrap();
    assert_eq!(Table::OWN.find(process), None, "the command is gone");
    // A late write under the lost token is refused.
    let late = cli.run(&["kv", "put", "k", "late", "--holds", &format!("l={token}")]).await;
    assert_eq!(late.status.code(), Some(3), "{late:?}");
}

#[tokio::test]
async fn elections() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    assert_eq!(cli.run(&["elect", "leader", "e"]).await.status.code(), Some(3));
    let (mut observer, mut seen) = cli.start(&["elect", "observe", "e", "--count", "4"]);
    assert_eq!(next(&mut seen).await["leader"], Value::Null);
    let script = "echo $RINGFENCE_TOKEN; cat";
    let mut command = cli.command(&["elect", "run", "e", "--value", "ann", "--", "sh", "-c", script]);
    let mut candidate = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let leading = next(&mut seen).await;
    assert_eq!(leading["leader"]["value"], "ann");
    let mut lines = printed(&mut candidate);
    assert_eq!(next(&mut lines).await, leading["leader"]["token"]);
    assert_eq!(cli.text(&["elect", "leader", "e"]).await.trim(), "ann");
    // The leader proclaims a new value. Only the leader's own session may do that.
    let (session, token) = (leading["leader"]["session"].as_str().unwrap(), leading["leader"]["token"].to_string());
    let proclaimed = cli.object(&["elect", "proclaim", "e", "--value", "anna", "--session", session]).await;
    assert_eq!((&proclaimed["token"], &proclaimed["value"]), (&leading["leader"]["token"], &json!("anna")));
    let view = next(&mut seen).await;
    assert_eq!((&view["leader"]["value"], &view["leader"]["token"]), (&json!("anna"), &leading["leader"]["token"]));
    let foreign = cli.fails(3, &["elect", "proclaim", "e", "--value", "x", "--session", "1f", "--token", &token]).await;
    assert!(foreign["next"].as_str().is_some_and(|next| !next.is_empty()), "{foreign}");
    assert_eq!(cli.fails(3, &["elect", "proclaim", "e", "--value", "x", "--session", "1f"]).await["error"], "NOT_HELD");
    assert_eq!(cli.fails(2, &["elect", "proclaim", "e", "--value", "x"]).await["error"], "USAGE");
    // Closing the command's standard input makes the command exit, which ends the leadership.
    drop(candidate.stdin.take());
    assert!(within("the candidate to end", candidate.wait()).await.unwrap().success());
    assert_eq!(next(&mut seen).await["leader"], Value::Null);
    assert!(within("the observer to end", observer.wait()).await.unwrap().success());
}

#[tokio::test]
async fn the_cluster() {
    let (cluster, cli) = Cli::with_cluster(3).await;
    let status = cli.object(&["cluster", "status"]).await;
    assert_ne!(status["cluster_name"].as_str().unwrap(), "");
    let leader = status["leader"].as_u64().unwrap();
    let ids: BTreeSet<u64> =
        status["members"].as_array().unwrap().iter().map(|one| one["id"].as_u64().unwrap()).collect();
    assert_eq!(ids, BTreeSet::from([1, 2, 3]));
    assert!(ids.contains(&leader));
    assert_eq!(cli.objects(&["cluster", "members"]).await.len(), 3);
    let heir = leader % 3 + 1;
    // On a busy machine another member may win the election. The command then fails and is retried.
    cli.until_succeeds(&["cluster", "transfer-leader", &heir.to_string()]).await;
    cli.until_prints(&["cluster", "status"], |status| status["leader"] == heir).await;

    cluster.node(heir).kill().await.unwrap();
    cli.until_prints(&["cluster", "status"], |status| status["leader"].as_u64().is_some_and(|now| now != heir)).await;
    let status = cli.object(&["cluster", "status"]).await;
    let unreachable = status["members"].as_array().unwrap().iter().find(|one| one["id"] == heir).unwrap().clone();
    assert_eq!(unreachable["reachable"], false);
    assert!(unreachable["error"].as_str().is_some_and(|words| !words.is_empty()));

    // No member is running.
    cluster.kill_all().await.unwrap();
    let reason = cli.fails(69, &["--timeout", "500ms", "cluster", "status"]).await;
    assert_eq!(reason["exit_code"], 69, "{reason}");
}

#[tokio::test]
async fn a_program_without_a_login_learns_how_to_get_one() {
    let cluster = TestCluster::start(1).await;
    let (home, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let password: &str = &write_file(place.path(), "password", "wonderland\n");
    let cli = Cli::of(&cluster).at_home(home.path());
    cli.text(&["access", "on", "--admin", "alice", "--password-file", password]).await;
    let reported = cli.text(&["login", "alice", "--password-file", password]).await;
    assert!(reported.starts_with("logged in as alice, until 20"), "{reported}");
    let me = cli.object(&["whoami"]).await;
    assert!(me["until_wall_ms"].as_u64().is_some(), "{me}");

    // Reach the same member by another host name, without any login.
    let address = cluster.node(1).client_address();
    let local = address.replace("127.0.0.1", "LocalHost");
    Cli::plain(&local).at_home(home.path()).text(&["lock", "run", "l", "--", "true"]).await;
    let nobody = Cli::plain(address).at_home(place.path()).fails(1, &["lock", "run", "l", "--", "true"]).await;
    assert_eq!(nobody["error"], "FORBIDDEN");
    let message = nobody["message"].as_str().unwrap();
    let looked_in = place.path().join(".config/ringfence/tokens").display().to_string();
    assert!(
        message.starts_with(&format!("nobody is logged in for {address}")) && message.contains(&looked_in),
        "{message}"
    );
    let step = nobody["next"].as_str().unwrap();
    assert!(step.contains("ringfence login") && step.contains("--credentials"), "{step}");
    let missing = Cli::plain(address).fails(1, &["--credentials", "/no/such/token", "kv", "get", "k"]).await;
    assert!(missing["message"].as_str().unwrap().contains("/no/such/token can't be read"), "{missing}");

    // A renewed token outlives its first expiry. A token that isn't renewed is reported as expired.
    let (fresh, stale) = (place.path().join("fresh"), place.path().join("stale"));
    let login = ["login", "alice", "--password-file", password, "--for", "2s", "--out"];
    cli.text(&[&login[..], &[stale.to_str().unwrap()]].concat()).await;
    let (_renewer, mut lines) = cli.start(&[&login[..], &[fresh.to_str().unwrap(), "--renew"]].concat());
    let first = next(&mut lines).await["until_wall_ms"].as_u64().unwrap();
    assert!(next(&mut lines).await["until_wall_ms"].as_u64().unwrap() > first);
    let by = |file: &std::path::Path| ["--credentials".to_owned(), file.to_str().unwrap().to_owned()];
    let [option, file] = by(&stale);
    let list = async || cli.run(&["--json", &option, &file, "kv", "list"]).await;
    let ended = poll("the end of a token", list, |output| !output.status.success()).await;
    assert!(String::from_utf8_lossy(&ended.stderr).contains("the login of alice ended at"), "{ended:?}");
    let [option, file] = by(&fresh);
    cli.text(&[&option, &file, "kv", "list"]).await;
}

#[tokio::test]
async fn the_help_lists_the_extras_last() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let help = cli.text(&["help"]).await;
    let (before, after) = help.split_once("\nExtras:\n").expect("the extras have a heading");
    let rows = after.lines().take_while(|line| !line.is_empty());
    let extras: Vec<&str> = rows.filter_map(|row| row.split_whitespace().next()).collect();
    assert_eq!(extras, ["shards", "saga", "stream", "service", "upstream", "gateway"]);
    assert!(before.contains("\n  once "), "{help}");

    let completions = cli.text(&["completions", "fish"]).await;
    let pages = tempfile::tempdir().unwrap();
    cli.text(&["man-pages", pages.path().to_str().unwrap()]).await;
    for extra in extras {
        assert!(!before.contains(&format!("\n  {extra} ")), "{help}");
        assert!(completions.contains(&format!("-a \"{extra}\"")), "{extra}");
        assert!(pages.path().join(format!("ringfence-{extra}.1")).exists(), "{extra}");
    }
}
