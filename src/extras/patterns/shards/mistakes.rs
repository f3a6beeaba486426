//! The longer planted mistakes of shards. [`ringfence_probes::Bug`] describes each.

use std::time::Duration;

use crate::shards::member::{RETRY_PAUSE_MAX, Tenure};

impl Tenure<'_> {
    /// For `ShareBeforeGrant`.
    pub(super) fn work_before_grant(&self, shares: &[u32]) {
        for number in shares {
            let ((stay, share), work) = (self.share(*number, self.view.revision() + 1), self.member.work.clone());
            tokio::spawn(async move {
                let _ = tokio::time::timeout(RETRY_PAUSE_MAX, share.run(&work, Duration::ZERO)).await;
                drop(stay);
            });
        }
    }
}
