//! The leader freezes, so that it breaks no connection. Clients that know it must reach its
//! successor about as soon as a plain caller at a follower does. A short pause must still fail
//! none of their calls.

use std::time::Duration;

use futures::future::{try_join, try_join5};
use ringfence_client::{Client, Error, Session};
use tokio::time::{Instant, sleep};

use super::steps::{ABOVE, DEADLINE, agreed, said};
use crate::{
    availability::serves,
    world::{World, client, endpoint},
};

/// The time by which a client's call may trail the plain caller's.
const BEHIND_MAX: Duration = Duration::from_millis(300);
/// The further time in which a put without a number gives up, since it can't be repeated.
const GIVES_UP_WITHIN: Duration = Duration::from_millis(1500);
/// The longest pause that fails no call, by docs/guarantees.md.
const HICCUP: Duration = Duration::from_secs(1);

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let follower = *all.iter().find(|id| **id != leader).ok_or("there is no follower")?;
    world.on_client(1, calls(world.clone(), leader, follower)).await?;
    world.resume(leader);
    let next = world.on_client(ABOVE, agreed(all, leader)).await?;
    world.on_client(2, put_through_hiccup(world.clone(), next)).await
}

async fn put_through_hiccup(world: World, leader: u64) -> Result<(), String> {
    let client = unnumbered(leader).await?;
    world.pause(leader);
    let resumed = async {
        sleep(HICCUP).await;
        Ok(world.resume(leader))
    };
    try_join(async { client.kv().put("patient", "value").await.map_err(said) }, resumed).await.map(drop)
}

async fn calls(world: World, leader: u64, follower: u64) -> Result<(), String> {
    // Each call has a client of its own, so that it can't learn the successor from another.
    let (locker, _) = connected(leader).await?;
    let (waiter, waiters_session) = connected(leader).await?;
    let (_, writers_session) = connected(leader).await?;
    let writer = unnumbered(leader).await?;
    sleep(Duration::from_secs(1)).await;

    world.pause(leader);
    let plain = timed(serves(follower, DEADLINE));
    let lock = timed(async { locker.lock("own").acquire().await.map_err(said) });
    let wait = timed(async { waiter.lock("shared").session(&waiters_session).acquire().await.map_err(said) });
    let put = timed(async { writers_session.kv().put("key", "value").await.map_err(said) });
    let doubt = timed(async {
        match writer.kv().put("doubtful", "value").await {
            Err(Error::Unknown { .. }) => Ok(()),
            other => Err(format!("a put at the frozen leader ended with {other:?}")),
        }
    });
    let (plain, lock, wait, put, doubt) = try_join5(plain, lock, wait, put, doubt).await?;
    if doubt > plain + GIVES_UP_WITHIN {
        return Err(format!("a put without a number gave up only after {doubt:?}"));
    }
    for (call, time) in [("a lock", lock), ("a lock in a shared session", wait), ("a session's put", put)] {
        if time > plain + BEHIND_MAX {
            return Err(format!("{call} took {time:?}, and the plain caller's write and read took {plain:?}"));
        }
    }
    Ok(())
}

/// Returns a client that knows the leader, and a session of that client.
async fn connected(leader: u64) -> Result<(Client, Session), String> {
    let client = client(&[leader], DEADLINE)?;
    client.cluster().members().await.map_err(said)?;
    let session = client.open_session(Default::default()).await.map_err(said)?;
    Ok((client, session))
}

/// Returns a client that knows the leader, and can't repeat its writes.
async fn unnumbered(leader: u64) -> Result<Client, String> {
    let client = Client::builder([endpoint(leader)]).deadline(DEADLINE).numbered_writes(false).build().map_err(said)?;
    client.cluster().members().await.map_err(said)?;
    Ok(client)
}

async fn timed<T>(call: impl Future<Output = Result<T, String>>) -> Result<Duration, String> {
    let began = Instant::now();
    call.await.map(|_| began.elapsed())
}
