//! All servers lose power at once. A held lock must survive, and the next token must be higher.

use std::time::Duration;

use super::steps::{ABOVE, agreed, hold, said};
use crate::world::{Kept, World};

const TTL: Duration = Duration::from_secs(60);

pub(super) async fn script(world: World) -> Result<(), String> {
    let servers = world.servers();
    let first = world.on_client(1, hold(servers.clone(), "job", TTL)).await?;
    let token = first.token();

    for id in &servers {
        world.kill(*id, Kept::Nothing);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    for id in &servers {
        world.boot(*id);
    }
    world.on_client(ABOVE, agreed(servers.clone(), 0)).await?;

    // The release fails if the cluster has forgotten the lock.
    world.on_client(1, async move { first.release().await.map_err(said) }).await?;
    let next = world.on_client(2, async move { Ok(hold(servers, "job", TTL).await?.token()) }).await?;
    if next > token { Ok(()) } else { Err(format!("token {next} follows token {token}")) }
}
