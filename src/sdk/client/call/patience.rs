//! Decides when an attempt has waited long enough.
//!
//! An attempt ends after its plan's time, unless the member shows that it is only slow:
//!
//! - A member that shows a majority gets more time for a first attempt, and for a plain write.
//! - An attempt goes on while a handshake or a large answer progresses.
//! - Buffers hide an upload's progress, so it goes on while the member keeps showing a majority.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{dispatcher::Dispatcher, plan::Plan};
use crate::wire::Member;

/// The pause between two checks during an upload.
const UPLOAD_CHECK_PAUSE: Duration = Duration::from_secs(1);

impl Dispatcher {
    /// Waits until the attempt with this number, which was sent at `sent`, must be abandoned.
    pub(super) async fn overdue(self: &Arc<Self>, member: &Member, plan: &Plan, number: u32, sent: Instant) {
        let (time, longer) = (plan.attempt_timeout(number, sent), plan.slow_attempt_timeout(number, sent));
        sleep_until(sent + time / 2).await;
        // Few calls get here, so boxing keeps the futures of all others small.
        let silent = Box::pin(async {
            let shows_majority = |since| self.shows_majority(member.address(), since);
            let is_slow = longer > time && timeout(time / 2, shows_majority(sent + time / 4)).await == Ok(true);
            sleep_until(sent + if is_slow { longer } else { time }).await;
            while member.has_uploads() && shows_majority(Instant::now()).await {
                sleep(UPLOAD_CHECK_PAUSE).await;
            }
            member.progress.stopped(sent).await;
        });
        if plan.is_firm {
            let _ = timeout(plan.deadline.saturating_duration_since(Instant::now()), silent).await;
        } else {
            silent.await;
        }
    }
}
