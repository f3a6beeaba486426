//! Tracks how long a session is certainly alive.
//!
//! The cluster ends a session no earlier than one TTL after it received the last acknowledged
//! renewal. The client knows only when it *sent* that renewal, which is earlier. So the client
//! measures the TTL from the time of sending, and subtracts an allowance for clock drift: 1 % of
//! the TTL, at least 5 ms. The lease therefore ends in the client before it can end in the cluster,
//! as long as clock rates differ by less than the allowance.
//!
//! A lapsed lease never comes back, even if the cluster has kept the session, because the
//! application may already have reacted to the loss.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    limit::{HoldLimits, Limit},
    loss::Loss,
};
use crate::{
    call::{Moment, Pulse, SessionId, Token},
    wire::Remark,
};

const DRIFT_ALLOWANCE_MIN: Duration = Duration::from_millis(5);

/// The allowance for clock drift that is subtracted from a lease with this TTL.
pub(crate) fn drift_allowance(ttl: Duration) -> Duration {
    (ttl / 100).max(DRIFT_ALLOWANCE_MIN)
}

/// Returns when a lease ends, given that its last acknowledged renewal was sent at `sent`.
fn lease_end(sent: Moment, ttl: Duration) -> Moment {
    #[cfg(madsim)]
    ringfence_probes::plant!(NoDriftAllowance => return sent.after(ttl));
    sent.after(ttl.saturating_sub(drift_allowance(ttl)))
}

/// A session's lease, shared by the session's handles and the renewer.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) id: SessionId,
    pub(crate) ttl: Duration,
    /// Whether the holder stops its work when a quarter of the TTL remains.
    has_reserve: AtomicBool,
    state: Mutex<State>,
    ended: Notify,
    /// The tokens of the session's claims, sorted, and when the renewal that listed them was sent.
    claims: Mutex<Option<(Vec<Token>, Instant)>>,
    claims_listed: Notify,
    /// The tasks that show whether the holder still runs.
    pulses: Mutex<Vec<Weak<Pulse>>>,
}

#[derive(Debug)]
struct State {
    until: Moment,
    over: Option<Loss>,
    /// If the lease ends before the limit, this field is cleared, so that the loss isn't blamed on
    /// the limit.
    limit: Option<Limit>,
    awaited: Option<AwaitedGrant>,
    /// The programs that the holder had to stop after its command.
    stopped: Option<Arc<str>>,
}

impl State {
    /// When the lease ends unless it is renewed, or the work makes progress.
    fn lease_end(&self, now: Moment, ttl: Duration) -> Moment {
        let idle_end = self.limit.and_then(|limit| limit.lease_end(now, ttl));
        idle_end.filter(|end| self.until.is_after(*end)).unwrap_or(self.until)
    }
}

/// A grant that will set the limit, and that its waiter hasn't seen yet.
#[derive(Debug)]
struct AwaitedGrant {
    limits: HoldLimits,
    /// The highest token of the grant that has set the limit.
    token: Option<Token>,
}

impl Lease {
    /// Creates the lease of a session whose opening request was sent at `sent`.
    pub(crate) fn new(id: SessionId, ttl: Duration, sent: Moment) -> Self {
        let state = State { until: lease_end(sent, ttl), over: None, limit: None, awaited: None, stopped: None };
        Self {
            id,
            ttl,
            has_reserve: AtomicBool::new(false),
            state: Mutex::new(state),
            ended: Notify::new(),
            claims: Mutex::default(),
            claims_listed: Notify::new(),
            pulses: Mutex::default(),
        }
    }

    pub(crate) fn keep_reserve(&self) {
        self.has_reserve.store(true, Ordering::Relaxed);
    }

    /// The interval between renewals. It is short enough that the holder outlasts an outage of 60 %
    /// of the TTL.
    pub(crate) fn renewal_period(&self) -> Duration {
        self.ttl / if self.has_reserve.load(Ordering::Relaxed) { 12 } else { 3 }
    }

    /// The longest wait for a renewal's answer, and twice the longest pause. A lease with a reserve
    /// gets more attempts as it nears that reserve, so that one follows soon after an outage's end.
    pub(crate) fn patience(&self) -> Option<Duration> {
        let until_reserve =
            self.has_reserve.load(Ordering::Relaxed).then(|| self.remaining().saturating_sub(self.ttl / 4))?;
        Some((until_reserve / 2).max(self.ttl / 20))
    }

    /// Replaces the pulses, and returns the earlier ones.
    pub(crate) fn set_pulses(&self, pulses: Vec<Weak<Pulse>>) -> Vec<Weak<Pulse>> {
        std::mem::replace(&mut self.pulses.lock(), pulses)
    }

    /// Awaits `work`. Meanwhile the holder counts as hung unless this very future is polled.
    pub(crate) async fn tied_to<T>(&self, work: impl Future<Output = T> + Unpin) -> T {
        let pulse = Arc::<Pulse>::default();
        let earlier = self.set_pulses(vec![Arc::downgrade(&pulse)]);
        let output = pulse.answer_during(work).await;
        self.set_pulses(earlier);
        output
    }

    /// How long none of the holder's pulses has answered. A runtime that has shut down doesn't
    /// hang, so it doesn't count.
    pub(crate) fn holder_silence(&self) -> Duration {
        self.pulses.lock().iter().filter_map(|pulse| Some(pulse.upgrade()?.silence())).min().unwrap_or_default()
    }

    /// Records all claims that the answer to a renewal has listed, which was sent at `sent`.
    pub(crate) fn list_claims(&self, mut tokens: Vec<Token>, sent: Instant) {
        tokens.sort_unstable();
        let mut claims = self.claims.lock();
        if claims.as_ref().is_none_or(|(_, last)| *last <= sent) {
            *claims = Some((tokens, sent));
        }
        drop(claims);
        self.claims_listed.notify_waiters();
    }

    /// Whether the session has this claim, or `None` unless a renewal from after `since` has said.
    pub(crate) fn has_claim(&self, token: Token, since: Instant) -> Option<bool> {
        #[cfg(madsim)]
        ringfence_probes::plant!(ForcedReleaseUnseen => return None);
        let claims = self.claims.lock();
        let (tokens, _) = claims.as_ref().filter(|(_, sent)| *sent > since)?;
        Some(tokens.binary_search(&token).is_ok())
    }

    /// Waits until a renewal lacks a claim that existed at `since`. Cancel safe.
    pub(crate) async fn lacks_claim(&self, token: Token, since: Instant) {
        loop {
            let listed = self.claims_listed.notified();
            if self.has_claim(token, since) == Some(false) {
                return;
            }
            listed.await;
        }
    }

    /// Makes the limits count from the grant.
    pub(crate) fn await_grant(&self, limits: HoldLimits) {
        self.state.lock().awaited = Some(AwaitedGrant { limits, token: None });
    }

    /// Records the highest token of the awaited grant, or `None` if a claim still waits. A grant
    /// may go again, because a candidate lets better ones go first.
    pub(crate) fn note_grant(&self, token: Option<Token>) {
        let mut state = self.state.lock();
        let State { awaited: Some(awaited), over: None, limit, .. } = &mut *state else { return };
        let now = Moment::now();
        let is_reached = limit.is_some_and(|limit| limit.reached(now).is_some());
        if std::mem::replace(&mut awaited.token, token) != token && !is_reached {
            *limit = token.map(|_| Limit::new(awaited.limits, now));
        }
    }

    /// Records that the waiter has seen its grant.
    pub(crate) fn take_grant(&self, token: Token) {
        self.note_grant(Some(token));
        self.state.lock().awaited = None;
    }

    /// Undoes [`Lease::await_grant`], unless the waiter has taken its grant.
    pub(crate) fn forget_grant(&self) {
        self.note_grant(None);
        self.state.lock().awaited = None;
    }

    /// Removes the limit on renewals, unless it has already been reached.
    pub(crate) fn lift_limit(&self) {
        self.state.lock().limit.take_if(|limit| limit.reached(Moment::now()).is_none());
    }

    /// See [`Limit::note_progress`].
    pub(crate) fn note_progress(&self, pauses: i32) {
        if let Some(limit) = &mut self.state.lock().limit {
            limit.note_progress(Moment::now(), pauses);
        }
    }

    /// The time until the hold's limit, if it has one.
    pub(crate) fn until_limit(&self) -> Option<Duration> {
        self.next_limit().map(|(left, _)| left)
    }

    /// The loss that the hold's limit has caused, if it has been reached.
    pub(crate) fn limit_reached(&self) -> Option<Loss> {
        self.next_limit().filter(|(left, _)| left.is_zero()).map(|(_, loss)| loss)
    }

    fn next_limit(&self) -> Option<(Duration, Loss)> {
        self.state.lock().limit?;
        // `remaining` is called for its side effect: it detects a lapsed lease, and clears the
        // limit if the lease lapsed before the limit was reached.
        self.remaining();
        let state = self.state.lock();
        // Read the clock under the mutex, so that no progress undoes a reported loss.
        let now = Moment::now();
        let (end, loss) = state.limit?.end(now);
        Some((end.left(now), loss))
    }

    /// Waits until the lease ends, or the hold reaches its limit. Cancel safe.
    pub(crate) async fn lost_or_limited(&self) -> Loss {
        loop {
            let left = match (self.next_limit(), self.over()) {
                (Some((Duration::ZERO, loss)), _) => return loss,
                (_, Some(how)) => return how,
                (None, None) => return self.lost().await,
                (Some((left, _)), None) => left,
            };
            tokio::select! {
                biased;
                _ = self.lost() => {}
                // Timers stop while the machine is suspended, so wake at least once per TTL to
                // check the clocks.
                () = tokio::time::sleep(left.min(self.ttl)) => {}
            }
        }
    }

    /// How long the lease is certainly valid.
    pub(crate) fn remaining(&self) -> Duration {
        self.remaining_at(Moment::now())
    }

    fn remaining_at(&self, now: Moment) -> Duration {
        let mut state = self.state.lock();
        if state.over.is_some() {
            return Duration::ZERO;
        }
        let until = state.lease_end(now, self.ttl);
        let left = until.left(now);
        if left.is_zero() {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::LEASE_LAPSED);
            state.over = Some(Loss::Lapsed);
            state.limit.take_if(|limit| limit.end(now).0.is_after(until));
            drop(state);
            self.ended.notify_waiters();
        }
        left
    }

    /// Returns how the lease ended, if it has.
    pub(crate) fn over(&self) -> Option<Loss> {
        self.remaining();
        self.state.lock().over
    }

    pub(super) fn note_stopped(&self, names: &str) {
        self.state.lock().stopped = Some(names.into());
    }

    /// Says what the cluster can't know: why the holder has lost its claims by its own clock, or
    /// else which programs it had to stop.
    pub(crate) fn remark(&self) -> Option<Remark> {
        match self.limit_reached() {
            Some(Loss::Idle) => Some(Remark::MaxIdle),
            Some(_) => Some(Remark::MaxHold),
            None if self.over() == Some(Loss::Lapsed) => Some(Remark::Unrenewed),
            None => self.state.lock().stopped.clone().map(Remark::Stopped),
        }
    }

    /// Extends the lease for an acknowledged renewal that was sent at `sent`.
    pub(crate) fn renewed(&self, sent: Moment) {
        if self.remaining().is_zero() {
            return;
        }
        let mut state = self.state.lock();
        let until = lease_end(sent, self.ttl);
        if state.over.is_none() && until.is_after(state.until) {
            state.until = until;
        }
    }

    /// Ends the lease. Returns false if it had already ended.
    pub(crate) fn end(&self, how: Loss) -> bool {
        // Check for a lapse first: a lease that ran out unnoticed ends as `Lapsed`, not with `how`.
        self.remaining();
        self.lift_limit();
        let first = {
            let mut state = self.state.lock();
            let first = state.over.is_none();
            state.over.get_or_insert(how);
            first
        };
        self.ended.notify_waiters();
        first
    }

    /// Waits until the lease is over. Cancel safe.
    pub(crate) async fn lost(&self) -> Loss {
        loop {
            let ended = self.ended.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            if let Some(how) = self.over() {
                return how;
            }
            let now = Moment::now();
            let left = self.state.lock().lease_end(now, self.ttl).instant.saturating_duration_since(now.instant);
            tokio::select! {
                biased;
                () = &mut ended => {}
                () = tokio::time::sleep(left) => {}
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use tokio::time::advance;

    const TTL: Duration = Duration::from_secs(10);

    fn lease() -> Lease {
        Lease::new(1, TTL, Moment::now())
    }

    fn max_hold(limit: Duration) -> HoldLimits {
        HoldLimits { max_hold: Some(limit), max_idle: None }
    }

    #[test]
    fn the_allowance_is_one_percent_and_no_less_than_five_milliseconds() {
        assert_eq!(drift_allowance(TTL), Duration::from_millis(100));
        let shortest = Duration::from_millis(500);
        assert_eq!(drift_allowance(shortest), Duration::from_millis(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_with_a_reserve_is_renewed_more_often_and_more_urgently() {
        let lease = lease();
        assert_eq!((lease.renewal_period(), lease.patience()), (TTL / 3, None));
        lease.keep_reserve();
        assert_eq!(lease.renewal_period(), TTL / 12);
        advance(Duration::from_secs(7)).await;
        assert_eq!(lease.patience(), Some(TTL / 20));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_counts_from_the_sending_not_from_the_answer() {
        let sent = Moment::now();
        advance(Duration::from_secs(4)).await;
        let lease = Lease::new(1, TTL, sent);
        let now = Moment { since_boot: sent.since_boot, ..Moment::now() };
        assert_eq!(lease.remaining_at(now), Duration::from_millis(5_900));
    }

    #[tokio::test(start_paused = true)]
    async fn an_older_renewal_acknowledged_late_does_not_shorten_it() {
        let lease = lease();
        let early = Moment::now();
        advance(Duration::from_secs(3)).await;
        let late = Moment::now();
        lease.renewed(late);
        let now = Moment { since_boot: late.since_boot, ..Moment::now() };
        let left = lease.remaining_at(now);
        lease.renewed(early);
        assert_eq!(lease.remaining_at(now), left);
        assert_eq!(left, Duration::from_millis(9_900));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lapsed_lease_never_comes_back() {
        let lease = lease();
        advance(Duration::from_secs(10)).await;
        lease.renewed(Moment::now());
        assert_eq!(lease.remaining(), Duration::ZERO);
        assert_eq!(lease.over(), Some(Loss::Lapsed));
        assert!(!lease.end(Loss::Closed));
        assert_eq!(lease.lost().await, Loss::Lapsed);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_wakes_when_the_lease_lapses_or_is_ended() {
        let before = tokio::time::Instant::now();
        assert_eq!(lease().lost().await, Loss::Lapsed);
        let waited = before.elapsed();
        assert!(waited >= TTL - drift_allowance(TTL) && waited < TTL);

        let lease = Arc::new(lease());
        let waiter = tokio::spawn({
            let lease = lease.clone();
            async move { lease.lost().await }
        });
        tokio::task::yield_now().await;
        lease.end(Loss::Expired);
        assert_eq!(waiter.await.ok(), Some(Loss::Expired));
    }

    #[tokio::test(start_paused = true)]
    async fn the_earlier_of_the_hold_limit_and_the_leases_end_is_reported() {
        let [limited, lapsed, closed] = [TTL / 2, TTL * 2, TTL / 2].map(|limit| {
            let lease = lease();
            lease.await_grant(max_hold(limit));
            lease.take_grant(1);
            lease
        });
        closed.end(Loss::Closed);
        assert_eq!(limited.lost_or_limited().await, Loss::HeldTooLong);
        assert!(!limited.remaining().is_zero(), "the work keeps the rest of the lease");
        advance(TTL * 3).await;
        assert_eq!(limited.lost_or_limited().await, Loss::HeldTooLong);
        assert_eq!(lapsed.lost_or_limited().await, Loss::Lapsed);
        assert_eq!(closed.lost_or_limited().await, Loss::Closed);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_grant_that_the_waiter_takes_counts_against_its_limit() {
        for (taken, is_reached) in [(1, true), (2, false)] {
            let lease = lease();
            lease.await_grant(max_hold(TTL / 2));
            lease.note_grant(Some(1));
            advance(TTL / 3).await;
            lease.take_grant(taken);
            advance(TTL / 3).await;
            assert_eq!(lease.until_limit() == Some(Duration::ZERO), is_reached);
        }
    }

    #[test]
    fn only_the_newest_renewal_from_after_the_grant_judges_a_claim() {
        let (lease, granted, step) = (lease(), Instant::now(), Duration::from_secs(1));
        lease.list_claims(Vec::new(), granted);
        assert_eq!(lease.has_claim(7, granted), None);
        lease.list_claims(vec![9, 7, 3], granted + step);
        lease.list_claims(Vec::new(), granted);
        assert_eq!((lease.has_claim(7, granted), lease.has_claim(8, granted)), (Some(true), Some(false)));
    }

    #[test]
    fn time_spent_suspended_counts_against_the_lease() {
        let sent = Moment { instant: Instant::now(), since_boot: Duration::from_secs(100) };
        let woken = Moment { since_boot: Duration::from_secs(200), ..sent };
        let lease = Lease::new(1, TTL, sent);
        assert_eq!(lease.remaining_at(woken), Duration::ZERO);
    }
}
