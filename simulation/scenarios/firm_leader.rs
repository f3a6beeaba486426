//! A leader without `yield_after` keeps its term, although a better candidate waits.

use std::time::Duration;

use ringfence_client::{Client, Term, WorkError};
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, said};
use crate::world::{World, client};

const ELECTION: &str = "job";
const RIVAL_WAITS: Duration = Duration::from_secs(5);

pub(super) async fn script(world: World) -> Result<(), String> {
    let servers = world.servers();
    world.on_client(ABOVE, agreed(servers.clone(), 0)).await?;
    world.on_client(1, async move { campaign(client(&servers, DEADLINE)?).await }).await
}

async fn campaign(client: Client) -> Result<(), String> {
    let (report, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let work = |term| {
        let (client, report) = (client.clone(), report.clone());
        async move { report.send(lead_beside_rival(client, term).await).map_err(WorkError::from) }
    };
    tokio::select! {
        biased;
        Some(led) = reports.recv() => led,
        ended = client.election(ELECTION).candidate().priority(1).while_leading(work) => {
            Err(format!("the campaign has ended: {ended:?}"))
        }
    }
}

async fn lead_beside_rival(client: Client, term: Term) -> Result<(), String> {
    let _rival = client.latch(ELECTION).priority(2).start();
    sleep(RIVAL_WAITS).await;
    term.check().map_err(said)
}
