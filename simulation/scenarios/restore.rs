//! A majority of the servers lose their disks, and a cluster restored from a backup takes over
//! their addresses. One old member and two lock holders keep running.
//!
//! The old cluster commits nothing more. The lock that was taken before the backup is still held in
//! the restored cluster. The lock that was taken after the backup is lost: its holder learns of the
//! loss, and its next owner gets a higher token, after a wait that outlasts a power cut.

use std::time::Duration;

use ringfence_client::Error;
use tokio::time::{Instant, sleep, timeout};

use super::steps::{ABOVE, DEADLINE, add_voter, agreed, backup, hold, said, same_state};
use crate::world::{Kept, Setup, World, client, until};

const EARLY_HOLDER: u32 = 1;
const LATE_HOLDER: u32 = 2;
const LONG_TTL: Duration = Duration::from_secs(60);
const SHORT_TTL: Duration = Duration::from_secs(5);
const WAIT: Duration = Duration::from_secs(20);
const JUMP: u64 = 1_000;

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let _early = world.on_client(EARLY_HOLDER, hold(all.clone(), "early", LONG_TTL)).await?;
    let file = world.on_client(ABOVE, backup(all.clone())).await?;
    let late = world.on_client(LATE_HOLDER, hold(all.clone(), "late", SHORT_TTL)).await?;
    let old_token = late.token();

    // The seed picks the survivor, so that some seeds pick the leader.
    let [first, second, survivor] = [0, 1, 2].map(|place| all[(world.plan().seed as usize + place) % all.len()]);
    world.lose_disk(second);
    world.restore(first, &file, JUMP, WAIT, &[first])?;
    let restored = Instant::now();
    world.reconfigure(first, Setup::Restored { joins: true });
    world.boot(first);
    let lost = world.spawn_on_client(LATE_HOLDER, async move { timeout(SHORT_TTL, late.lost()).await.is_ok() });
    sleep(Duration::from_secs(1)).await;
    let old_entries = || world.recorder().read(|history| history.entries.len());
    let entries_before = old_entries();
    join(&world, first, second).await?;
    if !lost.await.map_err(|error| error.to_string())? {
        return Err("a holder still trusts its lock one TTL after its cluster has ended".to_owned());
    }

    world.kill(first, Kept::Nothing);
    world.boot(first);
    let compare = async move {
        let client = client(&[first], DEADLINE)?;
        let guard = until("the lock", || async { client.lock("late").try_acquire().await.map_err(said) }).await?;
        if restored.elapsed() < WAIT {
            return Err(format!("the restored cluster has granted a lock after {:?}", restored.elapsed()));
        }
        let taken = client.lock("early").try_acquire().await;
        if !matches!(taken, Err(Error::LockHeld { .. })) {
            return Err(format!("the lock from before the backup has a second owner: {taken:?}"));
        }
        if guard.token() <= old_token {
            return Err(format!("token {} comes after token {old_token} of the old cluster", guard.token()));
        }
        guard.release().await.map_err(said)
    };
    world.on_client(ABOVE, compare).await?;
    if old_entries() != entries_before {
        return Err("the old member has applied entries with the help of the restored ones".to_owned());
    }

    world.lose_disk(survivor);
    join(&world, first, survivor).await?;
    world.on_client(ABOVE, same_state(all)).await
}

/// Starts a server with an empty disk, and makes it a voter of the restored cluster.
async fn join(world: &World, first: u64, id: u64) -> Result<(), String> {
    world.reconfigure(id, Setup::Restored { joins: true });
    world.boot(id);
    add_voter(world, first, id).await
}
