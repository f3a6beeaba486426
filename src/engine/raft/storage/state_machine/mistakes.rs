//! The longer planted mistakes of the state machine. [`ringfence_probes::Bug`] describes each.

use std::{
    io,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use openraft::{RaftLogReader, storage::RaftLogStorage};
use openraft_rt::AsyncRuntime;
use ringfence_core::{State, query::Stats};

use super::{Builder, StateMachine};
use crate::{
    runtime::Runtime,
    types::{Payload, Proposal, SnapshotMeta},
};

/// How long each mistake leaves the node in its inconsistent state.
const MEANWHILE: Duration = Duration::from_millis(50);

impl StateMachine {
    /// For `SnapshotInTwoSteps`.
    pub(super) async fn install_numbers(&self, meta: &SnapshotMeta, state: &State) {
        let revision = state.read(&Stats).map_or(0, |stats| stats.revision);
        self.replica.install_numbers(meta.last_log_id.map_or(0, |last| last.index), revision);
        Runtime::sleep(MEANWHILE).await;
    }

    /// For `AppliedTwiceAfterRestart`.
    pub(super) async fn apply_again(&mut self, meta: &SnapshotMeta) -> Result<(), io::Error> {
        let Some(last) = meta.last_log_id else { return Ok(()) };
        for entry in self.disk.log.try_get_log_entries(last.index..=last.index).await? {
            if let Payload::Normal(proposal) = entry.payload {
                self.replica.apply(last.index, Some(&proposal.entry));
            }
        }
        Ok(())
    }
}

impl Builder {
    /// For `PurgeBeforeSnapshot`.
    pub(super) async fn purge_first(&mut self) -> Result<(), io::Error> {
        if let Some(last) = self.meta.last_log_id {
            self.disk.log.keep_above(u64::MAX);
            self.disk.log.purge(last).await?;
            Runtime::sleep(MEANWHILE).await;
        }
        Ok(())
    }
}

impl Proposal {
    /// For `ExpiryByFollowersClock`.
    pub(super) fn restamped(mut self) -> Self {
        let entry = Arc::make_mut(&mut self.entry);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let since_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX).saturating_sub(entry.wall_ms);
        entry.clock_ms = entry.clock_ms.saturating_add(since_ms);
        self
    }
}
