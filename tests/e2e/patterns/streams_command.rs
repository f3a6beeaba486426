//! `ringfence stream`, with real commands.

use std::{fs, path::Path};

use ringfence_harness::{
    TestCluster,
    cli::{Cli, next_line},
    wait::{poll, until, within},
};
use ringfence_machine::processes::{State, Table};
use ringfence_patterns::{Event, Expected, Streams};
use rustix::process::Signal;
use serde_json::json;

use crate::common::{send_signal, terminate, words};

#[tokio::test]
async fn the_example_builds_a_state_and_a_read_model() {
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let cli = Cli::of(&cluster);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/patterns/stock.sh");
    // `lock run` tells the script where the cluster is.
    let mut command = cli.command(&["lock", "run", "example", "--", "sh", script]);
    let programs = Path::new(command.as_std().get_program()).parent().unwrap().display().to_string();
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap())).current_dir(&place);
    let output = within("the example", command.output()).await.unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("in stock: 8\ntea: only 1 left\nin stock: 4\n"), "{output:?}");
}

#[tokio::test]
async fn appends_are_whole_and_reads_name_what_is_missing() {
    let (cluster, file) = (TestCluster::start(1).await, tempfile::NamedTempFile::new().unwrap());
    let cli = Cli::of(&cluster);
    let append = ["stream", "append", "shop", "tea", "--expect=0", "--file", file.path().to_str().unwrap()];
    fs::write(&file, "{\"kind\":\"A\"}\n{\"kind\":\"B\",\"dta\":1}\n").unwrap();
    assert!(cli.fails(2, &append).await["message"].to_string().contains("line 2"));
    fs::write(&file, "\u{feff}{\"kind\":\"A\"}\r\n{\"kind\":\"B\",\"data\":[\r\n123456789012345678901234]}").unwrap();
    assert_eq!(cli.object(&append).await["version"], 2);
    cli.fails(3, &append).await;
    cli.fails(2, &words("stream append shop tea C nonsense")).await;

    let first = cli.object(&words("stream follow shop --count 1")).await["position"].as_str().unwrap().to_owned();
    assert_eq!(cli.object(&words(&format!("stream follow shop --count 1 --after {first}"))).await["kind"], "B");
    assert_eq!(cli.object(&words("stream read shop tea --to 1")).await["kind"], "A");
    Streams::at(&cluster.client().await, "shop").retain(1).await.unwrap();
    assert!(cli.fails(3, &words("stream read shop tea")).await["next"].to_string().contains("--from 2"));
    assert!(cli.text(&words("stream read shop tea --from 2")).await.contains("123456789012345678901234]"));
}

#[tokio::test]
async fn a_consumer_waits_out_an_outage_and_gets_a_parked_event_again() {
    const JOB: &str = r#"case $RINGFENCE_EVENT in
        *Poison*) [ -e cured ] || exit 1 ;;
        *Down*) echo >>outages; [ $(wc -l <outages) -gt 3 ] || exit 75 ;;
        *) exit ;;
    esac
    echo "$RINGFENCE_EVENT" >>handled"#;
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let (cli, place) = (Cli::of(&cluster), place.path());
    for kind in ["Poison", "Down", "Last"] {
        cli.text(&["stream", "append", "shop", "tea", kind]).await;
    }
    cli.fails(3, &words("stream parked shop mail")).await;
    // Start each consumer with only one attempt left. The first event fails and is therefore
    // parked. The second event would be parked too, if an outage wrongly counted as an attempt.
    let streams = Streams::at(&cluster.client().await, "shop");
    let revisions: Vec<_> = streams.read("tea", 1).await.unwrap().iter().map(|event| event.revision()).collect();
    let begin_at = async |revision| {
        let position = format!(r#"{{"revision":{revision},"index":0,"attempts":9}}"#);
        cli.text(&["kv", "put", "shop~stream/at/mail", &position]).await;
        let follow =
            [&words("stream follow shop --consumer mail --park-after 10 --ttl 5m -- sh -c")[..], &[JOB]].concat();
        cli.command(&follow).current_dir(place).spawn().unwrap()
    };
    let parked = async |count| {
        let read = async || cli.objects(&words("stream parked shop mail")).await;
        poll("the parked events", read, |parked| parked.len() == count).await
    };
    let mut first = begin_at(revisions[0]).await;
    assert!(parked(1).await[0]["why"].to_string().contains("exit code 1"));
    terminate(&first);
    assert!(within("the consumer to end", first.wait()).await.unwrap().success());

    let _ = ["outages", "handled"].map(|name| fs::remove_file(place.join(name)));
    let _second = begin_at(revisions[1]).await;
    until("the outage to end", async || fs::metadata(place.join("handled"))).await;
    // Only the parked copy of the event is left.
    until("the first event to be deleted", async || {
        streams.retain(1).await.unwrap();
        (streams.read("tea", 1).await.unwrap()[0].version() > 1).then_some(()).ok_or(())
    })
    .await;
    fs::write(place.join("cured"), "").unwrap();
    assert_eq!(cli.objects(&words("stream parked shop mail --retry")).await.len(), 1);
    parked(0).await;
    assert_eq!(fs::read_to_string(place.join("handled")).unwrap().matches("Poison").count(), 1);
}

#[tokio::test]
async fn a_consumer_keeps_to_its_stream_and_operators_see_move_and_remove_it() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let one = async |line: &str| cli.object(&words(&format!("stream {line}"))).await;
    let fails =
        async |code, line: &str| cli.fails(code, &words(&format!("stream {line}"))).await["message"].to_string();
    for stream in ["orders", "returns", "orders", "orders"] {
        one(&format!("append shop {stream} Placed")).await;
    }
    let mut consumer = cli.command(&words("stream follow shop orders --consumer mail -- true")).spawn().unwrap();
    until("the consumer to catch up", async || {
        cli.objects(&words("stream lag shop")).await.pop().filter(|mail| mail["lag"] == 0).ok_or(())
    })
    .await;
    for other in ["returns", ""] {
        assert!(fails(1, &format!("follow shop {other} --consumer mail -- true")).await.contains("another name"));
    }
    assert!(fails(1, "reset shop mail --to-start").await.contains("stop it first"));
    terminate(&consumer);
    within("the consumer to end", consumer.wait()).await.unwrap();

    assert_eq!(one("reset shop mail --to-start").await["lag"], 3);
    let first = one("follow shop --count 1").await["position"].as_str().unwrap().to_owned();
    one(&format!("reset shop mail --after {first}")).await;
    let lag = one("lag shop mail").await;
    assert!(lag["lag"] == 2 && lag["after"] == first && lag["oldest_wall_ms"].as_u64() > Some(0), "{lag}");
    assert_eq!(one("trim shop --keep 1").await, json!({"deleted": 1, "held": 1}));
    fails(2, "reset shop mail --after 99999999999999999-0").await;
    for mistyped in ["reset shop mial --to-end", "lag shop mial", "trim shop order --keep 1"] {
        fails(3, mistyped).await;
    }
    assert_eq!(one("reset shop audit --to-end --create").await["lag"], 0);
    one("reset shop mail --remove").await;
    assert_eq!(one("trim shop orders --through 9").await, json!({"deleted": 1, "held": 0}));
    let listed = cli.objects(&words("stream list shop")).await;
    assert_eq!((listed.len(), &listed[0]), (2, &json!({"stream": "orders", "first": 3, "last": 3, "events": 1})));
    for (to, warns) in [(format!("--after {first}").as_str(), true), ("--to-start", true), ("--to-end", false)] {
        let reset = format!("stream reset shop audit {to}");
        let said = cli.command(&words(&reset)).stderr(std::process::Stdio::piped()).output().await.unwrap();
        assert_eq!(String::from_utf8_lossy(&said.stderr).contains("begins at version 3"), warns, "{said:?}");
    }
}

#[tokio::test]
async fn a_follower_fails_exactly_if_a_trim_has_deleted_what_it_has_yet_to_see() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let client = cluster.client().await;
    let streams = Streams::at(&client, "shop");
    for (stream, events) in [("tea", 1), ("tea", 3), ("rum", 1), ("rum", 1), ("tea", 1)] {
        streams.append(stream, Expected::Any, vec![Event::new("Added", "1"); events]).await.unwrap();
    }
    let all = cli.objects(&words("stream follow shop --count 7")).await;
    let after = |event: usize, stream: &str| {
        format!("stream follow shop {stream}--count 1 --after {}", all[event]["position"].as_str().unwrap())
    };
    // The second trim splits an append, and the third cuts it again.
    for (through, first_safe) in [(1, 0), (2, 1), (3, 2)] {
        assert_eq!(streams.trim("tea", through).await.unwrap(), 1);
        let revision = client.kv().put("other", "").await.unwrap().revision;
        client.kv().compact(revision).await.unwrap();
        for event in 0..first_safe {
            assert_eq!(cli.fails(3, &words(&after(event, ""))).await["error"], "NOT_FOUND");
        }
        assert_eq!(cli.object(&words(&after(first_safe, ""))).await, all[first_safe + 1]);
        assert_eq!(cli.object(&words("stream follow shop --count 1")).await, all[first_safe + 1]);
    }
    cli.fails(3, &words("stream follow shop --after 0-0")).await;
    streams.trim("rum", 1).await.unwrap();
    cli.fails(3, &words(&after(3, ""))).await;
    assert_eq!(cli.object(&words(&after(3, "tea "))).await, all[6]);
}

#[tokio::test]
async fn a_consumers_command_is_fenced_and_dies_with_its_suspended_holders_lease() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    cli.text(&words("stream append shop tea Priced 10")).await;
    let script = "echo $$ \"$RINGFENCE_CLAIMS\"; exec sleep 600";
    let line = [words("stream follow shop --consumer prices --ttl 3s --within 1h -- sh -c"), vec![script]].concat();
    let (consumer, mut lines) = cli.start(&line);
    let first = next_line(&mut lines).await;
    let (command, claims) = first.split_once(' ').unwrap();
    send_signal(consumer.id().unwrap(), Signal::STOP);
    let process = async || Table::OWN.find(command.parse().unwrap());
    poll("the command's end", process, |found| found.as_ref().is_none_or(|it| it.state == State::Zombie)).await;
    cli.until_prints(&words("lock show shop~stream/react/prices"), |queue| queue["owning"] == 0).await;
    let late = cli.command(&words("kv put price 10")).env("RINGFENCE_CLAIMS", claims).output().await.unwrap();
    assert_eq!(late.status.code(), Some(3), "{late:?}");
}
