//! Tests of a world under faults: the history is consistent, and the same seed gives exactly the
//! same run.

use std::{collections::BTreeMap, time::Duration};

use madsim::{Config, runtime::Runtime};

use ringfence_probes::seeded;
use ringfence_simulation::{
    history::{History, MS, Recorder, SAMPLE_INTERVAL},
    trace::{To, Trace},
    world::{Kept, Machine, MessageFaults, Odds, Plan, World, client, member},
};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `script` in its own world, and returns the history and the trace's hash.
fn world<F, S>(seed: u64, plan: Plan, script: S) -> (History, u64)
where
    F: Future<Output = ()>,
    S: FnOnce(World) -> F + Send + 'static,
{
    let run = move || {
        let trace = Trace::new(To::Nowhere, true);
        let history = tracing::subscriber::with_default(trace.clone(), || {
            seeded::block_on(&Runtime::with_seed_and_config(seed, Config::default()), async {
                let world = World::start(&Plan { seed, ..plan }, Recorder::simulated());
                script(world.clone()).await;
                world.record_logs();
                world.recorder().finish()
            })
        });
        (history, trace.hash())
    };
    std::thread::spawn(run).join().expect("the world doesn't panic")
}

/// Starts a writer on every client's machine.
fn writers(world: &World) {
    for machine in world.clients() {
        let servers = world.servers();
        world.spawn_on_client(machine, async move {
            let client = client(&servers, 3 * SECOND).expect("a client");
            let mut number = 0u64;
            loop {
                number += 1;
                let _ = client.kv().put(format!("key {machine}"), format!("{number}")).await;
                if number.is_multiple_of(5)
                    && let Ok(guard) = client.lock("lock").try_acquire().await
                {
                    let _ = guard.release().await;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
    }
}

async fn trouble(world: World) {
    let losses = Odds { lose: 0.02, lose_answer: 0.01, sever: 0.01, stray: 0.01, hang: 0.01, ..Odds::default() };
    let odds = Odds { delay: 0.05, twice: 0.05, late_max: SECOND / 5, ..losses };
    writers(&world);
    tokio::time::sleep(3 * SECOND).await;
    world.messages(MessageFaults { servers: odds, clients: odds, ..MessageFaults::default() });
    world.drift(Machine::Server(1), 4_000);
    world.drift(Machine::Client(1), -4_000);
    for round in 0..4u64 {
        let Some(leader) = world.leader() else { continue };
        let kept = [Kept::Nothing, Kept::Writes(1), Kept::All][usize::try_from(round % 3).unwrap_or(0)];
        assert!(world.kill(leader, kept) && !world.is_up(leader));
        tokio::time::sleep(2 * SECOND).await;
        assert!(world.boot(leader));
        tokio::time::sleep(2 * SECOND).await;
        let paused = world.leader().unwrap_or(1);
        world.pause(paused);
        tokio::time::sleep(2 * SECOND).await;
        world.resume(paused);
        world.link(Machine::Server(1), Machine::Server(2), false);
        world.slow_link(Machine::Server(2), Machine::Server(3), SECOND / 20);
        tokio::time::sleep(2 * SECOND).await;
        world.heal_network();
    }
    let stopped = world.leader().unwrap_or(1);
    assert!(world.stop(stopped).await);
    assert!(!world.is_up(stopped) && world.failure(stopped).is_none());
    tokio::time::sleep(SECOND).await;
    world.boot(stopped);
    tokio::time::sleep(5 * SECOND).await;
}

fn plan() -> Plan {
    Plan { snapshot_entries: 60, keep_entries: 10, ..Plan::default() }
}

#[test]
fn replicas_agree_and_one_server_leads_a_term() {
    let (history, _) = world(7, plan(), trouble);
    let mut hashes = BTreeMap::new();
    for applied in &history.applied {
        let first = *hashes.entry(applied.index).or_insert(applied.hash);
        assert_eq!(first, applied.hash, "{applied:?}");
    }
    let mut leaders = BTreeMap::new();
    for led in &history.leaders {
        assert_eq!(*leaders.entry(led.term).or_insert(led.server), led.server);
    }
    assert!(leaders.len() > 3, "{leaders:?}");
    assert!(history.entries.len() > 300, "{}", history.entries.len());
    assert!(history.applied.iter().any(|applied| applied.installed), "a snapshot was read at a start");
    assert!(history.renewals.len() > 3 && history.logs.iter().any(|log| log.committed > 0 && !log.entries.is_empty()));
    assert!(history.entries.values().any(|entry| !entry.granted.is_empty() && !entry.changes.is_empty()));
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let (one, hash) = world(11, plan(), trouble);
    let (other, again) = world(11, plan(), trouble);
    assert_eq!((one.applied, one.logs, hash), (other.applied, other.logs, again));
    assert_ne!(world(12, plan(), trouble).1, hash);
}

#[test]
fn the_history_has_a_leader_that_regains_its_majority_while_it_stops() {
    let script = |world: World| async move {
        writers(&world);
        tokio::time::sleep(3 * SECOND).await;
        let leader = world.leader().expect("a leader");
        let others = [leader % 3 + 1, (leader + 1) % 3 + 1].map(Machine::Server);
        assert!(others.iter().all(|other| world.link(*other, Machine::Server(leader), false)));
        tokio::time::sleep(SECOND).await;
        // One server stays unheard, so the leader's announcement of its stop waits for it.
        world.link(others[0], Machine::Server(leader), true);
        assert!(world.stop(leader).await);
    };
    let mut returns = 0;
    for seed in 1..=10 {
        let (history, _) = world(seed, plan(), script);
        for stamp in history.stamps.iter().filter(|stamp| stamp.clock_ms > 0) {
            let mut spells = history.leaders.iter().filter(|led| led.server == stamp.server);
            // The observer's task may run just after the leader's.
            let is_recorded = spells.any(|led| (led.from - MS..=led.until + SAMPLE_INTERVAL).contains(&stamp.at));
            assert!(is_recorded, "seed {seed}: {stamp:?} lies outside {:?}", history.leaders);
        }
        returns += history.leaders.windows(2).filter(|pair| pair[0].term == pair[1].term).count();
    }
    assert!(returns > 0, "no leader regained its majority");
}

#[test]
fn a_server_whose_disk_fails_is_down_and_a_new_one_takes_its_place() {
    let script = |world: World| async move {
        writers(&world);
        tokio::time::sleep(3 * SECOND).await;
        let broken = 2;
        world.disk(broken).expect("a disk").fail_syncs(true);
        tokio::time::sleep(3 * SECOND).await;
        assert!(!world.is_up(broken) && world.failure(broken).is_some(), "{:?}", world.failure(broken));
        world.retire(broken);
        let full = 3;
        world.disk(full).expect("a disk").set_full(true);
        tokio::time::sleep(3 * SECOND).await;
        assert!(!world.is_up(full), "a full disk ends it");
        world.disk(full).expect("a disk").set_full(false);
        assert!(world.boot(full) && world.new_server() == 4);
        let member = member(4);
        let servers = world.servers();
        let added = world.on_client(1, async move {
            let cluster = client(&servers, 20 * SECOND)?.cluster();
            let added = cluster.add_learner(member.id, &member.client_address, &member.peer_address).await;
            added.map_err(|error| error.to_string())
        });
        added.await.expect("a fourth member");
        tokio::time::sleep(5 * SECOND).await;
    };
    let (history, _) = world(3, plan(), script);
    assert!(history.applied.iter().any(|applied| applied.server == 4), "it follows");
}
