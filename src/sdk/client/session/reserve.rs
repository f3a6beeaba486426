//! Sessions of holders that need the last quarter of the lease to stop their work. Only for the
//! `ringfence` command.

use std::collections::BTreeSet;

use super::{commands::RenewerCommand, handle::Session, loss::Loss};
use crate::call::Result;

/// The history keeps only the start of a remark, so more names would be cut off.
const STOPPED_MAX: usize = 8;

impl Session {
    /// Renews the session every twelfth of its TTL from now on.
    #[doc(hidden)]
    pub fn keep_reserve(&self) {
        self.lease().keep_reserve();
        self.client().send_to_renewer(RenewerCommand::Hasten(self.id()));
    }

    /// Makes the release tell the lock's history that the holder had to stop these programs.
    #[doc(hidden)]
    pub fn note_stopped(&self, names: &[String]) {
        let names: BTreeSet<_> = names.iter().map(|name| name.as_bytes().escape_ascii().to_string()).collect();
        if !names.is_empty() {
            self.lease().note_stopped(&Vec::from_iter(names.into_iter().take(STOPPED_MAX)).join(", "));
        }
    }

    /// Closes the session, and tells the lock's history that no renewal came in time.
    #[doc(hidden)]
    pub async fn close_unrenewed(&self) -> Result<()> {
        self.lease().end(Loss::Lapsed);
        self.close().await
    }
}
