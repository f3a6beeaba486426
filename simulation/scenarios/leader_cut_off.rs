//! The leader is cut off from the other servers, with a client on each side.
//!
//! The majority elects a new leader, and the client on that side keeps writing under a lock that it
//! took before the cut. The old leader acknowledges no more writes or linearizable reads, but still
//! answers stale reads. After the repair, all three servers reach the same state, which contains
//! every acknowledged write and no refused write. Leadership can then be transferred back to the
//! old leader.

use std::time::Duration;

use ringfence_client::{Client, Error, GetOptions, Op, Txn};
use tracing::info;

use super::steps::{ABOVE, DEADLINE, agreed, said, same_index, same_state, transfer};
use crate::world::{Machine, World, client, until};

/// Machine of the client that stays with the majority.
const OUTSIDE: u32 = 1;
/// Machine of the client that is cut off together with the old leader.
const INSIDE: u32 = 2;

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    let old = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    info!(leader = old, "elected");
    let outside = world.on_client(OUTSIDE, before(all.clone())).await?;

    let others: Vec<u64> = all.iter().copied().filter(|id| *id != old).collect();
    let cut_off = [Machine::Server(old), Machine::Client(INSIDE)];
    let mut rest: Vec<Machine> = others.iter().copied().map(Machine::Server).collect();
    rest.push(Machine::Client(OUTSIDE));
    world.links(&cut_off, &rest, false);
    info!(server = old, "cut off");
    let refused = world.on_client(INSIDE, nothing_is_acknowledged(old)).await?;
    let new = world.on_client(ABOVE, agreed(others.clone(), old)).await?;
    info!(leader = new, "elected");
    let outside = world.on_client(OUTSIDE, during(outside)).await?;

    world.links(&cut_off, &rest, true);
    info!("healed");
    world.on_client(OUTSIDE, after(outside, refused)).await?;
    world.on_client(OUTSIDE, hand_over(all.clone(), old)).await?;
    let last = world.on_client(ABOVE, agreed(all.clone(), new)).await?;
    if last != old {
        return Err(format!("leadership was handed to {old}, and {last} leads"));
    }
    world.on_client(ABOVE, same_state(all)).await
}

/// The state of the client on the majority's side.
struct Outside {
    client: Client,
    guard: ringfence_client::LockGuard,
}

async fn before(servers: Vec<u64>) -> Result<Outside, String> {
    let client = client(&servers, DEADLINE)?;
    client.kv().put("before", "x").await.map_err(said)?;
    let guard = client.lock("lock").ttl(Duration::from_secs(30)).acquire().await.map_err(said)?;
    fenced(&client, guard.token(), "first").await?;
    info!(token = guard.token(), "locked");
    Ok(Outside { client, guard })
}

/// Checks that the cut-off leader acknowledges no write or linearizable read. Returns true if the
/// write was certainly refused.
async fn nothing_is_acknowledged(old: u64) -> Result<bool, String> {
    let client = client(&[old], DEADLINE)?;
    let written = client.kv().put("inside", "x").await;
    info!(result = ?written.as_ref().err(), "write on the old leader");
    let refused = match written {
        Ok(done) => {
            return Err(format!("a leader without a majority acknowledged revision {}", done.revision));
        }
        Err(Error::Unavailable { .. } | Error::Refused { .. }) => true,
        Err(_) => false,
    };
    if let Ok(read) = client.kv().get("before").await {
        return Err(format!("a leader without a majority answered a linearizable read: {read:?}"));
    }
    let stale = client.kv().get_with(GetOptions::key("before").stale()).await.map_err(said)?;
    if stale.kvs.is_empty() {
        return Err("data from before the cut can't be read back unchanged".to_owned());
    }
    Ok(refused)
}

async fn during(outside: Outside) -> Result<Outside, String> {
    let Outside { client, guard } = &outside;
    client.kv().put("during", "x").await.map_err(said)?;
    if !guard.is_valid() {
        return Err("the lock was lost, although a majority was available and the session's TTL is long".to_owned());
    }
    fenced(client, guard.token(), "second").await?;
    let taken = client.lock("lock").try_acquire().await;
    if !matches!(taken, Err(Error::LockHeld { .. })) {
        return Err(format!("the lock was given to a second owner: {taken:?}"));
    }
    Ok(outside)
}

async fn after(outside: Outside, refused: bool) -> Result<(), String> {
    let Outside { client, guard } = outside;
    for key in ["before", "during"] {
        if client.kv().get(key).await.map_err(said)?.is_none() {
            return Err(format!("an acknowledged write is gone: {key}"));
        }
    }
    let inside = client.kv().get("inside").await.map_err(said)?;
    if refused && inside.is_some() {
        return Err("a write that was refused is there".to_owned());
    }
    let token = guard.token();
    guard.release().await.map_err(said)?;
    let next = client.lock("lock").acquire().await.map_err(said)?;
    info!(token = next.token(), "locked again");
    if next.token() <= token {
        return Err(format!("token {} came after token {token}", next.token()));
    }
    if fenced(&client, token, "late").await.is_ok() {
        return Err("the old token still writes".to_owned());
    }
    next.release().await.map_err(said)
}

/// Transfers leadership to `heir`, and checks that the first attempt succeeds.
async fn hand_over(servers: Vec<u64>, heir: u64) -> Result<(), String> {
    until("the next leader to catch up", || same_index(servers.clone())).await?;
    let leader = transfer(servers, Some(heir)).await?;
    info!(leader, "handed over");
    if leader == heir { Ok(()) } else { Err(format!("leadership was to go to {heir}, and {leader} has it")) }
}

async fn fenced(client: &Client, token: u64, value: &str) -> Result<(), String> {
    let txn = Txn::new().when_holds("lock", token).then(Op::put("register", value));
    match client.kv().txn(txn).await.map_err(said)? {
        done if done.succeeded => Ok(()),
        _ => Err(format!("token {token} is not the owner's")),
    }
}
