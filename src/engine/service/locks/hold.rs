//! Holds a lock by one call that the client repeats, and tells a renewal of its session's claims.
//!
//! **A claim is judged by its token, on a state at least as new as the renewal.** A live session
//! proves nothing: an operator can release its claim, and a late call can open it again without the
//! claim. And a follower relays a renewal's reply before it has applied the entries up to it.

use std::{future::poll_fn, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::{
    ATTEMPT_DRAWN, Claim, ClaimView, Command, Mode, OpenSession, Refusal, Reply, Request, Revision, SessionId, Span,
    State, Token, query::ClaimByKey,
};
use tokio::time::{Instant, sleep_until, timeout};

use super::listing::{self, Claims};
use crate::{
    access::authorization::Need,
    calls::{
        service::Service,
        write_path::{Scope, last_reply},
    },
    errors::{Result, ServiceError},
    member::Header,
    proposer::{Interest, Patience, Renewed, WINDOW_MS_MAX},
    reader::in_turn,
};

/// A call waits for at most the TTL divided by this number, so that the next calls may fail.
const WAITS_PER_TTL: u32 = 5;
/// The longest wait of a call. Envoy's default of 15 seconds is the lowest limit among proxies.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// A renewal waits for news of its claims for at most a tenth of the TTL, and this time.
const NEWS_WAIT_MAX: Duration = Duration::from_secs(1);

/// One call of a holder.
#[derive(Clone, Debug)]
pub struct HoldCall {
    /// The holder's session, which a call without a token opens unless it exists.
    pub session: OpenSession,
    pub name: Bytes,
    pub mode: Mode,
    /// The claim's value. A call with a token may leave it empty.
    pub value: Bytes,
    /// The claim's token, once the holder knows it.
    pub token: Option<Token>,
    /// Whether the claim owned the lock in the last answer. With `None` the call doesn't wait.
    pub was_owner: Option<bool>,
    /// Shortens the wait for a change.
    pub wait: Option<Duration>,
}

/// The state of a holder's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldState {
    Waiting,
    Held {
        /// The length of the lease, counted from when the request was sent.
        valid_ms: u64,
    },
    /// The claim has ended with its session.
    SessionEnded,
    /// The session lives, but lacks the claim.
    Released,
}

impl Service {
    /// Queues or renews a holder's claim, and waits briefly for it to change. Returns the claim's
    /// token and state. Cancel safe: a dropped call withdraws nothing.
    ///
    /// # Errors
    /// As [`Service::write`]. A call that contradicts its hold is refused as invalid.
    pub fn hold(&self, call: HoldCall) -> BoxFuture<'_, Result<(Token, HoldState)>> {
        let ttl_ms = self.member().replica.state().1.session_ref(call.session.id).map(|session| session.ttl_ms);
        let patience = Patience::current().for_lease(ttl_ms.unwrap_or(call.session.ttl_ms));
        Box::pin(patience.scope(async move {
            let arrived = Instant::now();
            match call.token {
                #[cfg(madsim)]
                Some(_) if ringfence_probes::plant!(LostHolderQueuesAgain) => self.queue_holder(&call, arrived).await,
                Some(token) => Ok((token, self.keep_claim(&call, token, arrived).await?)),
                None => self.queue_holder(&call, arrived).await,
            }
        }))
    }

    /// Renews sessions like [`Service::renew`], and lists each one's claims in the state of the
    /// returned header. A list is `None` if it would have delayed the answer too long.
    pub async fn renew_with_claims(&self, ids: Vec<SessionId>) -> Result<(Renewed, Vec<Option<Claims>>, Header)> {
        let term = self.term_as_leader();
        let renewed = self.renew(ids.clone()).await?;
        let patience = renewed.iter().flatten().min().map(|ttl_ms| Duration::from_millis(ttl_ms / 10));
        let listed = match patience {
            Some(time) => timeout(time.min(NEWS_WAIT_MAX), self.list_claims(ids, term)).await.ok().and_then(Result::ok),
            None => None,
        };
        let (lists, revision) = listed.unwrap_or_else(|| (vec![None; renewed.len()], self.member().replica.revision()));
        // A session that has ended has no claims, even if its keys are still being deleted.
        let claims = lists.into_iter().zip(&renewed).map(|(list, ttl_ms)| ttl_ms.map_or(Some(Claims::new()), |_| list));
        let claims = claims.collect();
        Ok((renewed, claims, self.header_at(revision)))
    }

    /// Returns the claims of sessions that were just renewed, and the revision that has them.
    async fn list_claims(&self, ids: Vec<SessionId>, term: Option<u64>) -> Result<(Vec<Option<Claims>>, Revision)> {
        self.apply_renewal(term).await?;
        let replica = self.member().replica.clone();
        let is_long = listing::is_long(&replica.state().1, &ids);
        let list = move || listing::list(&replica, &ids);
        if is_long { Ok(in_turn(self.member().reader.long().listing_turn().await, list).await?) } else { Ok(list()) }
    }

    /// Opens the session and queues the claim, unless they exist.
    async fn queue_holder(&self, call: &HoldCall, arrived: Instant) -> Result<(Token, HoldState)> {
        let (member, id) = (self.member(), call.session.id);
        // The claim has no call id, so no other call can withdraw it.
        let (mode, value, attempt) = (call.mode, call.value.clone(), ATTEMPT_DRAWN);
        let claim = Command::Claim(Claim { mode, value, attempt, ..Claim::new(call.name.clone(), id) });
        self.count_key(&claim);
        let mut requests = vec![self.accept(Command::OpenSession(call.session.clone()).into()).await?];
        requests.push(Request::from(claim));
        member.check(&requests[1]).await?;

        // The state would give the session a second claim, so refuse that here.
        member.catch_up().await?;
        self.check_locally(&requests[1].command)?;
        let is_open = call.check_session(&member.replica.state().1)?;
        let replies = self.execute(&mut requests[usize::from(is_open)..], Scope::All, &mut 0).await?;
        let view = match last_reply(replies) {
            Ok(Reply::Claimed(view)) => view,
            Ok(_) => return Err(ServiceError::UnexpectedReply),
            Err(ServiceError::Refused(Refusal::SessionUnknown(_) | Refusal::SessionExpired(_))) => {
                return Ok((0, HoldState::SessionEnded));
            }
            Err(error) => return Err(error),
        };
        if is_open {
            return Ok((view.token, self.keep_claim(call, view.token, arrived).await?));
        }
        call.check_claim(&view)?;
        Ok((view.token, call.report(&view, call.session.ttl_ms)))
    }

    /// Renews the session, and waits until the claim's state is news to the holder.
    async fn keep_claim(&self, call: &HoldCall, token: Token, arrived: Instant) -> Result<HoldState> {
        let (member, id) = (self.member(), call.session.id);
        self.check_waiter(call).await?;
        let term = self.term_as_leader();
        let [Some(ttl_ms)] = self.renew_holder(call, token).await?[..] else { return Ok(HoldState::SessionEnded) };
        self.apply_renewal(term).await?;

        let limits = [call.wait, Interest::current().timeout().map(|timeout| timeout / 2), Some(WAIT_MAX)];
        let wait = limits.into_iter().flatten().fold(Duration::from_millis(ttl_ms) / WAITS_PER_TTL, Duration::min);
        tokio::select! {
            biased;
            () = self.news(call, token) => {}
            () = sleep_until(arrived + wait) => {}
            () = member.stopping.wait() => {}
        }
        let (_, state) = member.replica.state();
        let Some(view) = claims_of(&state, id).find(|claim| claim.token == token) else {
            return Ok(state.session_ref(id).map_or(HoldState::SessionEnded, |_| HoldState::Released));
        };
        drop(state);
        call.check_claim(&view)?;
        self.check_waiter(call).await?;
        Ok(call.report(&view, ttl_ms))
    }

    /// Renews a holder's session. News can't be reported without the renewal, on which `valid_ms`
    /// rests. So the renewal waits for its window only while there is none.
    async fn renew_holder(&self, call: &HoldCall, token: Token) -> Result<Renewed> {
        if !call.outwaits_the_window() {
            return self.renewing_promptly().renew(vec![call.session.id]).await;
        }
        let mut renewal = self.renew(vec![call.session.id]);
        tokio::select! {
            biased;
            renewed = &mut renewal => return renewed,
            () = self.news(call, token) => {}
        }
        // The renewal may not be queued yet, as when its check of the roles has to catch up.
        poll_fn(|context| {
            let renewed = renewal.as_mut().poll(context);
            if renewed.is_pending() {
                self.member().proposer.hurry_renewals();
            }
            renewed
        })
        .await
    }

    /// Waits until this member's state of the claim differs from the holder's. Cancel safe.
    async fn news(&self, call: &HoldCall, token: Token) {
        let member = self.member();
        let unchanged = || {
            let (_, state) = member.replica.state();
            claims_of(&state, call.session.id)
                .find(|claim| claim.token == token)
                .filter(|claim| call.was_owner == Some(claim.owner) && call.check_claim(claim).is_ok())
        };
        let Some(claim) = unchanged() else { return };
        // Read again after listening, so that no change is missed.
        let mut signal = member.hub.claim(claim.key);
        while unchanged().is_some() {
            signal.raised().await;
        }
    }

    /// Refuses a waiter whose roles lack the right to its lock. A held lock stays held, and an
    /// expired login loses none, as with any renewal.
    async fn check_waiter(&self, call: &HoldCall) -> Result<()> {
        let (member, need) = (self.member(), Need::Lock(Span::Key(call.name.clone())));
        let has_right = !member.replica.rules().enforced || self.principal().has(&member.replica, &need);
        if has_right || call.was_owner == Some(true) {
            return Ok(());
        }
        member.catch_up().await?;
        self.check_locally(&need)
    }

    fn term_as_leader(&self) -> Option<u64> {
        let leadership = self.member().proposer.consensus().get()?.leadership();
        leadership.is_me.then_some(leadership.term)
    }

    /// Waits until this member has applied the renewal that was just answered. A member that has
    /// led since before the renewal, in `term`, took the answer from its own state.
    async fn apply_renewal(&self, term: Option<u64>) -> Result<()> {
        #[cfg(madsim)]
        ringfence_probes::plant!(HoldJudgedOnLaggingState => return Ok(()));
        if term.is_some() && term == self.term_as_leader() { Ok(()) } else { self.member().catch_up().await }
    }
}

impl HoldCall {
    /// Whether the call waits for news for longer than the renewal window can delay its answer.
    fn outwaits_the_window(&self) -> bool {
        self.was_owner.is_some() && self.wait.is_none_or(|wait| wait >= Duration::from_millis(WINDOW_MS_MAX))
    }

    /// Checks that the session is no other holder's, and returns whether it exists.
    fn check_session(&self, state: &State) -> Result<bool> {
        let Some(session) = state.session_ref(self.session.id) else { return Ok(false) };
        if !self.session.owner.is_empty() && self.session.owner != session.owner {
            return Err(changed("owner"));
        }
        claims_of(state, session.id).try_for_each(|claim| self.check_claim(&claim)).map(|()| true)
    }

    fn check_claim(&self, claim: &ClaimView) -> Result<()> {
        let is_proclaimed = claim.mod_revision != claim.token;
        let is_left_out = self.value.is_empty() && self.token.is_some();
        match (self.mode, claim.mode) {
            _ if self.name != claim.name => Err(changed("name")),
            (Mode::Semaphore(asked), Mode::Semaphore(kept)) if asked != kept => Err(changed("permits")),
            (asked, kept) if asked != kept => Err(changed("mode")),
            _ if self.value != claim.value && !is_proclaimed && !is_left_out => Err(changed("value")),
            _ => Ok(()),
        }
    }

    /// Returns the state of a claim that exists, and measures its wait if the grant is news.
    fn report(&self, claim: &ClaimView, ttl_ms: u64) -> HoldState {
        if !claim.owner {
            return HoldState::Waiting;
        }
        if self.token.is_none() || self.was_owner == Some(false) {
            let waited_ms = claim.granted_wall_ms.saturating_sub(claim.claimed_wall_ms);
            ringfence_metrics::LOCK_WAIT.took(Duration::from_millis(waited_ms));
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(HoldValidTooLong => return HoldState::Held { valid_ms: ttl_ms + ttl_ms / 5 });
        // The leader's clock may run faster than the holder's.
        HoldState::Held { valid_ms: ttl_ms - ttl_ms / 100 }
    }
}

fn changed(field: &str) -> ServiceError {
    let why = format!("{field} differs from the first call with this holder_id; draw a new holder_id for each hold");
    Refusal::InvalidArgument(why).into()
}

fn claims_of(state: &State, session: SessionId) -> impl Iterator<Item = ClaimView> {
    let keys = state.session_ref(session).into_iter().flat_map(|session| session.keys());
    keys.filter_map(|key| state.read(&ClaimByKey { key: key.clone() }).ok()?)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::fake::*;

    fn first_call() -> HoldCall {
        HoldCall {
            session: OpenSession::new(SessionId(2000), 60_000, "holder"),
            name: "lock".into(),
            mode: Mode::Exclusive,
            value: Bytes::new(),
            token: None,
            was_owner: None,
            wait: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_does_not_wait_for_news_is_renewed_promptly() {
        let (cluster, service) = service_at(ringfence_core::levels::LEVEL_NEWEST);
        cluster.apply((1..=1000).map(|id| open(id, 60_000)));
        let (token, _) = service.hold(first_call()).await.unwrap();
        service.renew(vec![SessionId(1)]).await.unwrap();
        for (was_owner, wait) in [(None, None), (Some(true), Some(Duration::from_millis(1)))] {
            let asked = Instant::now();
            service.hold(HoldCall { token: Some(token), was_owner, wait, ..first_call() }).await.unwrap();
            assert_eq!(asked.elapsed(), wait.unwrap_or_default());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_grant_ends_the_window_of_a_waiters_renewal() {
        let (cluster, service) = service_at(ringfence_core::levels::LEVEL_NEWEST);
        cluster.apply((1..=1000).map(|id| open(id, 60_000)));
        cluster.apply([Command::Claim(Claim::new("lock", SessionId(1)))]);
        let first = first_call();
        let (token, _) = service.hold(first.clone()).await.unwrap();
        service.renew(vec![SessionId(1)]).await.unwrap();
        let entries = cluster.fake.batches().len();
        let grant = async {
            sleep(Duration::from_millis(100)).await;
            assert_eq!(cluster.fake.batches().len(), entries, "the renewal waits for its window");
            cluster.apply([Command::CloseSession { id: SessionId(1) }]);
            Instant::now()
        };
        let repeat = HoldCall { token: Some(token), was_owner: Some(false), ..first };
        let (answer, granted) = tokio::join!(service.hold(repeat), grant);
        assert_eq!(answer.unwrap(), (token, HoldState::Held { valid_ms: 59_400 }));
        assert_eq!(granted.elapsed(), Duration::ZERO);
        assert_eq!(cluster.fake.batches().len(), entries + 2, "the answer rests on a renewal");
    }
}
