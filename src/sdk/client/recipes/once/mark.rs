//! Records the state of a job that must succeed only once across a fleet.
//!
//! Each run of a job has a unique name, such as `nightly/2026-03-01`. Callers take turns by
//! acquiring the lock with that name. The key `NAME~once`, called the *mark*, records the run's
//! state:
//!
//! - If the mark is absent, the run never began, or the last attempt failed.
//! - `running WHO` means that an attempt began. If nobody holds the lock, that attempt was
//!   interrupted.
//! - `done WHO` means that the run succeeded, and no caller will repeat it.
//!
//! The mark changes only in transactions that check the lock's token. So a caller that was
//! suspended can't change the mark after another caller has taken over.
//!
//! The caller writes the mark before the work begins, and later writes never make the mark larger.
//! So if the cluster's state is full, a run is refused before its work begins, and a run that has
//! begun can always record its success.
//!
//! A mark that is to expire is bound to a separate session, which nobody renews after the run. So
//! it expires by the cluster's clock, and no caller has to compare timestamps. A mark that is to
//! stay is bound to the lock's session while the work runs, and to none after its success.

use std::time::Duration;

use bytes::Bytes;
use ringfence_proto::claims::ONCE_SUFFIX;
use tokio::time::sleep;

use super::period::{Period, Schedule};
use crate::{
    api::{Compare, GetOptions, KeyValue, LockMode, Op, OpResult, PutOptions, RangeResult, Txn, TxnResult, copy},
    call::{Backoff, Error, Moment, Result, Revision, Token},
    recipes::{
        held::{HeldLock, JobEnd, LockGuard},
        lock::Lock,
    },
    session::{Client, Session, SessionOptions},
};

/// `DONE` must not be longer than `RUNNING`, because the mark must never grow.
const RUNNING: &str = "running";
const DONE: &str = "done";
/// The description of a mark's session. It is short because a frequent job has thousands of them.
const MARK_OWNER: &str = "once";

/// A run that is to succeed once. From [`Client::once`].
///
/// ```no_run
/// # async fn example(client: ringfence_client::Client) -> ringfence_client::Result<()> {
/// let once = client.once("nightly").per(ringfence_client::Period::Day, None)?;
/// let ran = once.run(|lock| async move { lock.kv().put("report", "done").await }).await?;
/// println!("{}", if ran.is_some() { "ran" } else { "already done" });
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Once {
    client: Client,
    name: Bytes,
    keep: Option<Duration>,
    schedule: Option<Box<Schedule>>,
    called: Moment,
    pub(super) lock: Box<Lock>,
    pub(super) skips_if_busy: bool,
}

impl Client {
    /// Returns a handle to the run with this name, which is also the name of the run's lock. The
    /// run succeeds only once, ever. For a recurring job, add [`Once::per`].
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let once = client.once("migration/42");
    /// if once.run(|lock| async move { lock.kv().put("report", "done").await }).await?.is_none() {
    ///     println!("another instance has done it");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn once(&self, name: impl AsRef<[u8]>) -> Once {
        Once {
            client: self.clone(),
            lock: Box::new(self.lock(&name)),
            name: copy(name),
            keep: None,
            schedule: None,
            called: Moment::now(),
            skips_if_busy: false,
        }
    }
}

/// Whether the caller must do the work, or the run has already succeeded.
#[derive(Debug)]
pub enum OnceTurn {
    /// The caller must do the work now.
    Ours(OnceRun),
    /// The run has succeeded before.
    Finished(FinishedRun),
}

/// A run that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FinishedRun {
    /// The description of the session that held the lock: host, program, process.
    pub by: String,
    /// The leader's wall clock when the run finished, in milliseconds since 1970. For display only.
    pub finished_wall_ms: u64,
}

impl Once {
    /// How long the cluster remembers the run. The time is measured from the run's start, by the
    /// cluster's clock. A caller that arrives after this time repeats the work, so choose a time
    /// that exceeds any machine's possible delay.
    ///
    /// By default, the cluster remembers a run for ever, unless the job has a [period](Once::per).
    pub fn keep(mut self, keep: Duration) -> Self {
        self.keep = Some(keep);
        self
    }

    /// Makes the job run once in each period, by appending the present one to its name, as in
    /// `backup/2026-03-01`. Each call of [`Once::run`] takes the period in which it begins.
    ///
    /// `zone` is a name such as `Europe/Berlin`, or `None` for this machine's zone. All callers
    /// must use their scheduler's zone. The cluster remembers a run for three periods and at least
    /// 7 days, unless you set [`Once::keep`].
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if the zone is unknown.
    pub fn per(mut self, period: Period, zone: Option<&str>) -> Result<Self> {
        self.schedule = Some(Box::new(Schedule::new(&self.name, period, zone)?));
        Ok(self.for_present_period())
    }

    pub(super) fn for_present_period(mut self) -> Self {
        if let Some(schedule) = &self.schedule {
            self.name = schedule.present_run().into();
            self.called = Moment::now();
            *self.lock = self.lock.renamed(&self.name);
        }
        self
    }

    /// The time zone of the job's [periods](Once::per), if it has any.
    pub fn zone(&self) -> Option<String> {
        self.schedule.as_ref().map(|schedule| schedule.zone())
    }

    /// The name of the run and of its lock.
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// The key that records the run's state. If you delete this key, the run can be repeated.
    pub fn mark(&self) -> Bytes {
        [&self.name, ONCE_SUFFIX].concat().into()
    }

    /// Returns the run's result if it has succeeded.
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn finished(&self) -> Result<Option<FinishedRun>> {
        Ok(self.client.kv().get(self.mark()).await?.as_ref().and_then(finished))
    }

    /// Begins the run, unless it has already succeeded. `guard` must hold the run's lock in
    /// exclusive mode, and no other lock. Keep the guard until the run is
    /// [finished](OnceRun::finish). Retries as long as the lock's session lives.
    ///
    /// # Errors
    /// [`Error::NotHeld`], [`Error::SessionLost`] or [`Error::Unknown`] if the lock was lost
    /// meanwhile: acquire it again. [`Error::Timeout`] if this `Once` is older than its `keep`
    /// time, because the mark of a successful run may have expired by then. Refusals, such as
    /// `STATE_FULL`. After any error, the work must not begin.
    pub async fn begin(&self, guard: &LockGuard) -> Result<OnceTurn> {
        let (claim, session) = (guard.claim(), guard.session());
        if guard.claims().len() > 1 || claim.name != self.name || claim.mode != LockMode::Exclusive {
            let message = "a run needs the exclusive lock of its own name";
            return Err(Error::InvalidArgument { message: message.to_owned() });
        }
        let mut mark = self.read_mark(session).await?;
        if let Some(run) = mark.as_ref().and_then(finished) {
            return Ok(OnceTurn::Finished(run));
        }
        let keep = self.keep.or(self.schedule.as_ref().map(|schedule| schedule.period.keep()));
        let mut mark_session = None;
        loop {
            if mark.is_none() && keep.is_some_and(|keep| self.called.after(keep).left(Moment::now()).is_zero()) {
                let message = "this call is older than its `keep` time; call again with the name of today's run";
                return Err(Error::Timeout { message: message.to_owned() });
            }
            if let (None, Some(keep)) = (&mark_session, keep) {
                mark_session = Some(self.open_mark_session(session, keep).await?);
            }
            let run = OnceRun { once: self.clone(), lock: guard.handle(), mark_session: mark_session.clone() };
            let revision = revision_of(mark.as_ref());
            let txn = run.set_mark(RUNNING, Some(mark_session.as_ref().unwrap_or(session)));
            if commit(session, &txn.when(Compare::mod_revision(self.mark()).equals(revision))).await?.succeeded {
                // However the caller ends the run, it has failed unless its success is recorded.
                guard.report(JobEnd::Failed);
                return Ok(OnceTurn::Ours(run));
            }
            mark = self.read_mark(session).await?;
            if let Some(run) = mark.as_ref().and_then(finished) {
                return Ok(OnceTurn::Finished(run));
            }
            if revision_of(mark.as_ref()) == revision {
                // The mark is unchanged, so the comparison of the lock's token must have failed.
                return Err(not_held(claim.token));
            }
        }
    }

    async fn read_mark(&self, lock: &Session) -> Result<Option<KeyValue>> {
        Ok(read(lock, GetOptions::key(self.mark())).await?.kvs.pop())
    }

    /// Opens the session that the mark is bound to. Tries again as long as the lock's session
    /// lives.
    async fn open_mark_session(&self, lock: &Session, keep: Duration) -> Result<Session> {
        let options = SessionOptions::new().ttl(keep).owner(MARK_OWNER);
        let mut backoff = Backoff::new(&self.client.dispatcher().retry);
        loop {
            match self.client.open_session(options.clone()).await {
                Err(Error::Unavailable { .. }) if lock.is_valid() => sleep(backoff.pause()).await,
                // Callers queue again after a lost lock, while `Unavailable` would end their call.
                Err(Error::Unavailable { .. }) => return Err(Error::SessionLost { session: lock.id() }),
                opened => return opened,
            }
        }
    }
}

/// A run in progress. From [`Once::begin`]. Dropping this value abandons the run, and the next
/// caller does the work.
#[derive(Debug)]
#[must_use = "the run is given up when this is dropped"]
pub struct OnceRun {
    once: Once,
    lock: HeldLock,
    /// `None` if the mark is to stay for ever.
    mark_session: Option<Session>,
}

impl OnceRun {
    /// Records that the work succeeded, so that no caller repeats the work. Call this before
    /// releasing the lock. Tries again as long as the lock's session lives.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was already lost; the next caller then repeats the work.
    /// [`Error::Unknown`] or [`Error::SessionLost`] if the session ended before the cluster
    /// answered. In that case the success may not have been recorded, and if it wasn't, the next
    /// caller repeats the work.
    pub async fn finish(mut self) -> Result<()> {
        #[cfg(madsim)]
        ringfence_probes::plant!(OnceMarkNotKept => return self.record_success().await.map(drop));
        // Without an answer, the history claims neither a success nor a failure.
        self.lock.report(JobEnd::Unknown);
        let finished = self.keep_success().await;
        if !matches!(finished, Err(Error::Unknown { .. })) {
            self.lock.report(if finished.is_ok() { JobEnd::Succeeded } else { JobEnd::Failed });
        }
        finished
    }

    async fn keep_success(&mut self) -> Result<()> {
        // From here on, keep the mark's session open even if this future is dropped, because the
        // mark may already record the success.
        self.mark_session.iter().for_each(Session::leave);
        let mut answer = self.record_success().await;
        if let (Err(Error::SessionLost { .. }), Some(closed)) = (&answer, &self.mark_session)
            && self.lock.session().is_valid()
        {
            // Another client closed the mark's session, which deleted the mark.
            let reopened = self.once.open_mark_session(self.lock.session(), closed.ttl()).await?;
            reopened.leave();
            self.mark_session = Some(reopened);
            answer = self.record_success().await;
        }
        if answer?.succeeded { Ok(()) } else { Err(not_held(self.lock.token())) }
    }

    async fn record_success(&self) -> Result<TxnResult> {
        commit(self.lock.session(), &self.set_mark(DONE, self.mark_session.as_ref())).await
    }

    /// Gives up a failed run, and deletes its mark. The next caller does the work, as it does if
    /// the run is dropped.
    ///
    /// # Errors
    /// Those of any write. The next caller still does the work.
    pub async fn give_up(self) -> Result<()> {
        if let Some(mark_session) = self.mark_session {
            return mark_session.close().await;
        }
        let is_ours = Compare::session(self.once.mark()).equals(self.lock.session().id());
        let txn = Txn::new().when_holds(&self.once.name, self.lock.token()).when(is_ours);
        self.lock.session().kv().txn(txn.then(Op::delete(self.once.mark()))).await.map(drop)
    }

    /// Builds the transaction that sets the mark to `state` if the lock is still held.
    fn set_mark(&self, state: &str, bound_to: Option<&Session>) -> Txn {
        let options = bound_to.into_iter().fold(PutOptions::new(), PutOptions::bind);
        let put = Op::put_with(self.once.mark(), format!("{state} {}", self.lock.claim().session_owner), options);
        Txn::new().when_holds(&self.once.name, self.lock.token()).then(put)
    }
}

fn not_held(token: Token) -> Error {
    Error::NotHeld { token, message: "the lock of the run was lost".to_owned() }
}

/// Parses a mark, if it records a successful run.
fn finished(mark: &KeyValue) -> Option<FinishedRun> {
    let value = String::from_utf8_lossy(&mark.value);
    let by = value.strip_prefix(DONE)?.trim().to_owned();
    Some(FinishedRun { by, finished_wall_ms: mark.modified_wall_ms })
}

fn revision_of(mark: Option<&KeyValue>) -> Revision {
    mark.map_or(0, |mark| mark.mod_revision)
}

/// Retries a read until it is answered or the session ends.
async fn read(session: &Session, keys: GetOptions) -> Result<RangeResult> {
    match commit(session, &Txn::new().then(Op::get_with(keys))).await?.results.pop() {
        Some(OpResult::Range(range)) => Ok(range),
        _ => Ok(RangeResult::default()),
    }
}

/// Retries an idempotent transaction until it is answered or the session ends.
async fn commit(session: &Session, txn: &Txn) -> Result<TxnResult> {
    let mut backoff = Backoff::new(&session.client().dispatcher().retry);
    let kv = session.kv();
    loop {
        let answer = tokio::select! {
            biased;
            answer = kv.txn(txn.clone()) => answer,
            _ = session.lost() => {
                return Err(Error::Unknown { message: "the lock's session ended before the answer".to_owned() });
            }
        };
        match answer {
            Err(Error::Unavailable { .. } | Error::Timeout { .. } | Error::Unknown { .. }) => {
                sleep(backoff.pause()).await;
            }
            answer => return answer,
        }
    }
}
