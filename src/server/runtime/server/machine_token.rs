//! Keeps the machine token's file in the data directory.

use std::{io, path::Path, time::Duration};

use ringfence_raft::Node;
use ringfence_replica::{Stopping, blocking, spawn};
use ringfence_service::identity::Identities;
use tokio::time::sleep;

const LOOK_EVERY: Duration = Duration::from_secs(1);
const REPAIR_POLL: Duration = Duration::from_millis(10);

/// Writes the token, and writes it again whenever its file is gone. A directory with damaged files
/// gets its token only once they have moved aside.
pub(super) fn keep(directory: &Path, identities: &Identities, node: &Node, stopping: &Stopping) {
    let Ok(write_token) = identities.machine_token_writer(directory).inspect_err(warn) else { return };
    let mut has_failed = !node.awaits_repair() && write_token().inspect_err(warn).is_err();
    let node = node.clone();
    let keeping = async move {
        while node.awaits_repair() {
            sleep(REPAIR_POLL).await;
        }
        drop(node);
        loop {
            let written = blocking(write_token.clone()).await.flatten();
            if !has_failed && let Err(error) = &written {
                warn(error);
            }
            has_failed = written.is_err();
            sleep(LOOK_EVERY).await;
        }
    };
    let stopping = stopping.clone();
    spawn(async move { stopping.run(keeping).await });
}

fn warn(error: &io::Error) {
    tracing::warn!(%error, "the machine token can't be written, so it can't be used to regain access");
}
