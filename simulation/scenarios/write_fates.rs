//! A member takes one plain write, and can't tell from the leader's answer what became of it.
//!
//! Each script hides the write's fate in another way. The write takes effect once in all of them.
//! Its caller sees success, unless that member's log leaves a doubt.

use std::time::Duration;

use madsim::task::JoinHandle;
use ringfence_consensus::Membership as _;
use ringfence_core::{Op, Put, Txn};
use ringfence_proto::v1::{PutRequest, kv_client::KvClient};
use ringfence_service::Service;
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, said, transfer, until_true};
use crate::{
    availability::serves,
    world::{Kept, Machine, MessageFaults, Odds, World, client, endpoint, until},
};

const KEY: &str = "fate";
const CALLER: u32 = 1;
/// The delay of a late batch: longer than two hand-overs, and shorter than its caller's patience.
const LATE: Duration = Duration::from_secs(3);
/// A write has left the follower after this time.
const FORWARDED_WITHIN: Duration = Duration::from_millis(80);
/// A new leader has logged its early clock entries after this time.
const QUIET_AFTER: Duration = Duration::from_secs(8);
/// The write fits into this many bytes of the state.
const ROOM: usize = 4_000;

/// The plain write, which ends with `Ok` if it succeeded.
type Write = JoinHandle<Result<(), String>>;

#[derive(Clone, Copy)]
struct Roles {
    leader: u64,
    sender: u64,
    other: u64,
}

/// The batch is held up on its way, while its leader loses the lead and wins it again.
pub(super) async fn late_batch(world: World) -> Result<(), String> {
    let Roles { leader, sender, other } = roles(&world).await?;
    world.slow_link(Machine::Server(sender), Machine::Server(leader), LATE);
    let write = forward(&world, sender).await;
    world.heal_network();
    world.on_client(ABOVE, transfer(vec![leader], Some(other))).await?;
    world.on_client(ABOVE, serves(sender, DEADLINE)).await?;
    world.on_client(ABOVE, transfer(vec![other], Some(leader))).await?;
    succeeds_once(&world, write).await
}

/// A proxy between the members delivers the batch again, after the caller has its answer.
pub(super) async fn repeated_batch(world: World) -> Result<(), String> {
    let sender = roles(&world).await?.sender;
    world.repeat_forwarded(LATE);
    let write = forward(&world, sender).await;
    world.heal_network();
    succeeds_once(&world, write).await
}

/// The follower gets the batch's entry only inside the next leader's snapshot.
pub(super) async fn batch_in_snapshot(world: World) -> Result<(), String> {
    let roles = roles(&world).await?;
    let write = commit_unseen(&world, roles).await;
    purge(&world, roles.other, applied(&world, roles.leader)).await;
    world.kill(roles.leader, Kept::All);
    world.withhold_entries(roles.sender, false);
    stays_unknown(&world, write).await?;
    world.boot(roles.leader);
    Ok(())
}

/// The follower gets the batch's entry from a restarted member's disk, where it has no placements.
pub(super) async fn batch_from_disk(world: World) -> Result<(), String> {
    let roles = roles(&world).await?;
    let write = commit_unseen(&world, roles).await;
    world.kill(roles.leader, Kept::All);
    world.kill(roles.other, Kept::All);
    world.boot(roles.other);
    world.withhold_entries(roles.sender, false);
    stays_unknown(&world, write).await?;
    world.boot(roles.leader);
    Ok(())
}

/// The follower gets the batch's entry only after the leader's cache has dropped it.
pub(super) async fn evicted_batch(world: World) -> Result<(), String> {
    let roles = roles(&world).await?;
    let write = commit_unseen(&world, roles).await;
    let entry = applied(&world, roles.leader);
    // Later entries push the batch out of the leader's cache within a second.
    for _ in 0..15 {
        world.propose_empty(roles.leader);
        sleep(Duration::from_millis(100)).await;
    }
    world.withhold_entries(roles.sender, false);
    until_true("the entry on the follower", || applied(&world, roles.sender) >= entry).await?;
    world.on_client(ABOVE, transfer(vec![roles.leader], Some(roles.other))).await?;
    succeeds_once(&world, write).await
}

/// The connection breaks after the batch has committed. The leader restarts, and refuses a copy
/// while the follower has yet to apply the entry.
pub(super) async fn refused_copy(world: World) -> Result<(), String> {
    let Roles { leader, sender, .. } = roles(&world).await?;
    world.apply_time(sender, LATE / 2);
    let write = commit_and_sever(&world, sender).await;
    world.apply_time(sender, Duration::ZERO);
    world.kill(leader, Kept::All);
    world.boot(leader);
    succeeds_once(&world, write).await
}

/// The connection breaks after a batch has committed whose ticket names no term. The leader would
/// append a copy too.
pub(super) async fn severed_unchecked(world: World) -> Result<(), String> {
    let sender = roles(&world).await?.sender;
    world.hide_leader(sender);
    world.apply_time(sender, LATE / 2);
    let write = commit_and_sever(&world, sender).await;
    world.apply_time(sender, Duration::ZERO);
    stays_unknown(&world, write).await
}

/// The leader itself takes the write, and its successor overwrites the entry.
pub(super) async fn overwritten_entry(world: World) -> Result<(), String> {
    let Roles { leader, sender, other } = roles(&world).await?;
    world.links(&[Machine::Server(leader)], &[sender, other].map(Machine::Server), false);
    let write = forward(&world, leader).await;
    until_true("another leader", || world.leader().is_some_and(|next| next != leader)).await?;
    world.heal_network();
    succeeds_once(&world, write).await
}

/// The leader itself takes the write, and drops the entry for its successor's snapshot.
pub(super) async fn discarded_entry(world: World) -> Result<(), String> {
    let roles = roles(&world).await?;
    let write = commit_without_leader(&world, roles, roles.leader).await?;
    stays_unknown(&world, write).await
}

/// That leader tells a follower that it doesn't know, before the follower's log can decide.
pub(super) async fn discarded_batch(world: World) -> Result<(), String> {
    // The follower with the lower id wins the election.
    let Roles { leader, sender: other, other: sender } = roles(&world).await?;
    world.apply_time(sender, LATE);
    let write = commit_without_leader(&world, Roles { leader, sender, other }, sender).await?;
    world.apply_time(sender, Duration::ZERO);
    succeeds_once(&world, write).await
}

/// A full state refuses another write of the same batch. The answer is lost, and the leader hands
/// over.
pub(super) async fn half_refused_batch(world: World) -> Result<(), String> {
    let Roles { leader, sender, other } = roles(&world).await?;
    world.bound_state(Some(ROOM as u64));
    world.messages(MessageFaults { batches: Odds { lose_answer: 1.0, ..Odds::default() }, ..MessageFaults::default() });
    let caller = world.clone();
    let write = world.spawn_on_client(CALLER, async move {
        caller.ask(sender, put_beside_large_one).await.map_err(|why| format!("{why:?}"))?
    });
    sleep(FORWARDED_WITHIN).await;
    world.heal_network();
    world.on_client(ABOVE, transfer(vec![leader], Some(other))).await?;
    stays_unknown(&world, write).await
}

/// Makes the write, and in the same batch one that exceeds [`ROOM`].
async fn put_beside_large_one(service: Service) -> Result<(), String> {
    let put = |key: &'static str, bytes| {
        service.write(Txn { then: vec![Op::Put(Put::new(key, vec![0; bytes]))], ..Txn::default() }, None)
    };
    let (written, _) = tokio::join!(put(KEY, 0), put("large", 10 * ROOM));
    written.map(drop).map_err(|error| error.to_string())
}

/// Waits until the cluster is idle, and assigns the roles.
async fn roles(world: &World) -> Result<Roles, String> {
    let all = world.servers();
    for id in all.clone() {
        world.on_client(ABOVE, until("a write and a read", move || serves(id, DEADLINE))).await?;
    }
    sleep(QUIET_AFTER).await;
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    match all.into_iter().filter(|id| *id != leader).collect::<Vec<_>>()[..] {
        [sender, other] => Ok(Roles { leader, sender, other }),
        _ => Err("the scenario needs three servers".to_owned()),
    }
}

/// Starts the write at `sender`, and waits until that server has forwarded it.
async fn forward(world: &World, sender: u64) -> Write {
    let write = world.spawn_on_client(CALLER, async move {
        let mut kv = KvClient::connect(endpoint(sender)).await.map_err(|error| error.to_string())?;
        let put = PutRequest { key: KEY.into(), ..PutRequest::default() };
        kv.put(put).await.map(drop).map_err(|status| status.to_string())
    });
    sleep(FORWARDED_WITHIN).await;
    write
}

/// Lets the others commit the write, while its sender gets neither the answer nor the entry.
async fn commit_unseen(world: &World, Roles { leader, sender, .. }: Roles) -> Write {
    world.withhold_entries(sender, true);
    world.link(Machine::Server(leader), Machine::Server(sender), false);
    let write = forward(world, sender).await;
    world.heal_network();
    sleep(FORWARDED_WITHIN).await;
    write
}

/// Lets the write commit, and breaks the connection in place of the answer.
async fn commit_and_sever(world: &World, sender: u64) -> Write {
    world.messages(MessageFaults { batches: Odds { sever: 1.0, ..Odds::default() }, ..MessageFaults::default() });
    let write = forward(world, sender).await;
    world.heal_network();
    write
}

/// Cuts the leader off while the followers sync the write's entry. It returns once they have
/// committed that entry, and purged it.
async fn commit_without_leader(world: &World, roles: Roles, takes_write: u64) -> Result<Write, String> {
    let Roles { leader, sender, other } = roles;
    let set_syncs = |time| [sender, other].map(|id| world.sync_time(id, time));
    set_syncs(2 * FORWARDED_WITHIN);
    let write = forward(world, takes_write).await;
    set_syncs(Duration::ZERO);
    world.links(&[Machine::Server(leader)], &[sender, other].map(Machine::Server), false);
    world.withhold_entries(leader, true);
    until_true("another leader", || world.leader().is_some_and(|next| next != leader)).await?;
    let next = world.leader().unwrap_or(other);
    purge(world, next, world.node(next).map_or(0, |node| node.status().last_log)).await;
    world.withhold_entries(leader, false);
    world.heal_network();
    Ok(write)
}

/// Lets the log grow until this server has purged the entry.
async fn purge(world: &World, id: u64, entry: u64) {
    while world.node(id).is_some_and(|node| node.status().purged < entry) {
        world.leader().inspect(|leader| world.propose_empty(*leader));
        sleep(Duration::from_millis(10)).await;
    }
}

fn applied(world: &World, id: u64) -> u64 {
    world.node(id).map_or(0, |node| node.status().applied)
}

async fn succeeds_once(world: &World, write: Write) -> Result<(), String> {
    let outcome = write.await.map_err(|error| error.to_string())?;
    applied_once(world).await?;
    outcome.map_err(|error| format!("the write has failed: {error}"))
}

/// A success would show that the script has missed the doubt that it aims at.
async fn stays_unknown(world: &World, write: Write) -> Result<(), String> {
    let outcome = write.await.map_err(|error| error.to_string())?;
    applied_once(world).await?;
    if outcome.is_ok() { Err("the member knew the write's fate".to_owned()) } else { Ok(()) }
}

async fn applied_once(world: &World) -> Result<(), String> {
    sleep(2 * LATE).await;
    let servers = world.servers();
    let read = async move { client(&servers, DEADLINE)?.kv().get(KEY).await.map_err(said) };
    match world.on_client(ABOVE, read).await?.map_or(0, |kv| kv.version) {
        1 => Ok(()),
        times => Err(format!("the write took effect {times} times")),
    }
}
