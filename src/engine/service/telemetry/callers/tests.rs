use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_metrics::{GRPC, Outcome};
use ringfence_proto::{
    peer::CallerRecords,
    v1::{CallerLoad, CallerOrder, PrefixCount},
};
use ringfence_replica::Replica;
use tokio::time::sleep;

use super::{
    CALLERS_MAX, Caller, Identity, Ledger, Meter, add_prefix,
    ledger::NEW_METERS_MAX,
    prefixes::{PREFIXES_MAX, prefix_of},
};
use crate::fake::service_at;

struct Member {
    ledger: Arc<Ledger>,
    replica: Arc<Replica>,
}

impl Member {
    async fn start() -> Self {
        let member = Self { ledger: Arc::default(), replica: service_at(LEVEL_NEWEST).1.member().replica.clone() };
        tokio::spawn(member.ledger.clone().keep(member.replica.clone()));
        sleep(Duration::from_millis(1)).await;
        member
    }

    fn meter(&self, address: u32) -> Meter {
        self.ledger.meter(Caller { address: Ipv4Addr::from(address).into(), identity: Identity::Anonymous })
    }

    async fn records(&self, order: CallerOrder) -> CallerRecords {
        self.ledger.clone().records(self.replica.clone(), order).await
    }

    async fn first(&self, order: CallerOrder) -> CallerLoad {
        self.records(order).await.callers.remove(0).load.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn requests_count_for_a_minute_and_watches_while_they_are_open() {
    let member = Member::start().await;
    let watch = member.meter(1).open_watch();
    member.meter(1).count(&GRPC, "Kv/Put", Outcome::Refused);
    let figures = |load: CallerLoad| (load.requests, load.refusals, load.watches);
    sleep(Duration::from_secs(58)).await;
    assert_eq!(figures(member.first(CallerOrder::Requests).await), (1, 1, 1));
    sleep(Duration::from_secs(3)).await;
    assert_eq!(figures(member.first(CallerOrder::Requests).await), (0, 0, 1));
    drop(watch);
    let records = member.records(CallerOrder::Requests).await;
    assert_eq!((records.callers.len(), records.window_ms / 1000), (0, 56));
    assert_eq!(member.ledger.sizes().await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_crowd_costs_bounded_memory_and_hides_no_busy_caller() {
    const CROWD: u32 = 50_000;
    let member = Member::start().await;
    member.meter(2).sent(1 << 20);
    for number in 0..CROWD {
        member.meter(1000 + number).count(&GRPC, "Kv/Range", Outcome::Ok);
        if number % 100 == 0 {
            member.meter(1).count(&GRPC, "Kv/Put", Outcome::Ok);
            sleep(Duration::from_millis(1)).await;
            let (meters, callers) = member.ledger.sizes().await;
            assert!(meters <= NEW_METERS_MAX + 100 && callers <= CALLERS_MAX, "{meters}, {callers}");
        }
    }
    let records = member.records(CallerOrder::Requests).await;
    assert_eq!(records.requests, u64::from(CROWD + CROWD / 100));
    assert!((1..50).contains(&records.missed_requests_max), "{}", records.missed_requests_max);
    let busiest = member.first(CallerOrder::Requests).await;
    assert_eq!((busiest.address.as_str(), busiest.requests), ("0.0.0.1", 500));
    assert_eq!(member.first(CallerOrder::Bytes).await.address, "0.0.0.2");
}

#[tokio::test(start_paused = true)]
async fn the_sample_does_not_follow_a_rhythm() {
    let member = Member::start().await;
    let meter = member.meter(1);
    for method in ["a", "b", "c", "d"].into_iter().cycle().take(40_000) {
        meter.count(&GRPC, method, Outcome::Ok);
    }
    let load = member.first(CallerOrder::Requests).await;
    assert_eq!((load.requests, load.calls.len()), (40_000, 4));
    assert!(load.calls.iter().all(|call| call.requests.abs_diff(10_000) < 200), "{:?}", load.calls);
}

#[test]
fn a_prefix_ends_at_the_last_separator() {
    for (key, prefix) in [("a/b/c", "a/b/"), ("a/", "a/"), ("redis/0/lock:7", "redis/0/lock:"), ("/a", "/a"), ("", "")]
    {
        assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes());
    }
    assert_eq!(prefix_of(&[b'k'; 5000]).len(), 128);
}

#[test]
fn scattered_prefixes_add_up_under_their_parent_and_a_busy_one_stays() {
    let mut counts = Vec::new();
    for number in 0..1000 {
        add_prefix(&mut counts, format!("jobs/{number}/state/").as_bytes(), 1 + number % 3);
        add_prefix(&mut counts, b"jobs/hot/", 1);
        assert!(counts.len() <= PREFIXES_MAX);
    }
    let of = |prefix: &str| counts.iter().find(|count| count.prefix == prefix).map(|count| count.requests);
    assert_eq!(of("jobs/hot/"), Some(1000));
    assert!(of("jobs/") > Some(1950), "{counts:?}");
    assert_eq!(counts.iter().map(|count: &PrefixCount| count.requests).sum::<u64>(), 2999);
}
