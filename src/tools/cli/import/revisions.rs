//! Keeps the cluster's revisions above those of etcd.
//!
//! Programs remember etcd's revisions: they resume watches from them, and compare fencing tokens.
//! So the cluster's writes must have higher revisions. Earlier history is compacted, so a program
//! that watches from there gets a compaction error and reads the current state.

use ringfence_client::{Client, Error};

use super::error::ImportError;
use super::report::Report;
use super::server::Member;

/// How many revisions the cluster is put ahead of etcd when an import begins. At a thousand changes
/// a second, etcd needs ten days to catch up.
const AHEAD: i64 = 1_000_000_000;
/// A later import doesn't advance the cluster again if it is still this many revisions ahead.
const AHEAD_MIN: i64 = AHEAD / 2;

/// Advances the cluster's revision beyond etcd's, unless it is already far enough ahead.
pub async fn advance(client: &Client, etcd: &Member, cluster: &Member, report: &Report) -> Result<(), ImportError> {
    let (theirs, ours) = (etcd.revision().await?, cluster.revision().await?);
    let least = theirs.saturating_add(AHEAD_MIN);
    let revision = if ours < least { theirs.saturating_add(AHEAD) } else { least };
    match client.kv().advance(revision.unsigned_abs()).await {
        Ok(_) => Ok(()),
        Err(error @ (Error::Unavailable { .. } | Error::Unknown { .. } | Error::Timeout { .. })) => {
            Err(ImportError::Transient(error.to_string()))
        }
        Err(error) => Ok(report.left_out(&format!(
            "revisions: this cluster's revisions stay below etcd's ({error}). Restart programs that watch etcd, including Kubernetes, or they miss \
             changes. Import as an admin, once all members have this version, to avoid that"
        ))?),
    }
}
