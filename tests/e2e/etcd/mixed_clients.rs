//! Native and etcd clients compete for the same lock and the same election while Raft leaders are
//! killed. Both kinds of client share one queue: no two owners overlap, and tokens only grow. An
//! etcd watch resumes on another member after each kill, and still gets every event once, in order,
//! with the key's previous value.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ringfence_client::Client;
use ringfence_harness::{
    TestCluster,
    etcd::{Etcd, Held, Lease, Way},
    load::{Action, Answer, ClientId, Ended, LOCK, Load, Mode, REGISTER, Shared, pause},
    wait::within,
};
use tokio::sync::oneshot;
use tonic::Status;

/// The election in which all clients campaign.
const ELECTION: &str = "elected";
/// The number of times that the lock must be taken and released to show that the cluster works.
const TURNS: u64 = 12;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_both_apis_share_a_lock_and_an_election_while_leaders_are_killed() {
    let cluster = TestCluster::start(3).await;
    let mut load = Load::start(&cluster, 1).await;
    let endpoints = cluster.endpoints();
    for (way, name) in [(Way::Lock, LOCK), (Way::Transactions, LOCK), (Way::Campaign, ELECTION)] {
        let etcd = Etcd::new(&endpoints);
        load.add(|id, shared| work(id, etcd, way, name, shared));
    }
    let client = cluster.client().await;
    load.add(|id, shared| lead(id, client, shared));
    let (leader, (stop, stopped)) = (cluster.leader().await, oneshot::channel());
    // The watch starts on the member that will be killed first.
    let leader = cluster.ids().iter().position(|id| *id == leader).unwrap();
    let watch = tokio::spawn(watch(Etcd::new(&[&endpoints[leader..], &endpoints[..leader]].concat()), stopped));

    load.progress(TURNS).await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.node(leader).kill().await.unwrap();
        load.progress(TURNS).await;
        cluster.revive(leader).await;
        load.progress(TURNS).await;
    }
    load.check(&cluster).await;
    // This write's revision tells the watch where to stop.
    let last = Etcd::new(&endpoints).put("last", "").await.unwrap();
    stop.send(last).unwrap();
    within("the watch to deliver the last write", watch).await.unwrap();
}

/// Runs an etcd client that takes and releases `name` in a loop.
async fn work(id: ClientId, etcd: Etcd, way: Way, name: &'static str, shared: Arc<Shared>) {
    let mut turn = 0;
    while !shared.is_stopping() {
        turn += 1;
        let Ok(lease) = Lease::grant(&etcd).await else {
            pause().await;
            continue;
        };
        let session = lease.id.unsigned_abs();
        let call = shared.recorder.call(id, Action::acquire(name, Mode::Exclusive, session));
        match etcd.acquire(way, name, &lease).await {
            Ok(held) => {
                call.end(Ended::Ok(Answer::Token { token: held.token }));
                if own(id, turn, &etcd, name, held, &lease, &shared).await {
                    shared.completed();
                }
            }
            // The call failed, but its claim may have been queued for a while, so its outcome is
            // unknown.
            Err(_) => {
                call.end(Ended::Unknown);
                pause().await;
            }
        }
        let call = shared.recorder.call(id, Action::CloseSession { session });
        lease.revoke(&etcd).await;
        call.end(Ended::Unknown);
    }
}

/// Writes with the claim's fencing token, then releases the claim. Returns whether the client
/// believes that it held the claim until the release.
async fn own(id: ClientId, turn: u64, etcd: &Etcd, name: &str, held: Held, lease: &Lease, shared: &Shared) -> bool {
    let (recorder, token) = (&shared.recorder, held.token);
    let believes = || recorder.belief(id, name, Mode::Exclusive, token, || lease.is_alive());
    for step in 0..3 {
        if !believes() {
            return false;
        }
        // Only the lock's owners write the register; the election's leaders don't.
        if name == LOCK {
            let (key, value) = (REGISTER.to_owned(), format!("{id}-{turn}-{step}"));
            let action = Action::FencedPut { lock: name.to_owned(), token, key, value: value.clone() };
            let call = recorder.call(id, action);
            call.end(match etcd.put_fenced(&held, REGISTER, &value).await {
                Ok((true, revision)) => Ended::Ok(Answer::Wrote { revision }),
                Ok((false, revision)) => Ended::Ok(Answer::Unchanged { revision }),
                Err(_) => Ended::Unknown,
            });
        }
    }
    let owned = believes();
    let action = Action::Release { lock: name.to_owned(), session: lease.id.unsigned_abs(), token };
    let call = recorder.call(id, action);
    let released = etcd.release(held).await.is_ok();
    call.end(if released { Ended::Ok(Answer::Done) } else { Ended::Unknown });
    owned && released
}

/// Runs a native client that campaigns, leads and resigns in a loop.
async fn lead(id: ClientId, client: Client, shared: Arc<Shared>) {
    while !shared.is_stopping() {
        let call = shared.recorder.call(id, Action::acquire(ELECTION, Mode::Exclusive, 0));
        let latch = client.latch(ELECTION).ttl(Duration::from_secs(2)).start();
        let Ok(token) = latch.wait_for_leadership().await else {
            call.end(Ended::Unknown);
            continue;
        };
        call.end(Ended::Ok(Answer::Token { token }));
        let leads = || latch.has_leadership() && latch.token() == Some(token);
        shared.recorder.belief(id, ELECTION, Mode::Exclusive, token, leads);
        let proclaimed = latch.proclaim("native").await.is_ok();
        let led = shared.recorder.belief(id, ELECTION, Mode::Exclusive, token, leads);
        let session = latch.claim().map_or(0, |claim| claim.session);
        let call = shared.recorder.call(id, Action::Release { lock: ELECTION.to_owned(), session, token });
        let closed = latch.close().await.is_ok();
        call.end(if closed { Ended::Ok(Answer::Done) } else { Ended::Unknown });
        if led && proclaimed && closed {
            shared.completed();
        }
    }
}

/// Watches all keys from the first revision on, using any reachable member. Returns once it has
/// seen the revision that `stopped` delivers.
async fn watch(etcd: Etcd, mut stopped: oneshot::Receiver<u64>) {
    let mut next = 1;
    // Each key's current `mod_revision`, to check against each event's `prev_kv`.
    let mut keys: BTreeMap<Vec<u8>, i64> = BTreeMap::new();
    let mut breaks = BTreeSet::new();
    let mut last = None;
    while last != Some(next - 1) {
        if let Err(status) = follow(&etcd, &mut next, &mut keys, &mut stopped, &mut last).await {
            breaks.insert(format!("{:?}", status.code()));
            pause().await;
        }
    }
    assert!(!breaks.is_empty(), "members were killed, and the watch had to go on elsewhere");
}

async fn follow(
    etcd: &Etcd,
    next: &mut u64,
    keys: &mut BTreeMap<Vec<u8>, i64>,
    stopped: &mut oneshot::Receiver<u64>,
    last: &mut Option<u64>,
) -> Result<(), Status> {
    let mut responses = etcd.watch(*next).await?;
    let created = responses.message().await?.expect("an answer");
    assert!(created.created && !created.canceled, "{created:?}");
    while *last != Some(*next - 1) {
        let response = tokio::select! {
            response = responses.message() => response?.ok_or_else(|| Status::unavailable("the stream has ended"))?,
            revision = &mut *stopped, if last.is_none() => {
                *last = Some(revision.expect("the writers have failed"));
                continue;
            }
        };
        assert!(!response.canceled, "{response:?}");
        for event in response.events {
            let kv = event.kv.expect("a key");
            let revision = kv.mod_revision.unsigned_abs();
            // A revision may have several events, but they all come in one response.
            assert!(revision >= *next, "revision {revision} again, or too late: {next} is next");
            let before = event.prev_kv.map(|prev| prev.mod_revision);
            let is_put = kv.create_revision != 0;
            let known = if is_put { keys.insert(kv.key.to_vec(), kv.mod_revision) } else { keys.remove(&kv.key[..]) };
            assert_eq!(before, known, "what {:?} was before revision {revision}", kv.key);
        }
        *next = response.header.expect("a header").revision.unsigned_abs() + 1;
    }
    Ok(())
}
