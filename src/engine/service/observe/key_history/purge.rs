//! Erases the earlier values of keys from the history and from all members' records.

use std::time::Duration;

use futures::future::BoxFuture;
use ringfence_core::{Command, Refusal, Revision, Span, State, query::Stats};
use ringfence_proto::{
    peer::{KeySearch, Purge},
    v1::{KeyPurgeRequest, KeyPurgeResponse},
};
use tokio::time::{Instant, sleep};

use super::gather::{gather, selected};
use crate::{
    calls::service::{Freshness, Service},
    cluster::members::Members,
    errors::{Result, ServiceError},
};

/// How long a purge waits for the members that answer to rewrite their files.
const SAVE_PATIENCE: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// Answers an admin.
///
/// # Errors
/// As for a compaction.
pub fn purge<'a>(
    service: &'a Service,
    members: &'a Members,
    KeyPurgeRequest { key, prefix }: KeyPurgeRequest,
) -> BoxFuture<'a, Result<KeyPurgeResponse>> {
    Box::pin(async move {
        let span = selected(&key, prefix)?;
        service.fresh(Freshness::Linearizable).await?;
        service.administer().await?;
        let (_, state) = service.member().replica.state();
        let revision = state.read(&Stats)?.revision;
        let (compacted_revision, current_keys) =
            service.read_long(move || (last_end(&state, &span), state.keys_in(&span).count() as u64)).await?;
        if compacted_revision > 0 {
            match service.write(Command::Compact { revision: compacted_revision }, None).await {
                Ok(_) | Err(ServiceError::Refused(Refusal::RevisionCompacted { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        service.audit().record_purge(service.principal(), &key, prefix, revision);
        service.member().history.keys.learn(&[Purge { key, prefix, revision }]);
        let pending_members = spread(service, members).await?;
        Ok(KeyPurgeResponse { header: None, compacted_revision, current_keys, pending_members })
    })
}

/// Returns the newest revision in the history that replaced or deleted one of these keys, or 0.
fn last_end(state: &State, keys: &Span) -> Revision {
    let end = |key| {
        let mut versions = state.versions_of(key);
        let newest = versions.next()?;
        versions.next().map(|_| newest.revision())
    };
    state.known_keys_in(keys).filter_map(end).max().unwrap_or(0)
}

/// Sends this member's purges to the others. Returns the members whose files may still lack them.
async fn spread(service: &Service, members: &Members) -> Result<Vec<u64>> {
    let deadline = Instant::now() + SAVE_PATIENCE;
    loop {
        let gathered = gather(service, members, KeySearch::default()).await?;
        let unsaved = gathered.parts.iter().filter(|(_, part)| !part.has_saved_purges);
        let mut pending: Vec<_> = unsaved.map(|(id, _)| *id).collect();
        if pending.is_empty() || Instant::now() >= deadline {
            pending.extend(gathered.silent_members);
            pending.sort_unstable();
            return Ok(pending);
        }
        sleep(POLL_EVERY).await;
    }
}
