//! Notices when a claim is deleted, because it was released by force or its session ended.

use std::time::Duration;

use tokio::time::sleep;

use crate::{
    api::{Claim, Event, EventKind, WatchItem, WatchOptions},
    call::Error,
    session::Client,
};

/// The pause between attempts to watch a claim.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Waits until a claim is gone from the cluster, by watching its key. Cancel safe.
pub(crate) async fn revoked(client: &Client, claim: &Claim) {
    let mut from = claim.token + 1;
    loop {
        let Err(last) = watch_from(client, claim, from).await else { return };
        match last {
            // The watch needs the right to read the claim's key, which a holder may lack.
            Some(Error::Refused { .. }) => match client.locks().validate(&claim.name, claim.token).await {
                Ok(answer) if !answer.owner => return,
                _ => sleep(RETRY_PAUSE).await,
            },
            Some(Error::Compacted { compacted } | Error::TooSlow { compacted, .. }) if compacted >= from => {
                from = compacted + 1;
            }
            // The cluster went back, so the deletion may come at a revision below `from`.
            Some(Error::Compacted { .. }) if from > claim.token + 1 => from = claim.token + 1,
            _ => sleep(RETRY_PAUSE).await,
        }
    }
}

async fn owns(client: &Client, claim: &Claim) -> Result<bool, Error> {
    let is_owner = client.locks().validate(&claim.name, claim.token).await?.owner;
    if !is_owner || client.cluster_changes() == 0 {
        return Ok(is_owner);
    }
    // A cluster that went back gives the same token to another claim.
    Ok(client.kv().get(&claim.key).await?.is_some())
}

/// Waits until the claim's key is deleted. Fails if the watch ends first. The `Err` holds the
/// watch's error, if there was one.
async fn watch_from(client: &Client, claim: &Claim, from: u64) -> Result<(), Option<Error>> {
    let mut watcher = client.watch(WatchOptions::key(&claim.key).from_revision(from).no_put()).await.map_err(Some)?;
    // Check ownership again, because the compacted history may have contained the deletion, and
    // another cluster may never have had the claim.
    if (from > claim.token + 1 || client.cluster_changes() > 0) && !owns(client, claim).await.map_err(Some)? {
        return Ok(());
    }
    loop {
        match watcher.next().await {
            Some(Ok(WatchItem::Events(events))) if events.iter().any(is_end) => return Ok(()),
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(Some(error)),
            None => return Err(None),
        }
    }
}

fn is_end(event: &Event) -> bool {
    #[cfg(madsim)]
    ringfence_probes::plant!(ForcedReleaseUnseen => return false);
    event.kind == EventKind::Delete
}
