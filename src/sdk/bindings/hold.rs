//! A lock or a session while it is held. A task owns it, so that a loss is noticed at once.

use std::{future::pending, sync::Arc};

use ringfence_client::{Claim, Error, LockGuard, Loss, OnceRun, Session};
use tokio::{sync::watch, time::timeout};

use crate::{
    arguments::Arguments,
    connection::Connection,
    failure::{Failure, Result},
    value::{Handle, Value},
};

const LAPSED: &str = "its lease ran out before the cluster confirmed a renewal";
pub const REVOKED: &str = "it was released by force, or its session ended";

/// The thing that the task owns.
pub enum Owned {
    Session(Session),
    Lock(Box<LockGuard>, Option<OnceRun>),
}

/// The package's view of it. Dropping this releases it.
pub struct Hold {
    pub connection: Arc<Connection>,
    pub session: Session,
    /// `None` for a session.
    pub claim: Option<Claim>,
    state: State,
    released: watch::Receiver<Option<Result<()>>>,
}

#[derive(Clone, Copy)]
enum End {
    Released { succeeded: bool },
    Lost(&'static str),
}

/// How the hold ended. The first end stays.
#[derive(Clone)]
struct State {
    end: watch::Sender<Option<End>>,
    /// The error for a loss, whose message so far only names the lock or session.
    subject: Failure,
}

impl State {
    fn end(&self, end: End) -> End {
        let mut first = end;
        self.end.send_modify(|known| first = *known.get_or_insert(end));
        first
    }

    async fn ended(&self) -> End {
        let end = self.end.subscribe().wait_for(Option::is_some).await.ok().and_then(|end| *end);
        end.expect("`self` keeps the channel open")
    }

    fn failure(&self, end: End) -> Failure {
        let message = match end {
            End::Released { .. } => format!("{} was already released", self.subject.message),
            End::Lost(cause) => format!("{} was lost: {cause}", self.subject.message),
        };
        Failure { message, ..self.subject.clone() }
    }
}

impl Hold {
    /// Starts the task, and describes the hold to the package.
    pub fn start(connection: Arc<Connection>, owned: Owned) -> Value {
        let session = owned.session().clone();
        let (claim, subject) = match &owned {
            Owned::Session(_) => {
                (None, Failure::new("SessionLostError", "session_lost", format!("session {:016x}", session.id())))
            }
            Owned::Lock(guard, _) => {
                let name = String::from_utf8_lossy(&guard.claim().name);
                let subject = format!("the lock {name:?} with token {}", guard.token());
                (Some(guard.claim().clone()), Failure::new("LockLostError", "not_held", subject))
            }
        };
        let state = State { end: watch::Sender::new(None), subject };
        let (report, released) = watch::channel(None);
        tokio::spawn(keep(owned, state.clone(), report, connection.clone(), connection.closing()));
        Value::map([
            ("token", claim.as_ref().map_or(0, |claim| claim.token).into()),
            ("session", Value::session(session.id())),
            ("handle", Value::handle(Arc::new(Self { connection, session, claim, state, released }))),
        ])
    }

    /// Resolves a handle that is either a client or a hold, which must still be held.
    pub fn or_connection(handle: &Handle) -> Result<(Arc<Connection>, Option<Arc<Self>>)> {
        match handle.to::<Self>()? {
            Some(hold) => hold.check().map(|()| (hold.connection.clone(), Some(hold))),
            None => Ok((handle.require()?, None)),
        }
    }

    /// Reads the clock itself: after a pause of the process, the task may not have run yet.
    pub fn check(&self) -> Result<()> {
        let end = *self.state.end.borrow();
        match end {
            Some(end) => Err(self.state.failure(end)),
            None if self.session.is_valid() => Ok(()),
            None => Err(self.lose("its session is over")),
        }
    }

    /// Records a loss that a call has noticed before the task did.
    pub fn lose(&self, cause: &'static str) -> Failure {
        self.state.failure(self.state.end(End::Lost(cause)))
    }

    pub fn release(&self, succeeded: bool) {
        if self.check().is_ok() {
            self.state.end(End::Released { succeeded });
        }
    }

    /// Runs a request, and fails as soon as the hold ends.
    pub async fn guard<T>(&self, request: impl Future<Output = ringfence_client::Result<T>>) -> Result<T> {
        self.check()?;
        let answer = tokio::select! {
            biased;
            answer = request => answer,
            end = self.state.ended() => return Err(self.state.failure(end)),
        };
        answer.map_err(|error| match error {
            Error::NotHeld { .. } | Error::SessionLost { .. } => self.lose(REVOKED),
            other => self.check().err().unwrap_or_else(|| other.into()),
        })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.release(false);
    }
}

/// Owns a lock or session until it ends. Keeps the connection alive so that an exit waits for it.
async fn keep(
    mut owned: Owned,
    state: State,
    report: watch::Sender<Option<Result<()>>>,
    _connection: Arc<Connection>,
    mut closing: watch::Receiver<()>,
) {
    let end = state.end(tokio::select! {
        biased;
        end = state.ended() => end,
        _ = closing.changed() => End::Lost("its client was closed"),
        loss = owned.lost() => End::Lost(match loss {
            Loss::Lapsed => LAPSED,
            Loss::Revoked => REVOKED,
            _ => "its session was closed, or expired",
        }),
    });
    let End::Released { succeeded } = end else {
        report.send_replace(Some(Err(state.failure(end))));
        let _ = owned.release().await;
        return;
    };
    let result = if let Owned::Lock(_, run) = &mut owned
        && let Some(run) = run.take_if(|_| succeeded)
    {
        // Once the mark is written, the run counts, even if the release fails.
        let finished = run.finish().await;
        let _ = owned.release().await;
        finished
    } else {
        owned.release().await
    };
    report.send_replace(Some(result.map_err(|error| match error {
        Error::NotHeld { .. } | Error::SessionLost { .. } => state.failure(End::Lost(REVOKED)),
        other => other.into(),
    })));
}

impl Owned {
    fn session(&self) -> &Session {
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
                Self::Lock(guard, None) => guard.release().await,
                Self::Lock(guard, Some(run)) => tokio::join!(run.give_up(), guard.release()).1,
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

/// Waits for the end: succeeds for a release, fails for a loss. Keeps the hold alive meanwhile.
pub async fn ended(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    match hold.state.ended().await {
        End::Released { .. } => Ok(Value::Null),
        lost => Err(hold.state.failure(lost)),
    }
}

/// Waits until a release is complete. Fails if the hold was lost before.
pub async fn released(mut arguments: Arguments) -> Result<Value> {
    let mut released = arguments.target()?.require::<Hold>()?.released.clone();
    let result = released.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.ok_or_else(|| Failure::internal("the task of a lock has stopped"))?.map(|()| Value::Null)
}

/// Sleeps for `duration`, or without end. Fails as soon as the hold ends.
pub async fn sleep(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    let held = hold.guard(pending());
    match arguments.optional("duration", Arguments::duration)? {
        Some(duration) => timeout(duration, held).await.unwrap_or_else(|_| hold.check().map(|()| Value::Null)),
        None => held.await,
    }
}

pub async fn proclaim(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    let claim = hold.claim.as_ref().ok_or_else(|| Failure::internal("a session can't proclaim"))?;
    hold.check()?;
    let election = hold.connection.client()?.election(&claim.name);
    hold.guard(election.proclaim(claim.session, claim.token, arguments.bytes("value")?)).await?;
    Ok(Value::Null)
}
