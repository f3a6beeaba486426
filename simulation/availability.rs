//! Checks the guarantee of availability while only one majority is repaired: the cluster serves
//! within its bound and goes on serving, and no member stays ready while it can't serve.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_proto::v1::{PutRequest, RangeRequest, kv_client::KvClient};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use crate::world::{World, endpoint};

/// The bounds of docs/guarantees.md in election timeouts, with and without lost entries.
const TIMEOUTS: u32 = 10;
const TIMEOUTS_WITH_LOST_ENTRIES: u32 = 16;
/// The round trips for an election, the search for the followers' logs, a write and a read.
const ROUND_TRIPS: u32 = 20;
/// The time in which a member notices that it can't serve, plus a probe's own time.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);
const PROBE_EVERY: Duration = Duration::from_millis(250);
/// The election timeouts for which all must be well in a row.
const WELL_FOR: u32 = 4;

/// Probes all servers until all has been well for a while. Run it on a client's machine.
pub async fn check(world: World) -> Result<(), String> {
    let (began, election) = (Instant::now(), Duration::from_millis(world.plan().election_timeout_ms_max));
    let timeouts = if world.drops_large() { TIMEOUTS_WITH_LOST_ENTRIES } else { TIMEOUTS };
    let bound = election * timeouts + world.plan().round_trip * ROUND_TRIPS;
    let (mut served, mut unwell, mut longest) = (began, began, Duration::ZERO);
    // When each server last served, or was last seen to be unready.
    let mut truthful = BTreeMap::new();
    let mut probes = FuturesUnordered::new();
    while unwell.elapsed() < election * WELL_FOR && began.elapsed() < 3 * (bound + NOTICED_WITHIN) {
        for id in world.servers() {
            let since = truthful.entry(id).or_insert_with(Instant::now);
            if !world.is_ready(id) {
                *since = Instant::now();
                continue;
            }
            if since.elapsed() > NOTICED_WITHIN {
                return Err(format!("server {id} has been ready for {NOTICED_WITHIN:?} without serving"));
            }
            if since.elapsed() > 3 * PROBE_EVERY {
                unwell = Instant::now();
            }
            probes.push(async move { serves(id, NOTICED_WITHIN).await.map(|()| id) });
        }
        let answers = async {
            while let Some(answer) = probes.next().await {
                if let Ok(id) = answer {
                    (longest, served) = (longest.max(served.elapsed()), Instant::now());
                    truthful.insert(id, served);
                }
            }
            sleep(PROBE_EVERY).await;
        };
        let _ = timeout(PROBE_EVERY, answers).await;
        if served.elapsed() > bound {
            return Err(format!("a majority is repaired, but no ready member has served for {bound:?}"));
        }
        if served.elapsed() > 3 * PROBE_EVERY {
            unwell = Instant::now();
        }
    }
    info!(?longest, ?election, "the cluster serves beside lasting faults");
    Ok(())
}

/// Writes and reads through this member alone.
pub async fn serves(id: u64, limit: Duration) -> Result<(), String> {
    let calls = async {
        let mut kv = KvClient::connect(endpoint(id)).await.map_err(|error| error.to_string())?;
        let put = PutRequest { key: "live/probe".into(), ..PutRequest::default() };
        kv.put(put).await.map_err(|status| status.to_string())?;
        let get = RangeRequest { key: "live/probe".into(), ..RangeRequest::default() };
        kv.range(get).await.map(drop).map_err(|status| status.to_string())
    };
    timeout(limit, calls).await.map_err(|_| "no answer".to_owned())?
}
