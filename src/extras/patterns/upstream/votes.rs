//! Opens the fleet's breaker by a vote of the callers, and closes the breaker after one successful
//! test call (a probe).

use std::time::Duration;

use ringfence_client::{Compare, Error, LockGuard, Op, Result, Revision, Session, SessionId, Txn};
use tokio::time::{Instant, sleep};

use super::{
    breaker::{Breaker, Probe},
    records::{CALLING, OPEN, PROBE, Records, VERDICT, calling_record, verdict_record, vote_record},
    state::{Shared, tick},
};
use crate::{pages::read_between, service::RETRY_PAUSE};

/// The holder of the `probe` lock releases the lock if the application makes no call within this
/// time that could serve as the test.
const OFFER_TIME_MAX: Duration = Duration::from_secs(5);
/// The holder of the `probe` lock also releases the lock if the test call takes this long.
const PROBE_TIME_MAX: Duration = Duration::from_secs(30);
/// An extra delay for idle processes and for the last prober, so that other processes probe first.
const HANDICAP: Duration = Duration::from_millis(500);

struct Voter<'a> {
    shared: &'a Shared,
    session: &'a Session,
    /// The sessions that this process has lost. The cluster keeps their votes until they expire.
    lost: &'a [SessionId],
    calling: Option<LockGuard>,
    vote: Option<LockGuard>,
    /// When the lock `probe` was last seen held.
    probed_at: Instant,
    /// The revision of the last verdict that this process wrote. After its own verdict, a process
    /// lets another process probe first, because its probe may have failed due to a local network
    /// problem.
    own_verdict: Revision,
}

/// Votes on the fleet's breaker, and takes turns at probing, until the future is dropped.
pub(super) async fn take_part(shared: &Shared, session: &Session, lost: &[SessionId]) {
    let mut voter =
        Voter { shared, session, lost, calling: None, vote: None, probed_at: Instant::now(), own_verdict: 0 };
    loop {
        sleep(tick(session)).await;
        voter.reconcile();
        let voted = voter.vote().await;
        if let Err(error) = voter.probe().await.and(voted) {
            shared.refused(error);
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl Voter<'_> {
    /// Drops the guards of claims that are gone from the cluster, and releases this session's
    /// claims that have no guard.
    fn reconcile(&mut self) {
        for (lock, guard) in [(CALLING, &mut self.calling), (OPEN, &mut self.vote), (PROBE, &mut None)] {
            drop(guard.take_if(|guard| self.shared.records.lock().has_lost(guard.claim())));
            let mut strays = self.shared.own_claims(lock, self.session);
            strays.retain(|token| guard.as_ref().map(LockGuard::token) != Some(*token));
            self.shared.release_strays(lock, self.session, strays);
        }
    }

    async fn vote(&mut self) -> Result<()> {
        let Self { shared, session, .. } = *self;
        let (is_calling, is_open_here, verdict) = {
            let circuit = &mut shared.state.lock().circuit;
            circuit.expire(Instant::now());
            (circuit.is_calling(), circuit.is_open_here, circuit.verdict)
        };
        let record = vote_record(verdict.revision);
        drop(self.vote.take_if(|vote| !is_open_here || (!verdict.is_open && vote.claim().value != record)));
        // The claim on `calling` cancels the votes of lost sessions, so it must outlast the vote.
        if !is_calling && !is_open_here && shared.own_claims(OPEN, session).is_empty() {
            self.calling = None;
        } else if self.calling.is_none() {
            self.calling =
                Some(shared.lock(CALLING, session).shared().value(calling_record(self.lost)).try_acquire().await?);
            shared.state.lock().refusal = None;
            // Vote only at the next tick, so that callers that started together have all registered
            // by then.
            return Ok(());
        }
        if !is_open_here || verdict.is_open {
            return Ok(());
        }
        if self.vote.is_none() {
            self.vote = Some(shared.lock(OPEN, session).shared().value(record).try_acquire().await?);
        } else if !shared.records.lock().has_majority_against(verdict.revision) {
            return Ok(());
        }
        // After claiming this vote, count the votes with a linearizable read, so that the last
        // process to vote sees every vote.
        let claims = read_between(&shared.client, shared.key(CALLING), shared.key(PROBE)).await?;
        let mut records = Records::new(&shared.settings.name);
        records.extend(claims);
        if records.has_majority_against(verdict.revision) {
            self.decide(Txn::new(), verdict.revision, true).await?;
        }
        Ok(())
    }

    /// Writes a verdict, unless another process has already replaced the verdict with the revision
    /// `replaces`.
    async fn decide(&mut self, txn: Txn, replaces: Revision, is_open: bool) -> Result<()> {
        let key = self.shared.key(VERDICT);
        let txn = txn.when(Compare::mod_revision(&key).equals(replaces)).then(Op::put(&key, verdict_record(is_open)));
        let written = self.session.kv().txn(txn).await?;
        if written.succeeded {
            self.own_verdict = written.revision;
            tracing::info!(upstream = self.shared.settings.name, is_open, "wrote the verdict of the fleet's breaker");
        }
        self.shared.state.lock().refusal = None;
        Ok(())
    }

    /// Returns the revision of the verdict that opened the breaker, if it is this process's turn to
    /// probe.
    fn due_verdict(&mut self) -> Option<Revision> {
        let now = Instant::now();
        if self.shared.records.lock().claims(PROBE).next().is_some() {
            self.probed_at = now;
            return None;
        }
        let circuit = &self.shared.state.lock().circuit;
        if circuit.state() != Breaker::OpenForFleet {
            return None;
        }
        let was_last = self.own_verdict == circuit.verdict.revision;
        let handicap = HANDICAP * (u32::from(was_last) + 2 * u32::from(!circuit.has_demand));
        (now >= circuit.retry_at.max(self.probed_at) + handicap).then_some(circuit.verdict.revision)
    }

    async fn probe(&mut self) -> Result<()> {
        let Some(verdict) = self.due_verdict() else { return Ok(()) };
        let guard = match self.shared.lock(PROBE, self.session).try_acquire().await {
            Err(Error::LockHeld { .. }) => return Ok(()),
            other => other?,
        };
        // Reread the verdict, because the watch may not show the previous prober's write yet.
        let stored = self.shared.client.kv().get(self.shared.key(VERDICT)).await?;
        if stored.is_none_or(|kv| kv.mod_revision != verdict) {
            return Ok(());
        }
        let result = self.offer().await;
        self.shared.state.lock().circuit.end_probe();
        self.probed_at = Instant::now();
        if let Some(succeeded) = result {
            self.decide(Txn::new().when_holds(self.shared.key(PROBE), guard.token()), verdict, !succeeded).await?;
        }
        guard.release().await
    }

    /// Lets one call through, and returns whether the call succeeded. Returns `None` if no call
    /// came or finished in time.
    async fn offer(&self) -> Option<bool> {
        let began = Instant::now();
        self.shared.state.lock().circuit.probe = Probe::Offered;
        loop {
            sleep(tick(self.session)).await;
            match self.shared.state.lock().circuit.probe {
                Probe::Ended { succeeded } => return Some(succeeded),
                Probe::Offered if began.elapsed() < OFFER_TIME_MAX => {}
                Probe::Running if began.elapsed() < PROBE_TIME_MAX => {}
                _ => return None,
            }
        }
    }
}
