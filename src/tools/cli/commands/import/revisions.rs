//! Raises the cluster's revision above etcd's revision.
//!
//! Programs remember revisions from etcd, to resume watches and to compare fencing tokens. So new
//! writes in the cluster must get higher revisions than any write in etcd. The skipped revisions
//! count as compacted. A program that resumes a watch from one of them gets a compaction error, and
//! then rereads the current state.

use ringfence_client::{Client, Error};

use super::error::ImportError;
use super::report::Report;
use super::server::Member;

/// When an import begins, it sets the cluster's revision this far ahead of etcd's revision. At a
/// thousand changes a second, etcd needs ten days to catch up.
const AHEAD: i64 = 1_000_000_000;
/// A later import doesn't raise the cluster's revision again if the cluster is still this many
/// revisions ahead of etcd.
const AHEAD_MIN: i64 = AHEAD / 2;

/// Raises the cluster's revision above etcd's revision, unless the cluster is already far enough
/// ahead.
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
