//! Resumes a standby's watch across a compaction.
//!
//! A standby watches its predecessor's key, often for days and without an event. After a reconnect
//! it resumes from its first revision, which this cluster has compacted by itself meanwhile.

use ringfence_core::{
    KeyVersion, Refusal, Revision, Span,
    query::{Range, Select},
};
use ringfence_service::{Freshness, Service, ServiceError, watch::Filter};

/// Returns a watch's events from `next` up to the compacted revision, and that revision, if the
/// watched key's own revisions prove what they were. It does so only for one key with a lease:
/// other watches get the error that they would get from etcd.
pub async fn missed(
    service: &Service,
    filter: &Filter,
    next: Revision,
    mut compacted: Revision,
) -> Option<(Vec<KeyVersion>, Revision)> {
    let Span::Key(_) = filter.span else { return None };
    let mut found = loop {
        let range = Range { revision: compacted, ..Range::new(Select::Span(filter.span.clone())) };
        match service.read_range(range, Freshness::Applied).await {
            Err(ServiceError::Refused(Refusal::RevisionCompacted { compacted: newer, .. })) if newer > compacted => {
                compacted = newer
            }
            read => break read.ok()?.0,
        }
    };
    let key = found.keys.pop().filter(|key| key.session.is_some())?;
    let last_change = if filter.no_put { key.create_revision } else { key.mod_revision };
    (last_change <= next).then(|| (Vec::from_iter((last_change == next && !filter.no_put).then_some(key)), compacted))
}
