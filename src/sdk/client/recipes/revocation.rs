//! Notices when a claim is deleted, because it was released by force or its session ended.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::sleep;

use crate::{
    api::{Claim, Event, EventKind, WatchItem, WatchOptions},
    call::Error,
    session::Client,
};

/// The pause between attempts to watch a claim.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often a claim's watch moves its bookmark.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The first revision that may have deleted a claim, or 0 before its first watch. It outlives a
/// cancelled wait, so that the next wait doesn't read all history since the token again. It holds
/// only for the client's first cluster.
#[derive(Debug, Default)]
pub(crate) struct Bookmark(AtomicU64);

/// Waits until a claim is gone from the cluster, by watching its key. Cancel safe.
pub(crate) async fn revoked(client: &Client, claim: &Claim, bookmark: &Bookmark) {
    let mut from = claim.token + 1;
    loop {
        let Err(last) = watch_from(client, claim, from, bookmark).await else { return };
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
async fn watch_from(client: &Client, claim: &Claim, from: u64, bookmark: &Bookmark) -> Result<(), Option<Error>> {
    let marked = if client.cluster_changes() == 0 { bookmark.0.load(Ordering::Relaxed) } else { 0 };
    let options = WatchOptions::key(&claim.key).from_revision(from.max(marked)).no_put();
    let mut watcher = client.watch(options.progress(PROGRESS_INTERVAL)).await.map_err(Some)?;
    if marked > from && client.cluster_changes() > 0 {
        return Err(None);
    }
    if marked > 0 {
        // The caller may cancel each wait before a regular report arrives.
        watcher.request_progress();
    }
    // Check ownership again, because the compacted history may have contained the deletion, and
    // another cluster may never have had the claim.
    if (from > claim.token + 1 || client.cluster_changes() > 0) && !owns(client, claim).await.map_err(Some)? {
        return Ok(());
    }
    loop {
        bookmark.0.fetch_max(watcher.next_revision(), Ordering::Relaxed);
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
