//! Leadership returns to the preferred member, but only once that has been healthy for a while.

use std::time::Duration;

use tokio::time::sleep;

use super::steps::{ABOVE, agreed, until_true};
use crate::world::{Kept, World, status};

pub(super) async fn script(world: World) -> Result<(), String> {
    let preferred = world.plan().preferred;
    let leads = || until_true("the preferred leader", || world.leader() == Some(preferred));
    leads().await?;
    world.kill(preferred, Kept::Nothing);
    let others = world.servers().into_iter().filter(|id| *id != preferred).collect();
    let deputy = world.on_client(ABOVE, agreed(others, preferred)).await?;
    let term = async || world.on_client(ABOVE, status(deputy)).await.map(|status| status.term);
    let before = term().await?;
    for _ in 0..4 {
        world.boot(preferred);
        sleep(Duration::from_secs(8)).await;
        world.kill(preferred, Kept::Nothing);
    }
    if term().await? != before {
        return Err("a member that keeps restarting caused an election".to_owned());
    }
    world.boot(preferred);
    leads().await?;
    sleep(Duration::from_secs(30)).await;
    if term().await? == before + 1 { Ok(()) } else { Err("leadership moved more than once".to_owned()) }
}
