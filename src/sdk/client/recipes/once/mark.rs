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
//! The mark is bound to a separate session, which nobody renews after the run. So old marks expire
//! by the cluster's clock, and no caller has to compare timestamps.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::{
    api::{Compare, KeyValue, LockMode, Op, OpResult, PutOptions, Txn, TxnResult, copy},
    call::{Backoff, Error, Moment, Result, Token},
    recipes::{held::LockGuard, lock::Lock},
    session::{Client, Session, SessionOptions},
};

const MARK_SUFFIX: &[u8] = b"~once";
/// `DONE` must not be longer than `RUNNING`, because the mark must never grow.
const RUNNING: &str = "running";
const DONE: &str = "done";
/// The default time for which the cluster remembers a run. A week covers machines that start the
/// job days late, because of a wrong clock, a time zone or downtime.
const KEEP: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// The limit for a session's description.
const OWNER_BYTES_MAX: usize = 256;

/// A run that is to succeed once. From [`Client::once`].
///
/// ```no_run
/// # async fn example(client: ringfence_client::Client) -> ringfence_client::Result<()> {
/// let once = client.once("nightly/2026-03-01");
/// let ran = once.run(|lock| async move { lock.kv().put("report", "done").await }).await?;
/// println!("{}", if ran.is_some() { "ran" } else { "already done" });
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Once {
    client: Client,
    name: Bytes,
    keep: Duration,
    called: Moment,
    pub(super) lock: Box<Lock>,
    pub(super) skips_if_busy: bool,
}

impl Client {
    /// Returns a handle to the run with this name, which is also the name of the run's lock. Each
    /// run needs a different name, so include the date, for example.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let once = client.once("nightly/2026-03-01");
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
            keep: KEEP,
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
    /// How long the cluster remembers the run; 7 days by default. The time is measured from the
    /// run's start, by the cluster's clock. A caller that arrives after this time repeats the work,
    /// so choose a time that exceeds any machine's possible delay.
    pub fn keep(mut self, keep: Duration) -> Self {
        self.keep = keep;
        self
    }

    /// The name of the run and of its lock.
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// The key that records the run's state. If you delete this key, the run can be repeated.
    pub fn mark(&self) -> Bytes {
        [&self.name, MARK_SUFFIX].concat().into()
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
        let mut mark_session = None;
        let mut seen = None;
        loop {
            let mark = found(commit(session, &Txn::new().then(Op::get(self.mark()))).await?);
            if let Some(run) = mark.as_ref().and_then(finished) {
                return Ok(OnceTurn::Finished(run));
            }
            if mark.is_none() && self.called.after(self.keep).left(Moment::now()).is_zero() {
                let message = "this call is older than its `keep` time; call again with the name of today's run";
                return Err(Error::Timeout { message: message.to_owned() });
            }
            let revision = mark.map_or(0, |mark| mark.mod_revision);
            if seen.replace(revision) == Some(revision) {
                // The mark is unchanged, so the comparison of the lock's token must have failed.
                return Err(not_held(claim.token));
            }
            let mark_session = match &mut mark_session {
                Some(mark_session) => mark_session,
                none => none.insert(self.open_mark_session(session).await?),
            };
            let run = OnceRun {
                once: self.clone(),
                session: session.clone(),
                token: claim.token,
                owner: claim.session_owner.clone(),
                mark_session: mark_session.clone(),
            };
            let txn = run.set_mark(RUNNING).when(Compare::mod_revision(self.mark()).equals(revision));
            if commit(session, &txn).await?.succeeded {
                return Ok(OnceTurn::Ours(run));
            }
        }
    }

    /// Opens the session that the mark is bound to. Tries again as long as the lock's session
    /// lives.
    async fn open_mark_session(&self, lock: &Session) -> Result<Session> {
        let mut owner = format!("remembers the run {}", String::from_utf8_lossy(&self.name));
        owner.truncate(owner.floor_char_boundary(OWNER_BYTES_MAX));
        let options = SessionOptions::new().ttl(self.keep).owner(owner);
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

/// A run in progress. From [`Once::begin`]. Dropping this value abandons the run in the background,
/// and the next caller does the work.
#[derive(Debug)]
#[must_use = "the run is given up when this is dropped"]
pub struct OnceRun {
    once: Once,
    /// The lock's session.
    session: Session,
    token: Token,
    owner: String,
    mark_session: Session,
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
        ringfence_probes::plant!(OnceMarkNotKept => return commit(&self.session, &self.set_mark(DONE)).await.map(drop));
        // From here on, keep the mark's session open even if this future is dropped, because the
        // mark may already record the success.
        self.mark_session.leave();
        let mut answer = commit(&self.session, &self.set_mark(DONE)).await;
        if matches!(answer, Err(Error::SessionLost { .. })) && self.session.is_valid() {
            // Another client closed the mark's session, which deleted the mark.
            self.mark_session = self.once.open_mark_session(&self.session).await?;
            self.mark_session.leave();
            answer = commit(&self.session, &self.set_mark(DONE)).await;
        }
        if answer?.succeeded { Ok(()) } else { Err(not_held(self.token)) }
    }

    /// Gives up a failed run, so that the next caller does the work. Dropping the run does the same
    /// in the background.
    ///
    /// # Errors
    /// As [`Session::close`]. The next caller still does the work.
    pub async fn give_up(self) -> Result<()> {
        self.mark_session.close().await
    }

    /// Builds the transaction that sets the mark to `state` if the lock is still held.
    fn set_mark(&self, state: &str) -> Txn {
        let value = format!("{state} {}", self.owner);
        let put = Op::put_with(self.once.mark(), value, PutOptions::new().bind(&self.mark_session));
        Txn::new().when_holds(&self.once.name, self.token).then(put)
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

/// The key that a transaction has read.
fn found(answer: TxnResult) -> Option<KeyValue> {
    match answer.results.into_iter().next() {
        Some(OpResult::Range(range)) => range.kvs.into_iter().next(),
        _ => None,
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
