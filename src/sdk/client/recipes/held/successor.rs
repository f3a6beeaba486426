//! Waits until a candidate with a higher priority is next in line.

use std::time::Duration;

use ringfence_proto::v1;
use tokio::time::sleep;

use super::handle::HeldLock;
use crate::{
    api::{Claim, claim_in},
    call::{Error, Result},
    recipes::queue::QueueWait,
    session::Session,
    wire::millis,
};

/// How long a leader pauses after a member has refused its request to wait for a successor. Members
/// may refuse that request during an upgrade.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// How long a leader that was told to hand over can still write, unless its TTL is longer. Work
/// that only stops at a failed write would otherwise never hand over.
const HAND_OVER_TIME: Duration = Duration::from_secs(60);

impl HeldLock {
    /// Waits until this leader must hand over, and returns the time that its work has for that.
    /// Public only for the packages of other languages. Cancel safe.
    #[doc(hidden)]
    pub async fn outranked(&self, after: Duration) -> Duration {
        let mut has_warned = false;
        while let Err(error) = Box::pin(successor(self.session(), self.claim(), after)).await {
            let is_loss = matches!(error, Error::NotHeld { .. } | Error::SessionLost { .. });
            if !is_loss && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(%error, "the leader can't watch for a successor, so it doesn't yield for now");
            }
            sleep(REFUSED_PAUSE).await;
        }
        self.hand_over_time()
    }

    pub(crate) fn hand_over_time(&self) -> Duration {
        HAND_OVER_TIME.max(self.session().ttl())
    }
}

/// Waits until the first waiter has had a higher priority than `leader` for the duration `after`,
/// and returns that waiter's claim. Cancel safe.
pub(crate) async fn successor(session: &Session, leader: &Claim, after: Duration) -> Result<Claim> {
    let (name, token, after_ms) = (&leader.name, leader.token, millis(after));
    let (client, (names, suffix)) = (session.client(), Default::default());
    let wait = QueueWait { name: name.clone(), client, session, bound: None, queued: false, names, suffix };
    match wait.granted(|_, _| v1::ElectionAwaitSuccessorRequest { name: name.clone(), token, after_ms }).await {
        Ok(answer) => claim_in(answer.successor, "await successor"),
        Err(Error::NotHeld { message, .. }) => Err(Error::NotHeld { token, message }),
        Err(error) => Err(error),
    }
}
