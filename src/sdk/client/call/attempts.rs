//! The retry loop of one call: picks a member, sends the request, classifies the result, and
//! retries if that is safe.

use std::{future::Future, sync::Arc, time::Duration};

use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    backoff::Backoff,
    cause::Cause,
    clock::Moment,
    dispatcher::Dispatcher,
    error::Error,
    health::Stake,
    plan::{Plan, Safety},
    random::jitter,
    verdict::{Distrust, Subject, Trouble, Verdict, classify},
};
use crate::wire::{Address, HasHeader, Member, NO_ANSWER, Remark, UnaryRequest};

/// A member that has answered within this time is assumed to be alive.
const ALIVE_MAX: Duration = Duration::from_secs(3);

/// A call that succeeded.
#[derive(Debug)]
pub(crate) struct Answer<T> {
    pub(crate) body: T,
    /// When the successful attempt was sent.
    pub(crate) sent: Moment,
}

/// A call that failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// An earlier attempt may have been applied.
    pub(crate) repeated: bool,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

/// One attempt.
pub(crate) struct Attempt {
    pub(crate) member: Arc<Member>,
    /// The attempt's number, starting at 1.
    pub(crate) number: u32,
    /// The attempt's timeout, which the member also enforces.
    pub(crate) timeout: Duration,
}

impl Dispatcher {
    /// Makes a call, and retries it as long as that is safe and the deadline allows. `request`
    /// builds each request from the attempt's number, which starts at 1.
    pub(crate) async fn call<Q: UnaryRequest>(
        self: &Arc<Self>,
        plan: Plan,
        request: impl Fn(u32) -> Q,
    ) -> Result<Answer<Q::Answer>, Failure> {
        self.attempt(plan, |Attempt { member, number, timeout }| {
            let request = request(number);
            async move { member.ask_for(plan.is_plain_write, request, timeout).await }
        })
        .await
    }

    /// Like [`Dispatcher::call`], for a close or a release. Each attempt carries the cause.
    pub(crate) async fn release<Q: UnaryRequest>(
        self: &Arc<Self>,
        plan: Plan,
        request: Q,
        cause: Option<Remark>,
    ) -> Result<Answer<Q::Answer>, Failure> {
        self.attempt(plan, |Attempt { member, timeout, .. }| {
            let request = request.clone();
            let cause = cause.clone();
            async move { member.release(request, cause, timeout).await }
        })
        .await
    }

    /// Like [`Dispatcher::call`], but the function `ask` makes each attempt.
    pub(crate) async fn attempt<A, F>(
        self: &Arc<Self>,
        plan: Plan,
        ask: impl Fn(Attempt) -> F,
    ) -> Result<Answer<A>, Failure>
    where
        A: HasHeader,
        F: Future<Output = Result<A, Status>>,
    {
        let mut attempts = Attempts::new(self, plan);
        if !self.looked_up(plan.deadline).await {
            let message = format!("{}: no name server answered for the endpoints' names in time", plan.what);
            return Err(attempts.failure(Error::Unavailable { message }));
        }
        loop {
            if !plan.has_password
                && let Err(error) = self.logged_in(Some(plan.deadline)).await
            {
                return Err(if attempts.unknown { attempts.give_up() } else { attempts.failure(error) });
            }
            let Some(address) = attempts.next_member().await else {
                return Err(attempts.give_up());
            };
            if let Err(trouble) = self.admit(&address).await {
                attempts.record_failure(&address, Verdict::NotDone(trouble))?;
                continue;
            }
            if plan.safety == Safety::Once
                && let Err(verdict) = self.is_alive(&address, &plan, attempts.made).await
            {
                attempts.record_failure(&address, verdict)?;
                continue;
            }
            // The member may die during this write, and a retry then needs another address.
            if plan.safety == Safety::Idempotent && !plan.has_password && self.lacks_members() {
                self.refresh_soon();
            }
            let sent = Moment::now();
            let begun = Instant::now();
            let (member, number) = (self.member(&address), attempts.made);
            let timeout = plan.slow_attempt_timeout(number, begun);
            let answer = tokio::select! {
                biased;
                answer = ask(Attempt { member: member.clone(), number, timeout }) => Some(answer),
                () = self.overdue(&member, &plan, number, begun) => None,
                () = self.goes_silent(&address, attempts.stake()) => None,
            };
            let verdict = match answer {
                Some(Ok(body)) => {
                    let header = body.header().copied();
                    match self.heard(&address, header).await {
                        Ok(_) => {
                            if plan.safety != Safety::Read {
                                self.note_leader();
                            }
                            return Ok(Answer { body, sent });
                        }
                        // Report the outcome as unknown, not as "not applied": a different cluster
                        // has applied the write, and the client may move to that cluster later.
                        Err(trouble) if plan.safety == Safety::Once => Verdict::Unknown(trouble),
                        Err(trouble) => Verdict::NotDone(trouble),
                    }
                }
                Some(Err(status)) => Box::pin(self.verified(&address, classify(&status, plan.subject))).await,
                None => Verdict::Unknown(Trouble::member(NO_ANSWER)),
            };
            if matches!(&verdict, Verdict::NotDone(trouble) | Verdict::Unknown(trouble) if trouble.member_failed) {
                self.unanswered(&address, begun);
            }
            attempts.record_failure(&address, verdict)?;
        }
    }

    /// Checks that a member is alive before sending it a write that can't be retried. A hung member
    /// accepts the write but never answers, which would leave the outcome unknown. So a member that
    /// hasn't answered recently must first answer a read. If it doesn't, the client tries another
    /// member.
    async fn is_alive(self: &Arc<Self>, address: &Address, plan: &Plan, number: u32) -> Result<(), Verdict> {
        if self.answered_within(address, ALIVE_MAX) {
            return Ok(());
        }
        let (member, patience) = (self.member(address), plan.patience(number, Instant::now()));
        let asked = async {
            let _one_at_a_time = member.liveness_check.lock().await;
            if self.answered_within(address, ALIVE_MAX) {
                return Ok(None);
            }
            let answer = self.ask_members(address, Consistency::Stale, patience).await;
            let answer = answer.map_err(|status| classify(&status, Subject::default()).not_done())?;
            self.note(address, answer.header());
            Ok(Some(answer))
        };
        let silent = || Err(Verdict::NotDone(Trouble::unreached(NO_ANSWER)));
        let left = plan.deadline.saturating_duration_since(Instant::now());
        let asked = Box::pin(timeout(left, member.progress.unless_silent(patience, asked)));
        let answer = tokio::select! {
            biased;
            answer = asked => answer.ok().flatten(),
            () = self.goes_silent(address, Stake::Nothing) => None,
        };
        if let Some(answer) = answer.unwrap_or_else(silent)? {
            self.identify(address, answer.header).await.map_err(Verdict::NotDone)?;
            self.learn(answer);
        }
        Ok(())
    }
}

struct Attempts<'a> {
    dispatcher: &'a Arc<Dispatcher>,
    plan: Plan,
    begun: Instant,
    backoff: Backoff,
    made: u32,
    /// When the newest attempt began.
    attempted: std::time::Instant,
    /// The members that were already tried in this round. A round tries each member once.
    tried: Vec<Address>,
    /// The pause that is due before the next attempt.
    pause: Option<Duration>,
    /// An attempt may have been applied.
    unknown: bool,
    cause: Cause,
    last_unknown: bool,
    distrust: Distrust,
    /// Set if TLS fails with every member.
    untrusted: Option<Error>,
}

impl<'a> Attempts<'a> {
    fn new(dispatcher: &'a Arc<Dispatcher>, plan: Plan) -> Self {
        Self {
            dispatcher,
            plan,
            begun: Instant::now(),
            backoff: Backoff::new(&dispatcher.retry),
            made: 0,
            attempted: std::time::Instant::now(),
            tried: Vec::new(),
            pause: None,
            unknown: false,
            cause: Cause::default(),
            last_unknown: false,
            distrust: Distrust::default(),
            untrusted: None,
        }
    }

    /// Returns the next member to ask, after any pause that is due. Returns `None` if no time or no
    /// attempts are left.
    async fn next_member(&mut self) -> Option<Address> {
        if self.made >= self.dispatcher.retry.attempts_max.max(1) {
            return None;
        }
        let mut next = self.dispatcher.pick(self.plan.toward, &self.tried);
        if next.is_none() {
            // Every member was tried in this round.
            self.untrusted = self.distrust.of_all().filter(|_| !self.unknown);
            if self.untrusted.is_some() {
                return None;
            }
            let floor = self.pause.take().map(jitter).unwrap_or_default();
            let pause = self.backoff.pause().max(floor);
            let left = self.plan.last_round.saturating_duration_since(Instant::now());
            sleep(pause.min(left)).await;
            if pause >= left {
                return None;
            }
            self.tried.clear();
            next = self.dispatcher.pick(self.plan.toward, &self.tried);
        }
        // Don't start an attempt just before the deadline. The deadline would cut the attempt
        // short, and the call's outcome would change from "certainly not applied" to "unknown".
        let reserve = if self.unknown { Duration::ZERO } else { self.plan.reserve(self.begun) };
        if Instant::now() + reserve >= self.plan.deadline {
            return None;
        }
        let next = next?;
        self.tried.push(next.clone());
        self.made += 1;
        self.attempted = std::time::Instant::now();
        Some(next)
    }

    fn stake(&self) -> Stake {
        match self.plan.safety {
            Safety::Once => Stake::Outcome,
            _ if self.made >= self.dispatcher.retry.attempts_max => Stake::LastAttempt,
            Safety::Read | Safety::Idempotent => Stake::Nothing,
        }
    }

    /// Records a failed attempt. Returns an error if the call must not be retried.
    fn record_failure(&mut self, address: &Address, verdict: Verdict) -> Result<(), Failure> {
        let verdict = match self.plan.has_password {
            true => verdict,
            false => self.dispatcher.with_renewed_token(verdict, self.attempted),
        };
        let (trouble, unknown) = match verdict {
            Verdict::Final(error) => return Err(self.failure(error)),
            Verdict::NotDone(trouble) => (trouble, false),
            Verdict::Unknown(trouble) => (trouble, true),
        };
        tracing::debug!(call = self.plan.what, %address, unknown, message = %trouble.message, "attempt failed");
        self.dispatcher.failed(address, &trouble);
        self.distrust.note(address, &trouble);
        self.last_unknown = unknown;
        self.cause.note(address, &trouble);
        self.pause = self.pause.max(trouble.retry_after);
        if unknown {
            #[cfg(madsim)]
            self.note_lost_answer();
            self.unknown = self.plan.safety != Safety::Read;
            if self.plan.safety == Safety::Once {
                return Err(self.give_up());
            }
        }
        Ok(())
    }

    /// Reports to the simulation that an attempt got no answer.
    #[cfg(madsim)]
    fn note_lost_answer(&self) {
        let Plan { what, safety, subject, .. } = self.plan;
        ringfence_probes::unsure::note(subject.session, subject.token);
        // Without a session, the simulation can't tell whose answer was lost.
        if (what, safety) == ("put", Safety::Idempotent) && subject.session != 0 {
            ringfence_probes::hooks::unanswered(subject.session);
        }
    }

    fn failure(&self, error: Error) -> Failure {
        Failure { error, repeated: self.unknown }
    }

    fn give_up(&self) -> Failure {
        let message = match self.cause.get() {
            Some((address, message)) => format!("{} at {address}: {message}", self.plan.what),
            None => format!("{}: no member was asked before the deadline", self.plan.what),
        };
        let error = if let Some(untrusted) = &self.untrusted {
            untrusted.clone()
        } else if self.unknown {
            Error::Unknown { message }
        } else if self.last_unknown {
            Error::Timeout { message }
        } else {
            Error::Unavailable { message }
        };
        self.failure(error)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use ringfence_proto::v1;
    use tonic::Code;
    use tonic_types::{ErrorDetails, StatusExt as _};

    use super::*;
    use crate::{
        call::RetryPolicy,
        wire::{Dialer, Traces},
    };

    /// The cluster's only member takes 40 ms to refuse a write, so some of the tested deadlines
    /// expire during an attempt.
    #[tokio::test(start_paused = true)]
    async fn a_write_that_is_always_refused_never_ends_as_unknown() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dialer = Dialer::new(Duration::from_secs(1), None, None, Traces::default()).unwrap();
        let endpoints = [silent.local_addr().unwrap().to_string()];
        let dispatcher = Arc::new(Dispatcher::new(&endpoints, dialer, RetryPolicy::default()).unwrap());
        let refuse = async |_| {
            sleep(Duration::from_millis(40)).await;
            let details = ErrorDetails::with_error_info("NO_LEADER", ringfence_proto::ERROR_DOMAIN, []);
            Err::<v1::PutResponse, _>(Status::with_error_details(Code::Unavailable, "no leader", details))
        };
        for ms in 500..700 {
            let plan = Plan::write("put", Safety::Idempotent, Instant::now() + Duration::from_millis(ms));
            let error = dispatcher.attempt(plan, refuse).await.unwrap_err().error;
            assert!(matches!(error, Error::Unavailable { .. }), "{ms} ms: {error:?}");
        }
    }
}
