//! The longer planted mistakes of reads. [`ringfence_probes::Bug`] describes each.

use super::{Inner, ReadError};

impl Inner {
    /// Waits while the simulation delays confirmations. `ReadJoinsRound` sets `answers_late_reads`.
    pub(super) async fn delay_confirmation(&self, index: &Result<u64, ReadError>, answers_late_reads: bool) {
        let earlier = self.rounds.lock().waiting.len();
        ringfence_probes::messages::wait_for_confirmation().await;
        if answers_late_reads {
            let late = self.rounds.lock().waiting.split_off(earlier);
            late.into_iter().for_each(|read| drop(read.send(index.clone())));
        }
    }
}
