//! The task that owns a lock or a session, so that a loss is noticed at once.
//!
//! While the lease lasts, it reports a loss first, and releases only after the [`Work`] has ended.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use futures::future::select_all;
use parking_lot::Mutex;
use ringfence_client::{Error, LockGuard, Loss, OnceRun, Session};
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
const YIELDED: &str = "it yields to a candidate with a higher priority";
pub const CLIENT_CLOSED: &str = "its client was closed";
pub const SESSION_ENDED: &str = "its session was closed, or expired";
pub const REVOKED: &str = "it was released by force, or its session ended";
/// Before a leader asks for its successor again after a refusal, as during an upgrade.
const SUCCESSOR_PAUSE: Duration = Duration::from_secs(5);

/// The state of the work that a hold protects, as the package reports it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// None runs, so a close or an exit releases at once.
    Idle,
    /// A block runs, and the package will report its end.
    Running,
    /// Some may run, and nobody may report its end. It gets one TTL.
    Unknown,
}

/// The thing that the task owns.
pub enum Owned {
    Session(Session),
    Lock(Box<LockGuard>, Purpose),
}

/// The duty that comes with a lock.
pub enum Purpose {
    Plain,
    /// Record the run's success.
    Run(OnceRun),
    /// Yield to a candidate that has outranked this leader for so long.
    YieldsAfter(Duration),
}

#[derive(Clone, Copy)]
pub enum End {
    Released { succeeded: bool },
    Lost(&'static str),
}

/// How the hold ended. The first end stays.
#[derive(Clone)]
pub struct State {
    pub end: watch::Sender<Option<End>>,
    pub work: watch::Sender<Work>,
    /// The package has released or dropped the hold.
    pub is_given_up: watch::Sender<bool>,
    /// The error for a loss, whose message so far only names the lock or session.
    pub subject: Failure,
}

impl State {
    pub fn end(&self, end: End) -> End {
        let mut first = end;
        self.end.send_modify(|known| first = *known.get_or_insert(end));
        first
    }

    pub async fn ended(&self) -> End {
        let end = self.end.subscribe().wait_for(Option::is_some).await.ok().and_then(|end| *end);
        end.expect("`self` keeps the channel open")
    }

    /// Waits until no work runs, or until work that nobody reports has had its time.
    async fn stopped(&self, ttl: Duration) {
        let mut work = self.work.subscribe();
        let _ = work.wait_for(|work| *work != Work::Running).await;
        let _ = timeout(ttl, work.wait_for(|work| *work == Work::Idle)).await;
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
    pub session: Arc<Mutex<Option<Session>>>,
    pub scope: Arc<Scope>,
    /// The scopes of its client and its session, each with the loss that its end means.
    pub endings: Vec<(Ending, &'static str)>,
    pub report: watch::Sender<Option<Result<()>>>,
}

impl Keeper {
    pub async fn keep(mut self, owned: Owned) {
        let end = self.state.end(tokio::select! {
            biased;
            end = self.state.ended() => end,
            cause = first_ending(&mut self.endings) => End::Lost(cause),
            loss = owned.lost() => End::Lost(match loss {
                Loss::Lapsed => LAPSED,
                Loss::Revoked => REVOKED,
                Loss::HeldTooLong => HELD_TOO_LONG,
                _ => SESSION_ENDED,
            }),
            () = owned.outranked() => End::Lost(YIELDED),
        });
        self.session.lock().take();
        let is_set = matches!(&owned, Owned::Lock(guard, _) if guard.claims().len() > 1);
        let is_still_held = match end {
            End::Released { .. } | End::Lost(CLIENT_CLOSED | SESSION_ENDED) => true,
            End::Lost(cause) if matches!(cause, HELD_TOO_LONG | YIELDED) || (cause == REVOKED && is_set) => {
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
                // Once the mark is written, the run counts, even if the release fails.
                let finished = run.finish().await;
                let _ = Owned::Lock(guard, Purpose::Plain).release().await;
                finished
            }
            owned => owned.release().await,
        };
        self.report.send_replace(Some(match (end, result) {
            (End::Lost(_), _) => Err(self.state.failure(end)),
            (_, Err(Error::NotHeld { .. } | Error::SessionLost { .. })) => Err(self.state.failure(End::Lost(REVOKED))),
            (_, result) => result.map_err(Into::into),
        }));
    }

    /// Waits for the program's own release. Node reports its [`Work`] only at a close or an exit.
    async fn until_given_up(&mut self, owned: &Owned) {
        let mut is_given_up = self.state.is_given_up.subscribe();
        tokio::select! {
            biased;
            _ = is_given_up.wait_for(|is_given_up| *is_given_up) => {}
            _ = first_ending(&mut self.endings) => {}
            _ = owned.session().lost() => {}
        }
    }

    /// Keeps the lease until the work, and that under a session's locks, has stopped.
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
        // The caller of `close` may itself be the work. A session keeps waiting for its locks.
        self.endings.remove(0);
        let end = self.state.ended().await;
        if matches!(owned, Owned::Session(_)) {
            let result = if matches!(end, End::Released { .. }) { Ok(()) } else { Err(self.state.failure(end)) };
            self.report.send_replace(Some(result));
        }
        stopped.await;
    }
}

/// Waits until one of the scopes ends, and returns the loss that this means.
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

    /// Waits until a leader should yield, which for other holds is never.
    async fn outranked(&self) {
        let Self::Lock(guard, Purpose::YieldsAfter(after)) = self else { return pending().await };
        let mut has_warned = false;
        while let Err(error) = guard.successor(*after).await {
            let is_loss = matches!(error, Error::NotHeld { .. } | Error::SessionLost { .. });
            if !is_loss && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(%error, "the leader can't watch for a successor, so it doesn't yield for now");
            }
            sleep(SUCCESSOR_PAUSE).await;
        }
    }

    /// Fails only for a loss. A cluster that is out of reach doesn't spoil work that has finished
    /// under a valid lease.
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
