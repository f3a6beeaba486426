//! Sessions of holders that need the last quarter of the lease to stop their work. Only for the
//! `ringfence` command.

use super::{commands::RenewerCommand, handle::Session, loss::Loss};
use crate::call::Result;

impl Session {
    /// Renews the session every twelfth of its TTL from now on.
    #[doc(hidden)]
    pub fn keep_reserve(&self) {
        self.lease().keep_reserve();
        self.client().send_to_renewer(RenewerCommand::Hasten(self.id()));
    }

    /// Closes the session, and tells the lock's history that no renewal came in time.
    #[doc(hidden)]
    pub async fn close_unrenewed(&self) -> Result<()> {
        self.lease().end(Loss::Lapsed);
        self.close().await
    }
}
