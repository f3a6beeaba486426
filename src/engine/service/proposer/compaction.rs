//! Keeps history within its size limit. So that old versions don't fill the members' memory, the
//! leader compacts the oldest revisions, with the same command that an operator would use.

use std::sync::Arc;

use ringfence_core::{Caller, Command, Request, query::Excess};
use ringfence_replica::tunable;

use super::{dispatch::submit, group::Origin, inner::Inner};

/// The number of revisions that one compaction removes. Compacting them takes each member about
/// half a millisecond, during which the member applies nothing else.
const REVISIONS_PER_STEP: usize = 512;

/// Compacts step by step, until the history is within its size limit. Returns early on a failure;
/// the next call picks up the remaining work.
pub(super) async fn shorten(inner: &Arc<Inner>) {
    let excess = Excess {
        bytes_max: inner.history_bytes_max,
        revisions_max: tunable("compaction-revisions", REVISIONS_PER_STEP),
    };
    while let Ok(Some(revision)) = inner.replica.read(&excess) {
        // Queue the compaction like any other write, so that it can share a log entry with other
        // writes.
        let rules = inner.replica.rules().rules;
        let by = (rules > 0).then(|| Caller { rules, ..Caller::default() });
        let compaction = Request { by, ..Command::Compact { revision }.into() };
        let compacted = submit(inner, vec![compaction], Origin::Members, Vec::new(), None).await;
        match compacted.as_ref().map(|replies| replies.first()) {
            Ok(Some(Ok(_))) => {}
            // An operator may have compacted further meanwhile.
            Ok(refused) => return tracing::debug!(revision, ?refused, "history wasn't compacted"),
            Err(error) => return tracing::debug!(revision, %error, "history wasn't compacted"),
        }
    }
}
