//! Records each backup in the audit trail, and the time of the last whole one in a metric.

use ringfence_core::Revision;
use ringfence_metrics::BACKUP_WALL_MS;

use super::service::Service;
use crate::proposer::wall_ms;

/// A backup that is being sent.
pub struct BackupRecord {
    service: Service,
    format: &'static str,
    revision: Revision,
    is_stale: bool,
}

impl Service {
    /// Records that this member begins to send its state to the caller. `is_stale` says that no
    /// leader has confirmed that state.
    pub fn begin_backup(&self, format: &'static str, revision: Revision, is_stale: bool) -> BackupRecord {
        let record = BackupRecord { service: self.clone(), format, revision, is_stale };
        record.audit("backup.begun");
        record
    }
}

impl BackupRecord {
    /// Records that the member has sent all of the backup.
    pub fn finish(&self) {
        self.audit("backup.finished");
        // A member that is cut off could send the same old state every night.
        if !self.is_stale {
            BACKUP_WALL_MS.raise_to(wall_ms());
        }
    }

    fn audit(&self, event: &'static str) {
        let Self { service, format, revision, is_stale } = self;
        service.audit().record_backup(service.principal(), event, format, *revision, *is_stale);
    }
}
