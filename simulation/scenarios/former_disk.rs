//! A member is readmitted with an empty disk. Another member goes down at once, and misses a lock.
//! After a power cut, that member starts first, together with the disk that was replaced.
//!
//! The two must not grant the lock again. The member keeps its files until the third one is back,
//! and then returns by itself.

use std::time::Duration;

use ringfence_consensus::AlarmKind;

use super::steps::{ABOVE, DEADLINE, agreed, alarm, hold, said, same_state, until_true};
use crate::world::{Kept, Setup, World, client};

const HOLDER: u32 = 1;
const TTL: Duration = Duration::from_secs(120);

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    // A server surely has the instance id only after a later entry.
    let write = async move { client(&[leader], DEADLINE)?.lock("first").acquire().await.map(drop).map_err(said) };
    world.on_client(ABOVE, write).await?;
    until_true("the instance id on all servers", || world.all_know_instance()).await?;
    // The seed picks the roles, so that the leader has each of them.
    let [replaced, lagging, whole] = [0, 1, 2].map(|place| all[(world.plan().seed as usize + place) % all.len()]);
    let former = world.take_disk(replaced);
    world.boot(replaced);
    until_true("the readmission", || world.takes_part(replaced)).await?;
    world.kill(lagging, Kept::Nothing);
    world.on_client(ABOVE, agreed(vec![replaced, whole], lagging)).await?;
    let guard = world.on_client(HOLDER, hold(vec![whole], "lock", TTL)).await?;

    world.kill(whole, Kept::Nothing);
    world.return_disk(replaced, &former, Setup::FormerDisk);
    world.boot(replaced);
    world.boot(lagging);
    let take = async move { Ok(client(&[lagging], DEADLINE)?.lock("lock").try_acquire().await.is_ok()) };
    if world.on_client(ABOVE, take).await? {
        return Err("the lock has two owners, because a replaced disk counted for a majority".to_owned());
    }
    let has_ended = || world.failure(replaced).is_some_and(|why| why.contains("disk that was replaced"));
    until_true("the end of the member on its former disk", has_ended).await?;

    // The real program restarts its member by itself.
    world.damage_disk(replaced, |_| ());
    world.reconfigure(replaced, Setup::Member);
    world.boot(replaced);
    alarm(&world, replaced, AlarmKind::Damaged).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    if world.takes_part(replaced) || world.disk(replaced).is_none_or(|disk| disk.logs_moved_aside() > 0) {
        return Err("the former disk's files have moved without a barrier".to_owned());
    }
    world.boot(whole);
    alarm(&world, replaced, AlarmKind::Repaired).await?;
    world.on_client(HOLDER, async move { guard.release().await.map_err(said) }).await?;
    world.on_client(ABOVE, same_state(all)).await
}
