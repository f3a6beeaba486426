//! The task that owns a lock or a session, so that a loss is noticed at once.
//!
//! A hold can end while its lease is still valid, for example when the client is closed. The task
//! then reports the loss to the program at once, but releases the lock only after the [`Work`] has
//! ended.

use std::{
    future::pending,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{FutureExt as _, future::select_all};
use parking_lot::Mutex;
use ringfence_client::{Error, HeldLock, LockGuard, Loss, OnceRun, Session};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    failure::{Failure, Result},
    scope::{Ending, STOP_TIME_MAX, Scope},
};

const LAPSED: &str = "its lease ran out before the cluster confirmed a renewal";
const HELD_TOO_LONG: &str = "it was held for longer than its limit";
const IDLE: &str = "its work made no progress for longer than its limit";
const YIELDED: &str = "it took too long to yield to a candidate with a higher priority";
const UNSEEN: &str = "the program was blocked for six TTLs after the grant";
const PANICKED: &str = "the task that watches it has panicked";
pub const CLIENT_CLOSED: &str = "its client was closed";
pub const TERMINATED: &str = "its process got SIGTERM";
pub const SESSION_ENDED: &str = "its session was closed, or expired";
pub const REVOKED: &str = "it was released by force, or its session ended";
/// A program that doesn't take its grant within this many TTLs counts as hung, as in Rust.
const UNSEEN_TTLS_MAX: u32 = 6;

pub fn cause(loss: Loss) -> &'static str {
    match loss {
        Loss::Lapsed => LAPSED,
        Loss::Revoked => REVOKED,
        Loss::HeldTooLong => HELD_TOO_LONG,
        Loss::Idle => IDLE,
        _ => SESSION_ENDED,
    }
}

/// A hold's session, and its lock unless the hold is that session itself.
pub type Handles = (Session, Option<HeldLock>);

/// The state of the work that a hold protects, as the package reports it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// No work is running, so the lock is released as soon as the client closes or the program
    /// exits.
    Idle,
    /// Work is running, and the package will report when it ends.
    Running,
    /// Work may be running, and its end may never be reported. The release waits at most one TTL.
    Unknown,
}

/// The session or lock that the keeper task owns.
pub enum Owned {
    Session(Session),
    Lock(Box<LockGuard>, Purpose),
}

/// The extra duty that the keeper task has for a lock.
pub enum Purpose {
    Plain,
    /// The lock guards a `once` job. The keeper records the job's success before it releases the
    /// lock.
    Run(OnceRun),
    /// The lock makes its holder an election's leader. The keeper gives up leadership once a
    /// candidate with a higher priority has waited this long.
    YieldsAfter(Duration),
}

#[derive(Clone, Copy)]
pub enum End {
    Released { succeeded: bool },
    Lost(&'static str),
}

/// The state that a hold shares with its keeper task. If the hold ends for several reasons, only
/// the first is recorded.
#[derive(Clone)]
pub struct State {
    pub end: watch::Sender<Option<End>>,
    pub ended_at: Arc<OnceLock<Instant>>,
    pub work: watch::Sender<Work>,
    /// The work must stop for a better candidate. Until it has, it still leads and can write.
    pub is_handing_over: watch::Sender<bool>,
    /// The package has released or dropped the hold.
    pub is_given_up: watch::Sender<bool>,
    /// The package has checked the hold, so the program knows of its grant.
    pub is_seen: Arc<AtomicBool>,
    /// The template for the hold's errors. Its message only names the lock or session; `failure`
    /// appends the cause.
    pub subject: Failure,
}

impl State {
    pub fn end(&self, end: End) -> End {
        self.ended_at.get_or_init(Instant::now);
        let mut first = end;
        self.end.send_modify(|known| first = *known.get_or_insert(end));
        first
    }

    pub async fn ended(&self) -> End {
        let end = self.end.subscribe().wait_for(Option::is_some).await.ok().and_then(|end| *end);
        end.expect("`self` keeps the channel open")
    }

    /// Ends the hold if the program doesn't see its grant in time, as with a blocked event loop.
    async fn end_if_unseen(&self, ttl: Duration) -> End {
        sleep(ttl.saturating_mul(UNSEEN_TTLS_MAX)).await;
        // A check sets the flag before it reads `end`, so no work begins under an ended lock.
        self.end.send_if_modified(|end| {
            let is_unseen = end.is_none() && !self.is_seen.load(Ordering::SeqCst);
            if is_unseen {
                *end = Some(End::Lost(UNSEEN));
            }
            is_unseen
        });
        self.ended().await
    }

    /// Waits until the work has stopped. Work whose state is unknown gets at most `ttl`.
    async fn stopped(&self, ttl: Duration) {
        let mut work = self.work.subscribe();
        let _ = work.wait_for(|work| *work != Work::Running).await;
        let _ = timeout(ttl, work.wait_for(|work| *work == Work::Idle)).await;
    }

    /// Fails during a hand-over, with the error that tells the work to stop.
    pub fn may_go_on(&self) -> Result<()> {
        if !*self.is_handing_over.borrow() {
            return Ok(());
        }
        let message = format!("{} is handed over to a candidate with a higher priority", self.subject.message);
        Err(Failure::new(self.subject.class, "handed_over", message))
    }

    /// Awaits `wait`, but fails as soon as a hand-over begins.
    pub async fn until_hand_over(&self, wait: impl Future<Output = Result<()>>) -> Result<()> {
        let mut is_handing_over = self.is_handing_over.subscribe();
        tokio::select! {
            biased;
            result = wait => result?,
            _ = is_handing_over.wait_for(|is_handing_over| *is_handing_over) => {}
        }
        self.may_go_on()
    }

    pub fn failure(&self, end: End) -> Failure {
        let message = match end {
            End::Released { .. } => format!("{} was already released", self.subject.message),
            End::Lost(cause) => format!("{} was lost: {cause}", self.subject.message),
        };
        Failure { message, ..self.subject.clone() }
    }
}

/// The task that owns a lock or session until it ends.
pub struct Keeper {
    pub state: State,
    pub handles: Arc<Mutex<Option<Handles>>>,
    pub scope: Arc<Scope>,
    /// One receiver for the client's scope, and one for the parent session's scope if there is one.
    /// Each is paired with the cause to report when that scope ends.
    pub endings: Vec<(Ending, &'static str)>,
    pub report: watch::Sender<Option<Result<()>>>,
}

impl Keeper {
    pub async fn keep(mut self, owned: Owned) {
        let end = self.state.end(tokio::select! {
            biased;
            end = self.state.ended() => end,
            end = self.state.end_if_unseen(owned.session().ttl()), if matches!(owned, Owned::Lock(..)) => end,
            cause = first_ending(&mut self.endings) => End::Lost(cause),
            loss = AssertUnwindSafe(owned.lost()).catch_unwind() => End::Lost(loss.map_or(PANICKED, cause)),
            yielded = AssertUnwindSafe(owned.hand_over(&self.state)).catch_unwind() => {
                End::Lost(if yielded.is_ok() { YIELDED } else { PANICKED })
            }
        });
        self.handles.lock().take();
        let is_set = matches!(&owned, Owned::Lock(guard, _) if guard.claims().len() > 1);
        let is_still_held = match end {
            End::Released { .. } | End::Lost(CLIENT_CLOSED | SESSION_ENDED | TERMINATED) => true,
            End::Lost(cause) if matches!(cause, HELD_TOO_LONG | IDLE | YIELDED) || (cause == REVOKED && is_set) => {
                self.until_given_up(&owned).await;
                true
            }
            End::Lost(_) => {
                self.report.send_replace(Some(Err(self.state.failure(end))));
                false
            }
        };
        if is_still_held && owned.session().is_valid() {
            self.outlast_work(&owned).await;
        }
        let result = match owned {
            Owned::Lock(guard, Purpose::Run(run)) if matches!(end, End::Released { succeeded: true }) => {
                // The job counts as successful once `finish` has recorded it, so an error from the
                // release is ignored.
                let finished = run.finish().await;
                let _ = Owned::Lock(guard, Purpose::Plain).release().await;
                finished
            }
            owned => owned.release().await,
        };
        self.report.send_replace(Some(match (end, result) {
            (End::Lost(_), _) => Err(self.state.failure(end)),
            (_, Err(Error::NotHeld { .. } | Error::SessionLost { .. })) => Err(self.state.failure(End::Lost(REVOKED))),
            (_, result) => result.map_err(Failure::from).and_then(|()| self.state.may_go_on()),
        }));
    }

    /// Waits until the program releases the hold, or until the hold's client or session ends.
    /// Waiting for the [`Work`] to end isn't enough, because the Node package reports the work's
    /// state only when a client closes or the program exits.
    async fn until_given_up(&mut self, owned: &Owned) {
        let mut is_given_up = self.state.is_given_up.subscribe();
        tokio::select! {
            biased;
            _ = is_given_up.wait_for(|is_given_up| *is_given_up) => {}
            _ = first_ending(&mut self.endings) => {}
            _ = owned.session().lost() => {}
        }
    }

    /// Keeps the lease alive until the work has stopped. If the hold is a session, this also waits
    /// for the work that the session's locks protect.
    async fn outlast_work(&mut self, owned: &Owned) {
        let (state, locks) = (self.state.clone(), self.scope.end());
        let mut stopped = pin!(async {
            tokio::select! {
                biased;
                _ = async { tokio::join!(state.stopped(owned.session().ttl()), locks) } => {}
                _ = owned.session().lost() => {}
            }
        });
        if timeout(STOP_TIME_MAX, &mut stopped).await.is_ok() {
            return;
        }
        // Leave the client's scope, so that the client's `close` stops waiting for this task. The
        // caller of `close` may be the very work that this task is waiting for. A parent session
        // still waits for this lock.
        self.endings.remove(0);
        let end = self.state.ended().await;
        if matches!(owned, Owned::Session(_)) {
            let result = if matches!(end, End::Released { .. }) { Ok(()) } else { Err(self.state.failure(end)) };
            self.report.send_replace(Some(result));
        }
        stopped.await;
    }
}

/// Waits until one of the scopes ends, and returns the cause to report.
async fn first_ending(endings: &mut [(Ending, &'static str)]) -> &'static str {
    let ended = endings.iter_mut().map(|(ending, cause)| {
        Box::pin(async move {
            let _ = ending.changed().await;
            *cause
        })
    });
    select_all(ended).await.0
}

impl Owned {
    pub fn session(&self) -> &Session {
        match self {
            Self::Session(session) => session,
            Self::Lock(guard, _) => guard.session(),
        }
    }

    async fn lost(&self) -> Loss {
        match self {
            Self::Session(session) => session.lost().await,
            Self::Lock(guard, _) => guard.lost().await,
        }
    }

    /// Tells a leader when to yield to a candidate with a higher priority, and returns if it takes
    /// too long. Never returns unless the hold's purpose is `YieldsAfter`.
    async fn hand_over(&self, state: &State) {
        let Self::Lock(guard, Purpose::YieldsAfter(after)) = self else { return pending().await };
        let grace = guard.outranked(*after).await;
        state.is_handing_over.send_replace(true);
        sleep(grace).await;
    }

    /// Releases the lock or closes the session. Fails only if the lock or session was already lost.
    /// If the cluster is unreachable, this only logs a warning, because the work finished while the
    /// lease was valid.
    async fn release(self) -> ringfence_client::Result<()> {
        let remaining = self.session().remaining();
        if remaining.is_zero() {
            return Ok(());
        }
        let release = async {
            match self {
                Self::Session(session) => session.close().await,
                Self::Lock(guard, Purpose::Run(run)) => tokio::join!(run.give_up(), guard.release()).1,
                Self::Lock(guard, _) => guard.release().await,
            }
        };
        match timeout(remaining, release).await {
            Ok(result @ (Ok(()) | Err(Error::NotHeld { .. } | Error::SessionLost { .. }))) => result,
            _ => {
                tracing::warn!("the cluster didn't confirm a release; others may wait until the TTL is over");
                Ok(())
            }
        }
    }
}
