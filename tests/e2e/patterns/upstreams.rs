//! Services and upstreams against a real member. Each `Upstream` has its own session, like a
//! process of a fleet.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fmt::Debug,
    time::{Duration, Instant},
};

use futures::future::join_all;
use ringfence_client::Client;
use ringfence_cluster::{Cluster, Condition};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{PATIENCE, poll, until, within},
};
use ringfence_patterns::{Breaker, CallError, Force, Health, Registration, Service, Upstream, UpstreamBuilder};

use crate::common::new_user;

const NAME: &str = "shop/bank";

async fn eventually<T: PartialEq<U> + Debug, U: Debug>(wanted: U, check: impl AsyncFnMut() -> T) {
    poll(&format!("{wanted:?}"), check, |found| *found == wanted).await;
}

async fn ready(service: Service) -> Registration {
    let registration = service.register();
    registration.set(Health::Ready);
    within("the registration", registration.published()).await.unwrap();
    registration
}

fn fixed(client: &Client) -> UpstreamBuilder {
    Upstream::to(client, NAME).at(["a:1"]).ttl(PATIENCE)
}

/// Makes a call, and returns the address or the name of the error.
async fn call(upstream: &Upstream, succeeds: bool) -> String {
    let called = upstream.call(|at| async move { if succeeds { Ok(at.to_string()) } else { Err(()) } }).await;
    called.unwrap_or_else(|error| format!("{error:?}"))
}

async fn calls(upstream: &Upstream, count: usize, succeed: bool) -> BTreeMap<String, usize> {
    let mut results = BTreeMap::new();
    for _ in 0..count {
        *results.entry(call(upstream, succeed).await).or_default() += 1;
    }
    results
}

#[tokio::test]
async fn calls_go_evenly_to_ready_instances_and_prefer_their_zone() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let (bank, near) = (Upstream::to(&client, NAME).start(), Upstream::to(&client, NAME).zone("west").start());
    let starting = Service::new(&client, NAME, "c:1").register();
    starting.published().await.unwrap();
    assert_eq!(call(&bank, true).await, "Nobody");
    let a = ready(Service::new(&client, NAME, "a:1").ttl(PATIENCE * 9)).await;
    let b = ready(Service::new(&client, NAME, "b:1").zone("west")).await;
    eventually(4, async || bank.addresses().len() + near.addresses().len()).await;
    assert_eq!(calls(&bank, 10, true).await, [("a:1".into(), 5), ("b:1".into(), 5)].into());
    assert_eq!(calls(&near, 10, true).await["b:1"], 10);
    let busy = bank.admit(&[]).await.unwrap();
    assert!(!calls(&bank, 10, true).await.contains_key(busy.address().as_str()));
    b.set(Health::Draining);
    eventually("a:1", async || call(&near, true).await).await;
    a.close().await;
    eventually("Nobody", async || call(&bank, true).await).await;
    starting.set(Health::Ready);
    // A caller that retries refused calls in a tight loop must not starve the watch task that runs
    // on the same thread.
    let began = Instant::now();
    while call(&bank, true).await != "c:1" {
        assert!(began.elapsed() < PATIENCE);
    }
}

#[tokio::test]
async fn an_instance_repairs_its_claim_and_a_vanished_one_is_a_last_resort() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let (bank, lock) = (Upstream::to(&client, NAME).start(), format!("{NAME}~service"));
    bank.ready().await.unwrap();
    for record in [
        r#"{"address":"cut:1","health":"ready","ttl_ms":600000}"#,
        r#"{"address":"x:1","health":"ready","ttl_ms":500}"#,
        "?",
    ] {
        client.lock(&lock).shared().value(record).acquire().await.unwrap().release().await.unwrap();
    }
    let a = ready(Service::new(&client, NAME, "a:1").ttl(PATIENCE * 9)).await;
    eventually("a:1", async || call(&bank, true).await).await;
    assert_eq!(calls(&bank, 5, true).await["a:1"], 5);

    let claim = client.locks().describe(&lock, 1).await.unwrap().owners.remove(0);
    let health = async || Service::instances(&client, NAME).await.unwrap().first().map(|instance| instance.health);
    let late = r#"{"address":"a:1","health":"starting"}"#;
    client.election(&lock).proclaim_for(claim.session, claim.token, late).await.unwrap();
    eventually(Some(Health::Ready), health).await;
    client.locks().force_release(&lock, claim.token).await.unwrap();
    eventually(Some(Health::Ready), health).await;
    // Wait until the registration knows its new claim, because closing the registration drains a
    // claim only if the claim was confirmed.
    within("the new claim", a.published()).await.unwrap();
    a.close().await;
    eventually(["cut:1"], async || calls(&bank, 5, true).await.into_keys().collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn a_majority_opens_the_fleets_breaker_and_a_probe_closes_it_in_a_full_state() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await;
    let client = cluster.client().await;
    let fleet = [(); 3].map(|()| fixed(&client).breaker(0.5).open_for(Duration::from_millis(200)).start());
    let status = async || Upstream::status(&client, NAME).await.unwrap();
    let round = async |succeed: [bool; 3]| {
        join_all(fleet.iter().zip(succeed).map(|(upstream, succeed)| calls(upstream, 20, succeed))).await;
        let status = status().await;
        (status.callers, status.votes, fleet[2].breaker())
    };
    eventually((3, 1, Breaker::Closed), async || round([false, true, true]).await).await;
    assert_eq!(fleet[0].breaker(), Breaker::OpenHere);
    assert_eq!(client.kv().get(format!("{NAME}~calls/verdict")).await.unwrap(), None);

    eventually(Breaker::OpenForFleet, async || {
        join_all(fleet[..2].iter().map(|upstream| calls(upstream, 200, false))).await;
        fleet[2].breaker()
    })
    .await;
    assert!(calls(&fleet[2], 20, false).await["Open"] >= 19, "at most a probe passes");

    let mut keys = 0..;
    for size in [256 << 10, 16 << 10, 1 << 10, 1] {
        while client.kv().put(format!("fill/{}", keys.next().unwrap()), vec![0; size]).await.is_ok() {}
    }
    let _restarted = ready(Service::new(&client, NAME, "b:1")).await;
    eventually((3, 0, Breaker::Closed), async || round([true; 3]).await).await;
    assert!(!status().await.is_open);

    client.kv().delete("fill/0").await.unwrap();
    until("room", async || Upstream::force(&client, NAME, Force::Closed, "").await).await;
    eventually(Breaker::ForcedClosed, async || fleet[0].breaker()).await;
    assert_eq!(calls(&fleet[0], 500, false).await["Failed(())"], 500);
}

#[tokio::test]
async fn slots_are_shared_and_the_newest_number_counts() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let old = fixed(&client).at_once(1).wait(Duration::ZERO).start();
    let first = old.admit(&[]).await.unwrap();
    assert_eq!(call(&old, true).await, "Full");
    let new = fixed(&client).at_once(2).wait(Duration::ZERO).start();
    new.ready().await.unwrap();
    let _second = old.admit(&[]).await.unwrap();
    assert_eq!(call(&new, true).await, "Full");
    drop(first);
    eventually("a:1", async || call(&new, true).await).await;
}

#[tokio::test]
async fn a_rate_is_shared_and_starves_nobody_even_with_more_processes_than_parts() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let share = async |rate: u32, each: u32| {
        let (began, passed) = (Instant::now(), RefCell::new([0; 3]));
        let process = async |number: usize| {
            let upstream =
                Upstream::to(&client, format!("rate/{rate}")).at(["a:1"]).per_second(rate).ttl(PATIENCE).start();
            while passed.borrow().iter().any(|calls| *calls < each) {
                let has_passed = call(&upstream, true).await == "a:1";
                passed.borrow_mut()[number] += u32::from(has_passed);
                let all: u32 = passed.borrow().iter().sum();
                assert!(f64::from(all) <= f64::from(rate) * began.elapsed().as_secs_f64(), "{all} at {rate} a second");
                tokio::task::yield_now().await;
            }
            upstream.close().await;
        };
        within("each process to get its share", join_all((0..3).map(process))).await;
    };
    tokio::join!(share(100, 70), share(2, 1));
    eventually(0, async || client.locks().list("rate/", "", 0).await.unwrap().items.len()).await;
}

#[tokio::test]
async fn retries_go_to_other_instances_within_a_budget() {
    let cluster = TestCluster::start(1).await;
    let bank = fixed(&cluster.client().await).at(["a:1", "b:1", "c:1", "d:1"]).start();
    let mut tried = Vec::new();
    let failed = bank.repeat(|at| {
        tried.push(at.to_string());
        async move { Err::<(), _>(at) }
    });
    assert!(matches!(failed.await, Err(CallError::Failed(at)) if &*at == "c:1"));
    assert_eq!(tried, ["a:1", "b:1", "c:1"]);
    let attempts = Cell::new(tried.len());
    for number in 1..1000 {
        let result = bank.repeat(|at| {
            attempts.update(|attempts| attempts + 1);
            async move { if number < 50 && &*at != "a:1" { Ok(()) } else { Err(()) } }
        });
        assert_eq!(result.await.is_ok(), number < 50);
    }
    assert_eq!(attempts.get(), 1100);
}

#[tokio::test]
async fn an_outage_keeps_the_list_and_stops_limited_calls_until_the_cluster_is_back() {
    let cluster = TestCluster::start(1).await;
    let (client, ttl) = (cluster.client().await, Duration::from_secs(3));
    let instance = ready(Service::new(&client, NAME, "a:1").ttl(ttl)).await;
    let to = || Upstream::to(&client, NAME).ttl(ttl);
    let [plain, rated, local, slotted] =
        [to(), to().per_second(20), to().per_second(20).local_per_second(5), to().at_once(2)]
            .map(UpstreamBuilder::start);
    let all_pass = async || {
        for upstream in [&plain, &rated, &local, &slotted] {
            eventually("a:1", async || call(upstream, true).await).await;
        }
    };
    all_pass().await;
    eventually(true, async || {
        let endless = slotted.call(|_| async {
            cluster.node(1).kill().await.unwrap();
            std::future::pending::<Result<(), ()>>().await
        });
        matches!(endless.await, Err(CallError::Lost)) && cluster.node(1).condition() == Condition::Gone
    })
    .await;
    eventually(true, async || plain.behind() > Some(ttl)).await;
    assert_eq!([call(&plain, true).await, call(&slotted, true).await], ["a:1", "Full"]);
    eventually("Full", async || call(&rated, true).await).await;
    eventually("a:1", async || call(&local, true).await).await;

    cluster.revive(1).await;
    all_pass().await;
    within("the registration", instance.published()).await.unwrap();
    eventually(None, async || plain.behind()).await;
}

#[tokio::test]
async fn bad_settings_and_missing_rights_are_named() {
    let (cluster, client) = TestCluster::with_client(1).await;
    for (builder, cause) in [
        (Upstream::to(&client, "a~b"), "~"),
        (Upstream::to(&client, ""), "empty"),
        (fixed(&client).at(["a"]), "host:port"),
        (fixed(&client).per_second(0), "per_second"),
        (fixed(&client).at_once(0), "at_once"),
        (fixed(&client).breaker(f64::NAN), "breaker"),
        (fixed(&client).breaker(0.5).ttl(Duration::from_millis(1)), "TTL"),
    ] {
        let answer = call(&builder.start(), true).await;
        assert!(answer.starts_with("Unusable") && answer.contains(cause), "{answer}");
    }
    Cli::of(&cluster).text(&["role", "put", "reader", "--read", "shop/*"]).await;
    Cli::of(&cluster).text(&["role", "put", "admin", "--admin"]).await;
    let reader = new_user(&cluster, "reader").await;
    new_user(&cluster, "admin").await.access().enforce(true).await.unwrap();
    assert_eq!(call(&fixed(&reader).start(), true).await, "a:1");
    for builder in [Upstream::to(&reader, "other"), fixed(&reader).per_second(5), fixed(&reader).at_once(5)] {
        let answer = call(&builder.start(), true).await;
        assert!(answer.contains("reader may not"), "{answer}");
    }
    let refused = Service::new(&reader, NAME, "a:1").register().published().await.unwrap_err();
    assert!(refused.to_string().contains("FORBIDDEN"), "{refused}");
}
