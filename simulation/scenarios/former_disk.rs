//! A member is readmitted with an empty disk. Another member goes down at once, and misses a lock.
//! After a power cut, that member starts first, together with the disk that was replaced.
//!
//! The two must not grant the lock again. The member works again once it has its newest disk.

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
    let newest = world.take_disk(replaced);
    world.return_disk(replaced, &former, Setup::FormerDisk);
    world.boot(replaced);
    world.boot(lagging);
    let take = async move { Ok(client(&[lagging], DEADLINE)?.lock("lock").try_acquire().await.is_ok()) };
    if world.on_client(ABOVE, take).await? {
        return Err("the lock has two owners, because a replaced disk counted for a majority".to_owned());
    }
    alarm(&world, replaced, AlarmKind::Quarantined).await?;

    world.return_disk(replaced, &newest, Setup::Member);
    world.boot(replaced);
    world.on_client(ABOVE, agreed(vec![replaced, lagging], whole)).await?;
    world.boot(whole);
    world.on_client(HOLDER, async move { guard.release().await.map_err(said) }).await?;
    world.on_client(ABOVE, same_state(all)).await
}
