//! Notices when a claim is deleted, because it was released by force or its session ended.
//!
//! A watch on the claim's key notices that at once. The answers to renewals list the session's
//! claims too, which works while the watch is down or refused.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use tokio::time::sleep;

use crate::{
    api::{Claim, Event, EventKind, WatchItem, WatchOptions},
    call::Error,
    recipes::observable::Observable,
    session::{Client, Session},
};

/// A hold that ends within this time needs no watch. A later watch misses nothing, because it
/// begins at the claim's revision.
const WATCH_DELAY: Duration = Duration::from_millis(20);
/// The pause between attempts to watch a claim.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause between the renewals of a holder that may neither watch nor validate its claim.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);
/// How often a claim's watch moves its bookmark.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The state of a claim's checks, which outlives a cancelled wait.
#[derive(Debug)]
pub(crate) struct Bookmark {
    /// The first revision that may have deleted the claim, or 0 before its first watch. It holds
    /// only for the client's first cluster.
    next: AtomicU64,
    granted: Instant,
    /// The refusal that keeps the client from checking the claim.
    pub(super) refusal: Observable<Option<Error>>,
}

impl Bookmark {
    /// Call this after the grant has arrived.
    pub(super) fn new() -> Self {
        Self { next: AtomicU64::new(0), granted: Instant::now(), refusal: Observable::new(None) }
    }

    /// Whether a renewal has shown that the claim is gone.
    pub(super) fn is_gone(&self, session: &Session, claim: &Claim) -> bool {
        session.lease().has_claim(claim.token, self.granted) == Some(false)
    }

    /// Waits until a renewal shows that the claim is gone. Cancel safe.
    pub(super) async fn gone(&self, session: &Session, claim: &Claim) {
        session.lease().lacks_claim(claim.token, self.granted).await;
    }
}

/// Waits until a watch shows that the claim is gone. Cancel safe.
pub(super) async fn deleted(session: &Session, claim: &Claim, bookmark: &Bookmark) {
    let (client, mut from) = (session.client(), claim.token + 1);
    if let Some(delay) = WATCH_DELAY.checked_sub(bookmark.granted.elapsed()) {
        sleep(delay).await;
    }
    loop {
        let Err(last) = watch_from(client, claim, from, bookmark).await else { return };
        match last {
            // The watch needs the right to read the claim's key, which a holder may lack.
            Some(Error::Refused { .. }) => match client.locks().validate(&claim.name, claim.token).await {
                Ok(answer) if !answer.owner => return,
                Err(refusal @ Error::Refused { .. }) => check_by_renewal(session, claim, bookmark, refusal).await,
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

/// Renews the session early, for its list of claims. Warns if the answer has none.
async fn check_by_renewal(session: &Session, claim: &Claim, bookmark: &Bookmark, error: Error) {
    let asked = Instant::now();
    // The list must come from a later instant, even on a coarse clock.
    sleep(RETRY_PAUSE).await;
    let is_blind = session.renew().await.is_ok() && session.lease().has_claim(claim.token, asked).is_none();
    if is_blind && bookmark.refusal.get().is_none() {
        let name = String::from_utf8_lossy(&claim.name);
        tracing::warn!(%name, %error, "the holder can't check its claim, and would miss a forced release");
    }
    bookmark.refusal.set(is_blind.then_some(error));
    sleep(REFUSED_PAUSE).await;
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
    let marked = if client.cluster_changes() == 0 { bookmark.next.load(Ordering::Relaxed) } else { 0 };
    let options = WatchOptions::key(&claim.key).from_revision(from.max(marked)).no_put();
    let options = WatchOptions { shares_connection: true, ..options.progress(PROGRESS_INTERVAL) };
    let mut watcher = client.watch(options).await.map_err(Some)?;
    bookmark.refusal.set(None);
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
        bookmark.next.fetch_max(watcher.next_revision(), Ordering::Relaxed);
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
