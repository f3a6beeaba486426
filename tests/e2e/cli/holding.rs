//! Lock sets, hold limits and hand-overs on the command line.

use std::{collections::BTreeSet, fs, process::Stdio};

use ringfence_client::fence;
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    wait::{until, within},
};

use crate::{
    common::words,
    native::lock_sets::{TTL, queue_has},
};

#[tokio::test]
async fn a_command_gets_the_tokens_of_its_set_in_the_order_of_the_names() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let job = r#"set -- $RINGFENCE_TOKENS; test $1 = $RINGFENCE_TOKEN || exit 9
        for name in a s b; do "$0" lock validate $name $1 || exit; shift; done"#;
    let program = ringfence_harness::binaries::cli().to_str().unwrap();
    let run = [words("lock run a --and-shared s --and b --ttl 1h -- sh -c"), vec![job, program]].concat();
    assert_eq!(cli.text(&run).await.lines().count(), 3);
    queue_has(&cluster, "b", 0, 0).await;

    let held = cli.objects(&words("lock try b --and-shared s --detach --ttl 1h")).await;
    assert_eq!((&held[0]["mode"], &held[1]["mode"]), (&"exclusive".into(), &"shared".into()));
    let refused = cli.fails(74, &words("lock run a --and b --wait 0s -- true")).await;
    assert!(refused["message"].as_str().unwrap().starts_with("the lock set `a` + `b` is not free"), "{refused}");
    let twice = cli.fails(2, &words("lock run a --and c --and-shared a -- true")).await;
    assert!(twice["message"].as_str().unwrap().contains("\"a\" twice"), "{twice}");
    queue_has(&cluster, "a", 0, 0).await;
}

#[tokio::test]
async fn a_job_at_its_limit_is_stopped_and_its_lock_is_free_after_that() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    for command in ["lock run job", "once job"] {
        let line = format!("{command} --ttl 1h --max-hold 100ms -- sleep 600");
        let stopped = cli.fails(75, &words(&line)).await;
        assert!(stopped["message"].as_str().unwrap().contains("--max-hold 100ms"), "{stopped}");
        queue_has(&cluster, "job", 0, 0).await;
    }
    assert_eq!(cli.text(&words("once job --max-hold 1h -- echo again")).await, "again\n");

    // The job ignores TERM. Its grace period is longer than the lease, and longer than this test's
    // timeout.
    let stubborn = words("lock run job --ttl 3s --max-hold 500ms --grace 1h -- sh -c");
    cli.fails(75, &[stubborn, vec!["trap '' TERM; sleep 600"]].concat()).await;

    cli.fails(75, &words("lock acquire elsewhere --ttl 1h --max-hold 1ms")).await;
    let owners = cluster.client().await.locks().owners("elsewhere").await.unwrap();
    assert_eq!(owners.len(), 1, "work in another process gets the rest of the lease");
}

#[tokio::test]
async fn a_child_that_outlives_the_command_is_named_as_the_cause_of_an_exceeded_limit() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    // The shell exits at once. Its child ignores TERM, and gets KILL only after the `--max-hold`
    // limit has passed.
    let run = words("lock run job --ttl 1h --max-hold 4s --grace 5s -- sh -c");
    let failure = cli.fails(75, &[run, vec!["trap '' TERM; sleep 600 & exit 7"]].concat()).await;
    let cause = "--max-hold 4s: the command ended with exit code 7, but left processes running";
    assert!(failure["message"].as_str().unwrap().contains(cause), "{failure}");
    assert!(!failure["next"].as_str().unwrap().contains("overlapped"), "{failure}");
    queue_has(&cluster, "job", 0, 0).await;
}

#[tokio::test]
async fn a_leader_yields_after_its_command_has_ended_and_leads_again_later() {
    let cluster = TestCluster::start(1).await;
    let (cli, client, place) = (Cli::of(&cluster), cluster.client().await, tempfile::tempdir().unwrap());
    let job = "trap 'echo stopping >>log; until [ -e end ]; do sleep 0.05; done; exit' TERM
        echo leading >>log; while :; do sleep 0.05; done";
    let run = words("elect run e --value low --priority 1 --yield-after 10ms --ttl 1h --grace 1h -- sh -c");
    let mut low = cli.command(&[run, vec![job]].concat());
    let _low = low.current_dir(&place).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let log_is = async |wanted: &str| {
        let read = || fs::read_to_string(place.path().join("log")).unwrap_or_default();
        until(wanted, async || if read() == wanted { Ok(()) } else { Err(read()) }).await;
    };
    log_is("leading\n").await;

    let high = client.latch("e").priority(2).ttl(TTL).start();
    log_is("leading\nstopping\n").await;
    assert_eq!(client.election("e").leader().await.unwrap().leader.unwrap().value, "low");
    fs::write(place.path().join("end"), "").unwrap();
    within("the hand-over", high.wait_for_leadership()).await.unwrap();
    queue_has(&cluster, "e", 1, 1).await;
    assert!(cli.text(&words("lock show e")).await.contains("priority 1"));
    drop(high);
    log_is("leading\nstopping\nleading\n").await;
}

#[tokio::test]
async fn a_failing_command_ends_a_campaign_unless_it_keeps_going() {
    let cluster = TestCluster::start(1).await;
    let cli = Cli::of(&cluster);
    for (option, last_step, code, terms) in [
        ("", "exit 0", 7, 1),
        ("--keep-going", "exit 0", 0, 2),
        ("--keep-going", "kill -TERM $PPID; sleep 600", 143, 2),
    ] {
        let place = tempfile::tempdir().unwrap();
        let line = format!("elect run e --value v --ttl 1h {option} -- sh -c");
        let job = format!("echo $RINGFENCE_TOKEN; [ -e failed ] || {{ touch failed; exit 7; }}; {last_step}");
        let mut command = cli.command(&[words(&line), vec![job.as_str()]].concat());
        let output = within("the end", command.current_dir(&place).output()).await.unwrap();
        let tokens: BTreeSet<_> = str::from_utf8(&output.stdout).unwrap().lines().collect();
        assert_eq!((output.status.code(), tokens.len()), (Some(code), terms), "{output:?}");
        assert_eq!(str::from_utf8(&output.stderr).unwrap().contains("exit code 7"), terms > 1, "{output:?}");
        queue_has(&cluster, "e", 0, 0).await;
    }
}

#[tokio::test]
async fn a_set_that_loses_one_lock_does_not_release_the_others() {
    let cluster = TestCluster::start(1).await;
    let (cli, client) = (Cli::of(&cluster), cluster.client().await);
    let (mut holder, mut lines) = cli.start(&words("lock acquire a --and b --ttl 1h"));
    next(&mut lines).await;
    client.locks().force_release("b", next(&mut lines).await["token"].as_u64().unwrap()).await.unwrap();
    assert_eq!(within("the end", holder.wait()).await.unwrap().code(), Some(75));
    assert_eq!(client.locks().owners("a").await.unwrap().len(), 1);
}

#[tokio::test]
async fn the_sql_for_fences_needs_no_cluster() {
    let cluster = TestCluster::prepare(ringfence_cluster::Cluster::builder().nodes(1));
    let cli = Cli::of(&cluster);
    assert_eq!(cli.text(&words("fence sql PostgreSQL")).await, fence::postgres_script());
    assert_eq!(cli.object(&words("fence sql mysql")).await["sql"], fence::mysql_script());
}
