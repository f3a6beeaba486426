//! Fits a command's grace period into its lease, so that the command has ended before the next
//! owner begins.
//!
//! ```text
//! last renewal                       TERM              KILL   the lease ends
//!      |-------------------------------|-----grace------|-margin-|
//! ```
//!
//! Each renewal moves both signals. A renewal after TERM only lets the command use more of its
//! grace.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use ringfence_client::{Loss, Session};
use tokio::time::sleep;

/// KILL comes this long before the lease ends, or a twentieth of the TTL if that is less. The
/// margin covers the time that the guard needs to get a CPU and to find the processes.
const KILL_MARGIN: Duration = Duration::from_millis(100);
/// Timers stand still while the machine is suspended, so no wait for the lease is longer.
pub const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The lease under which a command runs.
#[derive(Clone)]
pub struct Lease {
    session: Session,
    kill_margin: Duration,
    term_margin: Duration,
}

impl Lease {
    /// Also makes the session renew more often, because the command can't use all of its lease.
    pub fn new(session: &Session, grace: Duration) -> Self {
        session.keep_reserve();
        let kill_margin = KILL_MARGIN.min(session.ttl() / 20);
        let term_margin = grace.saturating_add(kill_margin).min(session.ttl() / 4);
        Self { session: session.clone(), kill_margin, term_margin }
    }

    pub fn until_kill(&self) -> Duration {
        self.session.remaining().saturating_sub(self.kill_margin)
    }

    fn until_term(&self) -> Duration {
        self.session.remaining().saturating_sub(self.term_margin)
    }

    pub fn is_over(&self) -> bool {
        !self.session.is_valid()
    }

    /// Whether the cluster has ended the session while its lease still ran, as an operator's close
    /// does.
    pub fn was_closed(&self) -> bool {
        self.is_over() && self.session.lost().now_or_never() == Some(Loss::Expired)
    }

    /// Waits until a command may start, which needs more of the lease than its grace takes. Never
    /// returns if the session ends first.
    ///
    /// A waiter that has missed a renewal renews first, or its command could get TERM at once. The
    /// first renewal may itself be old when an outage ends. A slow cluster may never do better.
    pub async fn ready(&self) {
        let mut renewals = 0;
        while self.until_term().is_zero() || (renewals < 2 && self.has_missed_renewal()) {
            renewals += 1;
            if self.session.renew().await.is_err() {
                pending::<()>().await;
            }
        }
    }

    /// A waiter renews after each third of the TTL, so it usually has more than this left.
    fn has_missed_renewal(&self) -> bool {
        self.session.remaining() < self.session.ttl() / 5 * 3
    }

    /// Waits until TERM is due. Never returns for a closed session, whose holder reports the cause.
    /// Cancel safe.
    pub async fn expiring(&self) {
        while !self.until_term().is_zero() {
            sleep(self.until_term().min(SLEEP_MAX)).await;
        }
        if self.was_closed() {
            pending::<()>().await;
        }
    }
}
