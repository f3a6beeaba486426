//! Tests of a world without faults: every kind of work runs, and hardly any call fails.

use std::{collections::BTreeMap, time::Duration};

use madsim::{Config, runtime::Runtime};
use rand::{SeedableRng, rngs::SmallRng};

use ringfence_probes::seeded;
use ringfence_simulation::{
    history::{Action, Ended, History, Recorder, Told},
    report::{Figures, words::kind},
    workload::{Commands, Sharing, Stop, Weights, final_read, liveness, start},
    world::{Plan, World},
};

/// Runs a world without faults, with this seed and these weights, and returns its history.
fn quiet(seed: u64, weights: &Weights, seconds: u64) -> History {
    let mut runtime = Runtime::with_seed_and_config(seed, Config::default());
    runtime.set_time_limit(Duration::from_secs(600));
    seeded::block_on(&runtime, async {
        let recorder = Recorder::simulated();
        let world = World::start(&Plan { seed, snapshot_entries: 200, ..Plan::default() }, recorder.clone());
        let stop = Stop::new();
        let mut workers = start(&world, weights, seed, stop.clone());
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        workers.finish().await;
        liveness(&world, Duration::from_secs(20)).await;
        final_read(&mut workers).await.expect("the keyspace can be read");
        recorder.finish()
    })
}

fn everything() -> Weights {
    Weights {
        is_small: false,
        has_favourite: false,
        calls_per_second: 60.0,
        lockers: 8,
        locks: vec![Sharing::Exclusive, Sharing::Readers(0.6), Sharing::Permits(2)],
        hold_ms_max: 800.0,
        candidates: 4,
        elections: 1,
        observers: 1,
        mortals: 3,
        writers: 6,
        readers: 4,
        keys: 6,
        watchers: 6,
        describers: 2,
        compactors: 1,
        numbered: 0.5,
        by_etcd: 0.2,
        cancelled: 0.2,
        abandoned: 0.2,
        ttl_ms_max: 4000.0,
        breakers: 1,
        commands: Commands {
            transactors: 4,
            claimers: 2,
            connected: 2,
            ruled: 2,
            operators: 1,
            raw_watchers: 2,
            archivists: 1,
            contenders: 2,
            lookers: 2,
            resenders: 2,
            stragglers: 1,
            holders: 2,
            rereaders: 1,
        },
    }
}

#[test]
fn without_faults_all_kinds_of_work_are_done() {
    let history = quiet(1, &everything(), 60);
    let operations = Figures::of(&history, &BTreeMap::new()).operations;
    for (kind, endings) in &operations {
        println!("{kind:20} {endings:?}");
    }
    let mut reasons: BTreeMap<(String, String), u64> = BTreeMap::new();
    for call in &history.calls {
        if let Ended::Refused(reason) = &call.ended {
            *reasons.entry((kind(&call.action), reason.clone())).or_default() += 1;
        }
    }
    println!("{reasons:#?}");
    for kind in [
        "acquire",
        "try acquire",
        "release",
        "fenced put",
        "register",
        "proclaim",
        "put",
        "numbered put",
        "compare and set",
        "transaction",
        "delete",
        "get",
        "stale get",
        "list",
        "stale list",
        "open session",
        "close session",
        "describe",
        "compact",
        "put with a numbered name",
        "force release",
        "backup",
        "core transaction",
        "put in order",
        "put by rules",
        "change rules",
        "attach session",
        "set permits",
        "advance revision",
        "validate",
        "list locks",
        "list sessions",
        "describe session",
    ] {
        assert!(operations.get(kind).is_some_and(|endings| endings.ok > 0), "no {kind} was done");
    }
    let told = || history.watches.iter().flat_map(|watch| &watch.told).map(|(_, told)| told);
    assert!(told().any(|told| matches!(told, Told::Snapshot { .. })));
    assert!(told().any(|told| matches!(told, Told::Events(events) if !events.is_empty())));
    assert!(told().any(|told| matches!(told, Told::Progress { .. })));
    assert!(!history.beliefs.is_empty(), "nobody saw itself as an owner");
    assert!(history.calls.len() > 1_500, "{} calls in a minute", history.calls.len());
    for kind in ["put", "numbered put", "compare and set", "get", "list", "describe"] {
        let endings = operations[kind];
        assert!(endings.refused + endings.unknown <= endings.ok / 10, "{kind}: {endings:?}");
    }
    let late: Vec<_> = history.liveness.iter().filter(|trial| trial.done.is_none()).collect();
    assert!(late.is_empty() && !history.liveness.is_empty(), "{late:#?}");
    assert!(history.watches.iter().any(|watch| watch.to_the_end), "no watch stayed to the end");
    let failures = told().filter_map(|told| match told {
        Told::Failed(error) => Some(error.as_str()),
        _ => None,
    });
    // Allow two kinds of error: some watches have very short deadlines, and others are cancelled.
    let failures: Vec<&str> = failures.filter(|error| !["unavailable", "Requested"].contains(error)).collect();
    assert!(failures.is_empty(), "{failures:?}");
    assert!(!history.last.is_empty());
}

#[test]
fn plain_calls_take_locks_and_lead() {
    let nobody = Weights { lockers: 0, candidates: 0, mortals: 0, writers: 0, breakers: 0, ..everything() };
    let weights = Weights { commands: Commands { contenders: 4, ..Commands::default() }, ..nobody };
    let history = quiet(2, &weights, 60);
    for (begins, what) in [("l/", "lock"), ("e/", "election")] {
        let taken = history.calls.iter().filter(|call| {
            matches!(&call.action, Action::Acquire { lock, .. } if lock.starts_with(begins))
                && matches!(call.ended, Ended::Ok(_))
        });
        assert!(taken.count() > 3, "hardly any {what} was taken");
        assert!(history.beliefs.iter().any(|belief| belief.lock.starts_with(begins)), "nobody had the {what}");
    }
}

#[test]
fn worlds_with_drawn_weights_finish() {
    for seed in 1..=6 {
        let weights = Weights::draw(&mut SmallRng::seed_from_u64(seed));
        let history = quiet(seed, &weights, 15);
        println!("seed {seed}: {} calls, {weights:?}", history.calls.len());
        assert!(history.calls.len() > 50, "{} calls with {weights:?}", history.calls.len());
        let late: Vec<_> = history.liveness.iter().filter(|trial| trial.done.is_none()).collect();
        assert!(late.is_empty(), "{late:#?}");
    }
}

#[test]
fn the_same_seed_makes_the_same_history() {
    // Run each world on its own thread, because the order of std's hash maps is seeded once for
    // each thread.
    let world = || std::thread::spawn(|| quiet(9, &everything(), 10)).join().expect("a world without a panic");
    let (one, other) = (world(), world());
    let different = one.calls.iter().zip(&other.calls).find(|(one, other)| one != other);
    assert_eq!(different, None);
    assert_eq!(one.calls.len(), other.calls.len());
    assert_eq!((one.beliefs, one.watches, one.last), (other.beliefs, other.watches, other.last));
}
