//! Waits until a candidate with a higher priority is next in line.

use std::time::Duration;

use ringfence_proto::v1;

use super::queue::QueueWait;
use crate::{
    api::{Claim, claim_in},
    call::{Error, Result},
    session::Session,
    wire::millis,
};

/// Waits until the first waiter has had a higher priority than `leader` for the duration `after`,
/// and returns that waiter's claim. Cancel safe.
pub(super) async fn successor(session: &Session, leader: &Claim, after: Duration) -> Result<Claim> {
    let (name, token, after_ms) = (&leader.name, leader.token, millis(after));
    let (client, (names, suffix)) = (session.client(), Default::default());
    let wait = QueueWait { name: name.clone(), client, session, bound: None, queued: false, names, suffix };
    match wait.granted(|_, _| v1::ElectionAwaitSuccessorRequest { name: name.clone(), token, after_ms }).await {
        Ok(answer) => claim_in(answer.successor, "await successor"),
        Err(Error::NotHeld { message, .. }) => Err(Error::NotHeld { token, message }),
        Err(error) => Err(error),
    }
}
