//! Streams against real members: appends, folds, reactions, retention.

use std::{
    future::{pending, ready},
    iter::{repeat, repeat_n},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::future::join_all;
use ringfence_client::{Keys, Rights, Role, Rule};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    wait::{poll, until},
};
use ringfence_patterns::{Consumer, Error, Event, Expected, RecordedEvent, Streams};

use crate::common::new_user;

async fn store(cluster: &TestCluster) -> Streams {
    Streams::at(&cluster.client().await.with_deadline(Duration::from_secs(60)), "shop/stock")
}

fn added(amounts: impl IntoIterator<Item = u64>) -> Vec<Event> {
    amounts.into_iter().map(|amount| Event::new("Added", amount)).collect()
}

fn sum(sum: u64, event: &RecordedEvent) -> u64 {
    sum + event.data::<u64>().unwrap()
}

/// Returns a consumer that copies the data of each `Added` event into the stream `parcels`.
fn packing(stock: &Streams) -> Consumer {
    stock.react("packing", |event, mut then| async move {
        if event.kind() == "Added" {
            then.append("parcels", Event::new("Packed", event.json()));
        }
        Ok(then)
    })
}

/// Waits until a stream ends with `last`, and returns the data of all the stream's events.
async fn data_through(stock: &Streams, stream: &str, last: u64) -> Vec<u64> {
    until("the last reaction", async || {
        let events = stock.read(stream, 1).await.unwrap();
        let data: Vec<u64> = events.iter().map(|event| event.data().unwrap()).collect();
        if data.last() == Some(&last) { Ok(data) } else { Err(data) }
    })
    .await
}

async fn troubled_by(consumer: &Consumer, cause: &str) {
    until(cause, async || consumer.trouble().filter(|error| error.to_string().contains(cause)).ok_or("not yet")).await;
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, Error>, cause: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(cause), "{message}");
}

#[tokio::test]
async fn one_writer_wins_each_version_and_folds_reach_the_past() {
    let cluster = TestCluster::start(1).await;
    let stores = [store(&cluster).await, store(&cluster).await, store(&cluster).await];
    for expected in [Expected::New, Expected::Version(2)] {
        let results = join_all(stores.iter().map(|stock| stock.append("tea", expected, added([1, 2])))).await;
        assert_eq!(results.iter().filter(|result| matches!(result, Err(Error::Conflict { .. }))).count(), 2);
    }
    let racing = stores.iter().cycle().take(12).map(|stock| stock.append("tea", Expected::Any, added([1; 100])));
    let mut versions: Vec<u64> = join_all(racing).await.into_iter().map(Result::unwrap).collect();
    versions.sort_unstable();
    assert_eq!(versions, (104..=1204).step_by(100).collect::<Vec<_>>());
    let stock = &stores[0];
    assert_eq!(stock.fold("tea", 0, sum).await, Ok(1206));
    assert_eq!(stock.fold_to("tea", 0, sum, 3).await, Ok(4));
    assert_eq!(stock.fold("te", 0, sum).await, Ok(0));
    fails(stock.fold_to("tea", 0, sum, 1205).await, "at version 1204");
    fails(stock.append("tea", Expected::Version(1300), added([1])).await, "at version 1204, not at version 1300");
    assert_eq!(stock.trim("tea", u64::MAX).await, Ok(1203));
    assert_eq!(stock.read("tea", 1).await.unwrap()[0].version(), 1204);
}

#[tokio::test]
async fn bad_input_is_refused_with_its_cause() {
    let cluster = TestCluster::start(1).await;
    let (client, stock) = (cluster.client().await, store(&cluster).await);
    for (name, cause) in [("", "empty"), ("a/", "slash"), ("a b", "space"), ("a~b", "~")] {
        fails(stock.append(name, Expected::Any, added([1])).await, cause);
        fails(Streams::at(&client, name).version("tea").await, cause);
        fails(stock.react(name, |_, then| async { Ok(then) }).ready().await, cause);
    }
    let large = |digits| Event::new("Large", "1".repeat(digits));
    fails(stock.append("tea", Expected::Any, []).await, "at least one");
    fails(stock.append("tea", Expected::Any, repeat(large(1))).await, "100 events");
    fails(stock.append("tea", Expected::Any, [large(65_537)]).await, "65536");
    fails(stock.append("tea", Expected::Any, repeat_n(large(65_536), 17)).await, "1048576");
    fails(stock.append("tea", Expected::Any, [Event::new("", 1)]).await, "kind");
    fails(stock.append("tea", Expected::Any, [Event::new("Added", "{oops")]).await, "JSON");
    fails(stock.append("tea", Expected::Version(u64::MAX), added([1, 2])).await, "must be below");
    assert_eq!(stock.append("tea", Expected::New, [Event::new("Added", "\u{feff} 7\r\n")]).await, Ok(1));
    let by_hand = "\u{feff}{\"kind\": \"Added\", \"data\": 2}\r\n";
    client.kv().put("shop/stock~stream/of/tea/000000000002", by_hand).await.unwrap();
    assert_eq!(stock.fold("tea", 0, sum).await, Ok(9));
}

#[tokio::test]
async fn reactions_exist_once_while_consumers_and_the_leader_change() {
    let cluster = TestCluster::start(3).await;
    let stock = store(&cluster).await;
    let mut consumer = packing(&stock);
    for round in 0..4 {
        let standby = packing(&store(&cluster).await);
        stock.append("tea", Expected::Any, added(round * 10..round * 10 + 10)).await.unwrap();
        until("a reaction", async || (stock.version("parcels").await.unwrap() > round * 10).then_some(()).ok_or(()))
            .await;
        if round == 3 {
            cluster.node(cluster.leader().await).kill().await.unwrap();
        }
        std::mem::replace(&mut consumer, standby).stop().await;
    }
    assert_eq!(data_through(&stock, "parcels", 39).await, (0..40).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_consumer_behind_compacted_history_reads_pages_and_then_watches() {
    let cluster = TestCluster::start(1).await;
    let (kv, stock) = (cluster.client().await.kv(), store(&cluster).await);
    // Write more than one 3 MiB page, so that a page ends in the middle of an append. Write the
    // streams in reverse key order, so that key order and revision order differ.
    for stream in ["d", "c", "b", "a"] {
        stock.append(stream, Expected::New, repeat_n(Event::new("Large", "1".repeat(65_000)), 15)).await.unwrap();
    }
    kv.compact(kv.put("other", "").await.unwrap().revision).await.unwrap();
    let (sender, mut seen) = tokio::sync::mpsc::unbounded_channel();
    stock.react("reader", move |event, then| {
        let _ = sender.send((event.stream().to_owned(), event.version()));
        async { Ok(then) }
    });
    for stream in ["d", "c", "b", "a", "live"] {
        if stream == "live" {
            stock.append(stream, Expected::New, added([1; 15])).await.unwrap();
        }
        for version in 1..=15 {
            assert_eq!(until("an event", async || seen.try_recv()).await, (stream.to_owned(), version));
        }
    }
}

#[tokio::test]
async fn a_failing_event_blocks_the_later_ones_until_it_succeeds() {
    let cluster = TestCluster::start(1).await;
    let (kv, stock) = (cluster.client().await.kv(), store(&cluster).await);
    let second = "shop/stock~stream/of/tea/000000000002";
    stock.append("tea", Expected::New, added([1])).await.unwrap();
    kv.put(second, "malformed").await.unwrap();
    stock.append("tea", Expected::Any, added([3])).await.unwrap();
    let is_down = Arc::new(AtomicBool::new(true));
    let database = is_down.clone();
    let consumer = stock.react_to("tea", "packing", move |event, mut then| {
        then.append("parcels", Event::new("Packed", event.json()));
        ready(if database.load(SeqCst) { Err("the database is down".into()) } else { Ok(then) })
    });
    let is_blocked_by = async |cause: &str| {
        poll("the trouble", async || format!("{:?}", consumer.trouble()), |trouble| trouble.contains(cause)).await
    };
    let lag = async || stock.lag().await.unwrap().remove("packing").unwrap_or_default();
    assert_eq!(poll("many attempts", lag, |lag| lag.attempts > 10).await.events, 3);
    is_blocked_by("the database is down").await;
    is_down.store(false, SeqCst);
    is_blocked_by(second).await;
    kv.put(second, r#"{"kind":"Added","data":2}"#).await.unwrap();
    assert_eq!(data_through(&stock, "parcels", 3).await, [1, 2, 3]);
    assert_eq!(stock.parked("packing").await.unwrap(), []);
    poll("the trouble to end", async || consumer.trouble(), Option::is_none).await;
}

#[tokio::test]
async fn failing_events_are_parked_and_later_ones_continue() {
    let cluster = TestCluster::start(1).await;
    let stock = store(&cluster).await.within(Duration::from_millis(50)).park_after(10);
    stock.append("tea", Expected::New, added([1])).await.unwrap();
    cluster.client().await.kv().put("shop/stock~stream/of/tea/000000000002", [0xff, 0xfe]).await.unwrap();
    stock.append("tea", Expected::Any, added([3])).await.unwrap();
    fails(stock.fold("tea", 0, sum).await, "tea/000000000002");
    let check = async |cause: &'static str| {
        let calls = Arc::new(AtomicU32::new(0));
        let counted = calls.clone();
        stock.react(cause, move |event, mut then| {
            counted.fetch_add(u32::from(event.json() == "1"), SeqCst);
            async move {
                match (event.json(), cause) {
                    ("1", "broken") => return Err("broken".into()),
                    ("1", "panicked") => panic!("on purpose"),
                    ("1", "within") => pending().await,
                    ("1", "slash") => then.append("a/b", Event::new("Packed", 0)),
                    ("1", "version") => then.expect("tea", Expected::New),
                    ("3", _) => then.append(cause, Event::new("Packed", 4)),
                    _ => {}
                }
                Ok(then)
            }
        });
        assert_eq!(data_through(&stock, cause, 4).await, [4]);
        // The first version conflict is treated as a lost race, so the handler is called once more,
        // and that call doesn't count as an attempt.
        assert_eq!(calls.load(SeqCst), 10 + u32::from(cause == "version"));
        let parked = stock.parked(cause).await.unwrap();
        assert!(parked[0].why.contains(cause) && parked[1].why.contains("UTF-8"), "{parked:?}");
        assert_eq!(parked[0].record, r#"{"kind":"Added","data":1}"#);
        assert_eq!(stock.dismiss(cause, parked[0].position).await, Ok(true));
        assert_eq!(stock.parked(cause).await.unwrap(), parked[1..]);
    };
    let kills_its_consumers = async {
        let other = Streams::at(&cluster.client().await, "shop/other").park_after(10);
        other.append("tea", Expected::New, added([1, 2, 3])).await.unwrap();
        for _ in 0..10 {
            let (sender, mut reached) = tokio::sync::mpsc::unbounded_channel();
            let consumer = other.react("packing", move |event, then| {
                let is_deadly = event.version() == 2 && sender.send(()).is_ok();
                async move { if is_deadly { pending().await } else { Ok(then) } }
            });
            until("the deadly event", async || reached.try_recv()).await;
            consumer.stop().await;
        }
        packing(&other);
        assert_eq!(data_through(&other, "parcels", 3).await, [3]);
        assert!(other.parked("packing").await.unwrap()[0].why.contains("process ended"));
    };
    let causes = ["broken", "panicked", "within", "slash", "version"];
    tokio::join!(join_all(causes.iter().map(|cause| check(cause))), kills_its_consumers);
}

#[tokio::test]
async fn a_handler_decides_again_if_its_stream_has_moved() {
    let cluster = TestCluster::start(1).await;
    let stock = store(&cluster).await;
    let inner = stock.clone();
    stock.react("counting", move |event, mut then| {
        let stock = inner.clone();
        async move {
            if event.stream() == "questions" {
                let version = stock.version("tea").await?;
                if version < 12 {
                    stock.append("tea", Expected::Any, added([1])).await?;
                }
                then.expect("tea", Expected::Version(version));
                then.append("answers", Event::new("Counted", version));
            }
            Ok(then)
        }
    });
    stock.append("questions", Expected::New, added([0])).await.unwrap();
    assert_eq!(data_through(&stock, "answers", 12).await, [12]);
}

#[tokio::test]
async fn retention_keeps_unhandled_events_and_the_last_one() {
    let cluster = TestCluster::start(1).await;
    let stock = store(&cluster).await;
    let consumer = packing(&stock);
    stock.append("tea", Expected::New, added([1, 2])).await.unwrap();
    data_through(&stock, "parcels", 2).await;
    fails(stock.remove_consumer("packing").await, "stop it first");
    consumer.stop().await;
    stock.append("tea", Expected::Version(2), added([3, 4, 5])).await.unwrap();
    assert_eq!(stock.trim("tea", 5).await, Ok(2));
    fails(stock.fold("tea", 0, sum).await, "was deleted");
    assert_eq!(stock.fold_from("tea", 3, sum, 2).await, Ok(15));
    stock.remove_consumer("packing").await.unwrap();
    fails(stock.remove_consumer("packing").await, "no consumer");
    assert_eq!(stock.retain(0).await, Ok(3));
    assert_eq!(stock.list().await.unwrap()["tea"], 5..=5);
    fails(stock.append("tea", Expected::New, added([6])).await, "at version 5");
    assert_eq!(store(&cluster).await.append("tea", Expected::Any, added([6])).await, Ok(6));
}

#[tokio::test]
async fn a_full_store_names_the_lagging_consumer_which_can_still_advance() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await;
    let stock = store(&cluster).await;
    let consumer = packing(&stock);
    consumer.ready().await.unwrap();
    consumer.stop().await;
    let large = |digits| [Event::new("Large", "1".repeat(digits))];
    stock.append("bulk", Expected::New, [large(60_000), large(60_000)].concat()).await.unwrap();
    stock.append("tea", Expected::New, added([7])).await.unwrap();
    for digits in [60_000, 3000, 1] {
        while stock.append("bulk", Expected::Any, large(digits)).await.is_ok() {}
    }
    fails(stock.append("bulk", Expected::Any, large(3000)).await, "the consumer \"packing\" lags");
    assert_eq!(stock.retain(1).await, Ok(0));
    troubled_by(&packing(&stock), "STATE_FULL").await;
    assert_eq!(stock.retain(1).await, Ok(2));
    assert_eq!(data_through(&stock, "parcels", 7).await, [7]);
}

#[tokio::test]
async fn a_consumer_waits_for_a_missing_right_and_through_an_outage() {
    let cluster = TestCluster::start(1).await;
    let access = cluster.client().await.access();
    let role = |name: &str, prefix: &'static str, rights| Role {
        name: name.to_owned(),
        rules: vec![Rule { keys: Keys::Prefix(prefix.into()), rights }],
    };
    let rights = Rights { read: true, write: true, ..Rights::default() };
    access.put_role(role("all", "", Rights::ALL)).await.unwrap();
    access.put_role(role("app", "shop/", rights)).await.unwrap();
    let (admin, app) = (new_user(&cluster, "all").await, new_user(&cluster, "app").await);
    admin.access().enforce(true).await.unwrap();
    let stock = Streams::at(&app, "shop/stock").ttl(Duration::from_secs(3));
    stock.append("tea", Expected::New, added([1])).await.unwrap();
    let consumer = packing(&stock);
    troubled_by(&consumer, "FORBIDDEN").await;
    admin.access().put_role(role("app", "shop/", Rights { lock: true, ..rights })).await.unwrap();
    data_through(&stock, "parcels", 1).await;
    cluster.node(1).kill().await.unwrap();
    until("the outage to show", async || consumer.trouble().ok_or("not yet")).await;
    cluster.revive(1).await;
    Streams::at(&app, "shop/stock").append("tea", Expected::Any, added([2])).await.unwrap();
    assert_eq!(data_through(&stock, "parcels", 2).await, [1, 2]);
}
