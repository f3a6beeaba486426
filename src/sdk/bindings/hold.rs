//! A lock or a session while it is held. A task owns it, so that a loss is noticed at once.
//!
//! A close or an exit reports a loss first, and releases only after the [`Work`] has ended.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use futures::future::select_all;
use parking_lot::Mutex;
use ringfence_client::{Claim, Error, LockGuard, LockMode, Loss, OnceRun, Session};
use tokio::{sync::watch, time::timeout};

use crate::{
    arguments::Arguments,
    connection::Connection,
    failure::{Failure, Result},
    scope::{Ending, STOP_TIME_MAX, Scope},
    value::{Handle, Value},
};

const LAPSED: &str = "its lease ran out before the cluster confirmed a renewal";
const CLIENT_CLOSED: &str = "its client was closed";
const SESSION_ENDED: &str = "its session was closed, or expired";
pub const REVOKED: &str = "it was released by force, or its session ended";
/// Before a proclamation is repeated, so that quick failures don't make it spin.
const PROCLAIM_PAUSE: Duration = Duration::from_millis(100);

/// What the package knows of the work that a hold protects.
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
    Lock(Box<LockGuard>, Option<OnceRun>),
}

/// The package's view of it. Dropping this releases it, unless work may still run.
pub struct Hold {
    pub connection: Arc<Connection>,
    /// `None` after the end, because a session keeps its client's sockets open.
    session: Arc<Mutex<Option<Session>>>,
    /// The locks of a session.
    scope: Arc<Scope>,
    /// Empty for a session.
    pub claims: Vec<Claim>,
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
    work: watch::Sender<Work>,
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

    /// Waits until no work runs, or until work that nobody reports has had its time.
    async fn stopped(&self, ttl: Duration) {
        let mut work = self.work.subscribe();
        let _ = work.wait_for(|work| *work != Work::Running).await;
        let _ = timeout(ttl, work.wait_for(|work| *work == Work::Idle)).await;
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
    /// `parent` is the session that a lock uses, if it has none of its own.
    pub fn start(connection: Arc<Connection>, parent: Option<&Self>, owned: Owned) -> Value {
        let session = owned.session().clone();
        let (claims, subject) = match &owned {
            Owned::Session(_) => {
                (Vec::new(), Failure::new("SessionLostError", "session_lost", format!("session {:016x}", session.id())))
            }
            Owned::Lock(guard, _) => {
                let name = String::from_utf8_lossy(&guard.claim().name);
                let subject = format!("the lock {name:?} with token {}", guard.token());
                (vec![guard.claim().clone()], Failure::new("LockLostError", "not_held", subject))
            }
        };
        let state = State { end: watch::Sender::new(None), work: watch::Sender::new(Work::Idle), subject };
        let (report, released) = watch::channel(None);
        let mut endings = vec![(connection.scope.join(), CLIENT_CLOSED)];
        endings.extend(parent.map(|parent| (parent.scope.join(), SESSION_ENDED)));
        if parent.is_some_and(|parent| parent.check().is_err()) {
            state.end(End::Lost(SESSION_ENDED));
        }
        let (id, session, scope) = (session.id(), Arc::new(Mutex::new(Some(session))), Arc::<Scope>::default());
        let keeper = Keeper { state: state.clone(), session: session.clone(), scope: scope.clone(), endings, report };
        tokio::spawn(keeper.keep(owned));
        Value::map([
            ("token", claims.first().map_or(0, |claim| claim.token).into()),
            ("claims", Value::List(claims.iter().map(describe).collect())),
            ("subject", state.subject.message.clone().into()),
            ("session", Value::session(id)),
            ("handle", Value::handle(Arc::new(Self { connection, session, scope, claims, state, released }))),
        ])
    }

    pub fn session(&self) -> Result<Session> {
        let session = self.session.lock().clone();
        session.ok_or_else(|| self.lose(SESSION_ENDED))
    }

    pub fn set_work(&self, work: Work) {
        self.state.work.send_replace(work);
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
            None if self.session.lock().as_ref().is_some_and(Session::is_valid) => Ok(()),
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
        self.set_work(Work::Idle);
    }

    /// Waits for the end, and returns the error of later calls.
    pub async fn failed(&self) -> Failure {
        self.state.failure(self.state.ended().await)
    }

    /// Runs a request, and fails as soon as the hold ends.
    pub async fn guard<T>(&self, request: impl Future<Output = ringfence_client::Result<T>>) -> Result<T> {
        self.check()?;
        let answer = tokio::select! {
            biased;
            answer = request => answer,
            failure = self.failed() => return Err(failure),
        };
        answer.map_err(|error| match error {
            Error::NotHeld { .. } | Error::SessionLost { .. } => self.lose(REVOKED),
            other => self.check().err().unwrap_or_else(|| other.into()),
        })
    }
}

fn describe(claim: &Claim) -> Value {
    Value::map([
        ("name", claim.name.clone().into()),
        ("token", claim.token.into()),
        ("exclusive", Value::Bool(claim.mode == LockMode::Exclusive)),
    ])
}

impl Drop for Hold {
    fn drop(&mut self) {
        if *self.state.work.borrow() == Work::Idle {
            return self.release(false);
        }
        self.state.end(End::Lost(CLIENT_CLOSED));
        self.set_work(Work::Unknown);
    }
}

/// The task that owns a lock or session until it ends.
struct Keeper {
    state: State,
    session: Arc<Mutex<Option<Session>>>,
    scope: Arc<Scope>,
    /// The scopes of its client and its session, each with the loss that its end means.
    endings: Vec<(Ending, &'static str)>,
    report: watch::Sender<Option<Result<()>>>,
}

impl Keeper {
    async fn keep(mut self, mut owned: Owned) {
        let scopes = self.endings.iter_mut().map(|(ending, cause)| {
            Box::pin(async move {
                let _ = ending.changed().await;
                *cause
            })
        });
        let end = self.state.end(tokio::select! {
            biased;
            end = self.state.ended() => end,
            (cause, ..) = select_all(scopes) => End::Lost(cause),
            loss = owned.lost() => End::Lost(match loss {
                Loss::Lapsed => LAPSED,
                Loss::Revoked => REVOKED,
                _ => SESSION_ENDED,
            }),
        });
        self.session.lock().take();
        let is_ours = matches!(end, End::Released { .. } | End::Lost(CLIENT_CLOSED | SESSION_ENDED));
        if !is_ours {
            self.report.send_replace(Some(Err(self.state.failure(end))));
        }
        if is_ours && owned.session().is_valid() {
            self.outlast_work(&owned).await;
        }
        let result = if let Owned::Lock(_, run) = &mut owned
            && let Some(run) = run.take_if(|_| matches!(end, End::Released { succeeded: true }))
        {
            // Once the mark is written, the run counts, even if the release fails.
            let finished = run.finish().await;
            let _ = owned.release().await;
            finished
        } else {
            owned.release().await
        };
        self.report.send_replace(Some(match (end, result) {
            (End::Lost(_), _) => Err(self.state.failure(end)),
            (_, Err(Error::NotHeld { .. } | Error::SessionLost { .. })) => Err(self.state.failure(End::Lost(REVOKED))),
            (_, result) => result.map_err(Into::into),
        }));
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
    let claim = hold.claims.first().ok_or_else(|| Failure::internal("a session can't proclaim"))?;
    hold.check()?;
    let election = hold.connection.client()?.election(&claim.name);
    let value = arguments.bytes("value")?;
    let insisting = async {
        loop {
            match election.proclaim(claim.session, claim.token, &value).await {
                Err(Error::Unavailable { .. } | Error::Unknown { .. }) => tokio::time::sleep(PROCLAIM_PAUSE).await,
                answer => return answer,
            }
        }
    };
    hold.guard(insisting).await.map(|()| Value::Null)
}
