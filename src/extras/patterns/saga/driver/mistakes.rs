//! The longer planted mistakes of sagas. [`ringfence_probes::Bug`] describes each.

use super::{attempts::attempt, run::Driver};
use crate::saga::record::Record;

impl Driver<'_> {
    /// For `EffectBeforeRecord`.
    pub(super) async fn call_unrecorded(&self, record: &Record) {
        attempt(self.engine, &record.attempt(&self.keys.name, &self.id, self.share.token()), record).await;
    }
}
