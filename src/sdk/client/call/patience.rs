//! Decides when an attempt has waited long enough.
//!
//! An attempt ends after its plan's time, unless the member shows that it is only slow:
//!
//! - A member that shows a majority gets more time for a first attempt.
//! - An attempt goes on while a handshake or a large answer progresses.
//! - Buffers hide an upload's progress, so it goes on while the member keeps showing a majority.

use std::time::Duration;

use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{dispatcher::Dispatcher, plan::Plan};
use crate::wire::Member;

/// Slow calls share a check's result for this long.
const CHECK_AGE_MAX: Duration = Duration::from_millis(250);
/// The pause between two checks during an upload.
const UPLOAD_CHECK_PAUSE: Duration = Duration::from_secs(1);
/// The time for such a check, which shares a narrow link's queue with the upload.
const UPLOAD_CHECK_TIME: Duration = Duration::from_secs(3);

impl Dispatcher {
    /// Waits until the attempt with this number, which was sent at `sent`, must be abandoned.
    pub(super) async fn overdue(&self, member: &Member, plan: &Plan, number: u32, sent: Instant) {
        let (time, longer) = (plan.attempt_timeout(number, sent), plan.slow_attempt_timeout(number, sent));
        sleep_until(sent + time / 2).await;
        // Few calls get here, so boxing keeps the futures of all others small.
        let silent = Box::pin(async {
            let is_slow = longer > time && self.shows_majority(member, time / 2).await;
            sleep_until(sent + if is_slow { longer } else { time }).await;
            while member.has_uploads() && self.shows_majority(member, UPLOAD_CHECK_TIME).await {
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

    pub(super) async fn shows_majority(&self, member: &Member, time: Duration) -> bool {
        let check = async {
            let mut confirmed = member.confirmed.lock().await;
            if confirmed.is_none_or(|at| at + CHECK_AGE_MAX < Instant::now()) {
                let answer = self.ask_members(member.address(), Consistency::Linearizable, time).await;
                *confirmed = answer.is_ok().then(Instant::now);
            }
            confirmed.is_some()
        };
        timeout(time, check).await.unwrap_or(false)
    }
}
