//! A campaign that owns the leader's work, so that no candidate leads without working.

use std::{future::pending, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    failures::{CampaignError, Failure, Setback, WorkError},
    pace::{Pace, TermEnd},
    status::{CampaignStatus, Reporter},
    term::Term,
};
use crate::{
    call::Error,
    recipes::{
        held::{HeldLock, JobEnd, LockGuard},
        lock::Lock,
    },
    session::Loss,
};

/// The work's default time to end at a shutdown. Even work that ignores the notice then has a
/// successor within a second.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// The settings of a campaign. From [`Election::candidate`](crate::Election::candidate).
#[derive(Debug)]
#[must_use = "the candidate campaigns in `while_leading`"]
pub struct Candidate {
    lock: Lock,
    yield_after: Option<Duration>,
    grace: Option<Duration>,
    interrupts: bool,
    keeps_going: bool,
    shutdown: Shared<BoxFuture<'static, ()>>,
    reporter: Reporter,
}

impl Candidate {
    pub(super) fn new(lock: Lock) -> Self {
        let shutdown = pending().boxed().shared();
        let reporter = Reporter::new(String::from_utf8_lossy(&lock.request().label()).into_owned());
        Self { lock, yield_after: None, grace: None, interrupts: true, keeps_going: false, shutdown, reporter }
    }

    /// The value that observers see while this candidate leads, such as its address. At most 64
    /// KiB.
    pub fn value(self, value: impl AsRef<[u8]>) -> Self {
        Self { lock: self.lock.value(value), ..self }
    }

    /// How long the leadership outlives a leader that dies. 10 s by default.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl), ..self }
    }

    /// Describes the candidate for operators.
    pub fn owner(self, owner: impl Into<String>) -> Self {
        Self { lock: self.lock.owner(owner), ..self }
    }

    /// Limits each term; see [`Lock::max_hold`].
    pub fn max_hold(self, limit: Duration) -> Self {
        Self { lock: self.lock.max_hold(limit), ..self }
    }

    /// Ends a term whose work makes no progress for this long; see [`Lock::max_idle`].
    pub fn max_idle(self, limit: Duration) -> Self {
        Self { lock: self.lock.max_idle(limit), ..self }
    }

    /// The candidate's priority; higher is better. A waiting candidate lets better ones go first. A
    /// leader does so only with [`Candidate::yield_after`].
    pub fn priority(self, priority: u16) -> Self {
        Self { lock: self.lock.priority(priority), ..self }
    }

    /// Hands over once a better candidate has been next in line for this long. Make it longer than
    /// the TTL, so that a candidate that crashes causes no hand-over.
    pub fn yield_after(self, time: Duration) -> Self {
        Self { yield_after: Some(time), ..self }
    }

    /// Ends the campaign when `shutdown` completes. A leader first hands over.
    pub fn until(self, shutdown: impl Future + Send + 'static) -> Self {
        Self { shutdown: shutdown.map(drop).boxed().shared(), ..self }
    }

    /// How long the work may go on after it was told to hand over. By default it has a minute,
    /// or one TTL if that is longer. At a shutdown it has only 0.5 s, if it may be
    /// [interrupted](Candidate::interrupt).
    pub fn grace(self, time: Duration) -> Self {
        Self { grace: Some(time), ..self }
    }

    /// With `false`, the campaign never drops the work. It neither resigns nor campaigns again
    /// until the work has noticed the term's end, and has returned. Use this for work that isn't
    /// cancel safe, or that awaits a thread. Its writes still fail after its
    /// [grace](Candidate::grace).
    pub fn interrupt(self, interrupts: bool) -> Self {
        Self { interrupts, ..self }
    }

    /// Campaigns again after any error or panic of the work, as after an outage of your database.
    /// The candidate logs the error, resigns and pauses, so that others get their turn.
    /// [`CampaignStatus::last_error`] shows the error.
    pub fn keep_going(self) -> Self {
        Self { keeps_going: true, ..self }
    }

    /// Returns the handle through which a health check sees this campaign.
    pub fn status(&self) -> CampaignStatus {
        self.reporter.status()
    }

    /// Campaigns until the [shutdown](Candidate::until), and runs `work` in each term.
    ///
    /// - At a loss, the campaign drops the work, and goes on.
    /// - At a hand-over or the shutdown, the term's `sleep`, `check` and `stopping` report
    ///   [`Error::HandedOver`]. The work can still write for its
    ///   [grace](Candidate::grace), and is then dropped.
    /// - When the work returns `Ok`, or fails with an outage or a loss, the candidate resigns, and
    ///   campaigns again after a pause. Failures in a row raise that from 0.5 s to 5 s.
    ///
    /// The candidate has left the queue when this returns, unless the cluster didn't answer within
    /// the client's deadline. Dropping the future drops the work, and resigns in the background.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<(), WorkError> {
    /// let candidate = client.election("importer").candidate().until(tokio::signal::ctrl_c());
    /// candidate.keep_going().while_leading(|term| async move {
    ///     let mut cursor = 0;
    ///     while term.sleep(std::time::Duration::from_secs(1)).await.is_ok() {
    ///         cursor += 1;
    ///     }
    ///     term.kv().put("cursor", cursor.to_string()).await?; // The last save.
    ///     Ok(())
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [A mistake](crate::Error::ends_campaign) in the candidate's settings. Without
    /// [`Candidate::keep_going`], also any other error or panic of the work while it leads, and the
    /// loss of the same lock or session in two terms in a row.
    ///
    /// At the shutdown, the campaign returns any error of the work but the term's notice. It also
    /// fails if it has dropped the work during a save through the term's `kv`.
    pub async fn while_leading<W>(self, work: impl FnMut(Term) -> W) -> Result<(), CampaignError>
    where
        W: Future<Output = Result<(), WorkError>>,
    {
        self.run(work).await
    }

    /// Like [`Candidate::while_leading`], for work with its own error type, such as
    /// `anyhow::Error`.
    ///
    /// ```no_run
    /// # use ringfence_client::{Client, Term};
    /// async fn publish(term: Term) -> anyhow::Result<()> {
    ///     loop {
    ///         term.kv().put("prices", std::fs::read("prices.csv")?).await?;
    ///         term.sleep(std::time::Duration::from_secs(60)).await?;
    ///     }
    /// }
    /// # async fn example(client: Client) -> anyhow::Result<()> {
    /// client.election("publisher").candidate().keep_going().run(publish).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Candidate::while_leading`].
    pub async fn run<W, E>(self, work: impl FnMut(Term) -> W) -> Result<(), CampaignError>
    where
        W: Future<Output = Result<(), E>>,
        E: Into<WorkError>,
    {
        let keeps_going = self.keeps_going;
        self.run_with(work, |_| keeps_going).await
    }

    /// Like [`Candidate::run`], but `keeps_going` decides for each error whether the candidate
    /// campaigns again. It sees all errors of the work before the term's end, but can't make one of
    /// Ringfence's outages or losses end the campaign.
    ///
    /// ```no_run
    /// # use ringfence_client::{Client, Term};
    /// # async fn publish(term: Term) -> anyhow::Result<()> { Ok(()) }
    /// # async fn example(client: Client) -> anyhow::Result<()> {
    /// let candidate = client.election("publisher").candidate();
    /// candidate.run_with(publish, |error| error.is::<std::io::Error>()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Candidate::while_leading`].
    pub async fn run_with<W, E>(
        self,
        work: impl FnMut(Term) -> W,
        keeps_going: impl FnMut(&E) -> bool,
    ) -> Result<(), CampaignError>
    where
        W: Future<Output = Result<(), E>>,
        E: Into<WorkError>,
    {
        let ended = self.campaign(work, keeps_going).await;
        let request = self.lock.request();
        match &ended {
            Ok(()) => self.reporter.stop("the campaign was shut down"),
            Err(error) => self.reporter.fail(&error.with_causes()),
        }
        let deadline = request.client.out_of_time().saturating_duration_since(Instant::now());
        let _ = timeout(deadline, request.client.flush_cleanups()).await;
        ended
    }

    async fn campaign<W, E>(
        &self,
        mut work: impl FnMut(Term) -> W,
        mut keeps_going: impl FnMut(&E) -> bool,
    ) -> Result<(), CampaignError>
    where
        W: Future<Output = Result<(), E>>,
        E: Into<WorkError>,
    {
        let mut pace = Pace::default();
        let mut pause = None;
        let mut setback = None;
        loop {
            let Some(guard) = self.next_term(pause).await.map_err(CampaignError::Refused)? else { return Ok(()) };
            let began = Instant::now();
            let ended = self.lead(&guard, &mut work).await;
            let leads = guard.check().is_ok() && !self.is_shut_down();
            let failure = ended.err().map(|failure| match failure {
                Failure::Work(error) => (leads && keeps_going(&error), CampaignError::Work(error.into())),
                Failure::Unsaved(loss) => (false, CampaignError::Work(loss.into())),
                Failure::Panic(panic) => (self.keeps_going, CampaignError::panicked(panic)),
            });
            let earlier = setback.take();
            let end = match failure.filter(|(_, error)| !error.is_notice(guard.token())) {
                None if leads => TermEnd::Returned,
                None => TermEnd::Stopped,
                Some((is_forgiven, error)) => {
                    guard.report(JobEnd::Failed);
                    setback = error.setback();
                    // A loss that recurs is that of a lock from outside the campaign.
                    let recurs = matches!(setback, Some(Setback::Loss(_))) && setback == earlier;
                    self.absorb(error, &guard, is_forgiven || (setback.is_some() && !recurs))?
                }
            };
            if self.is_shut_down() {
                return Ok(());
            }
            pause = Some(pace.pause(&guard.label(), end, began.elapsed()));
        }
    }

    /// Logs the work's error, or passes it on if it must end the campaign.
    fn absorb(&self, error: CampaignError, term: &HeldLock, may_go_on: bool) -> Result<TermEnd, CampaignError> {
        let election = term.label();
        let text = error.with_causes();
        self.reporter.set_last_error(&text);
        let is_over = term.check().is_err();
        // No later term would make up for a last save that has failed.
        if self.is_shut_down() || !(is_over || may_go_on) {
            return Err(error);
        }
        match (is_over, error.setback()) {
            (true, Some(Setback::Loss(_))) => {}
            (true, _) => tracing::warn!(?election, error = %text, "an error ended a term that was over"),
            (false, Some(_)) => tracing::warn!(?election, error = %text, "an outage or a loss ended a term"),
            (false, None) => tracing::warn!(?election, error = %text, "an error ended a term; the campaign goes on"),
        }
        Ok(if is_over { TermEnd::Stopped } else { TermEnd::Failed })
    }

    /// Waits for a term, or returns `None` at the shutdown. Only the first term has no `pause`.
    async fn next_term(&self, pause: Option<Duration>) -> Result<Option<LockGuard>, Error> {
        let elected = async {
            if let Some(pause) = pause {
                sleep(pause).await;
            }
            self.reporter.joining().elected(&self.lock, pause.is_some(), drop).await
        };
        tokio::select! {
            biased;
            () = self.shutdown.clone() => Ok(None),
            elected = elected => elected.map(Some),
        }
    }

    fn is_shut_down(&self) -> bool {
        self.shutdown.clone().now_or_never().is_some()
    }

    /// Runs the work of one term. The work has ended, or was dropped, when this returns.
    async fn lead<W, E>(&self, guard: &LockGuard, work: impl FnOnce(Term) -> W) -> Result<(), Failure<E>>
    where
        W: Future<Output = Result<(), E>>,
    {
        let term = Term::new(guard.handle());
        self.reporter.set_term(Some(term.clone()));
        let work = self.reporter.running(Box::pin(async { work(term.clone()).await }), self.interrupts);
        let working = async {
            match self.interrupts || !guard.is_valid() {
                true => match guard.while_held(work).await {
                    Err(loss) if guard.is_unsaved() => Err(Failure::Unsaved(loss)),
                    ended => ended.unwrap_or(Ok(())).map_err(Failure::Work),
                },
                false => work.await.map_err(Failure::Work),
            }
        };
        let handing_over = async {
            self.hand_over(guard).await;
            if guard.is_valid() {
                tracing::warn!(election = ?guard.label(), "the leader's work didn't end within its grace");
                self.reporter.end_grace();
            }
            guard.end(Loss::Closed);
            pending().await
        };
        let ended = tokio::select! {
            biased;
            never = handing_over => never,
            ended = guard.supervise(working) => ended,
        };
        self.reporter.set_term(None);
        term.log_resignation();
        ended.map_err(Failure::Panic)?
    }

    /// Tells the work when it must hand over, and returns when its grace has run out.
    async fn hand_over(&self, lock: &HeldLock) {
        let at_shutdown = async {
            self.shutdown.clone().await;
            lock.begin_hand_over();
            let usual_grace = if self.interrupts { SHUTDOWN_GRACE } else { lock.hand_over_time() };
            sleep(self.grace.unwrap_or(usual_grace)).await;
        };
        let for_successor = async {
            let yield_after = self.yield_after;
            #[cfg(madsim)]
            ringfence_probes::plant!(YieldsUnasked => let yield_after = yield_after.or(Some(Duration::ZERO)));
            let Some(after) = yield_after else { return pending().await };
            let usual_grace = lock.outranked(after).await;
            lock.begin_hand_over();
            sleep(self.grace.unwrap_or(usual_grace)).await;
        };
        tokio::select! {
            biased;
            () = at_shutdown => {}
            () = for_successor => {}
        }
    }
}
