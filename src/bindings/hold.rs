//! A *hold*: the package's handle to a lock or session that it holds. A [`Keeper`] task owns the
//! lock or session itself.

use std::{
    future::pending,
    pin::pin,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ringfence_client::{Claim, Error, HeldLock, JobEnd, LockMode, Loss, Pace, Session, SessionId, TermEnd};
use tokio::{sync::watch, time::timeout};

use crate::{
    arguments::Arguments,
    connection::Connection,
    failure::{Failure, Result},
    keeper::{CLIENT_CLOSED, End, Handles, Keeper, Owned, REVOKED, SESSION_ENDED, State, Work, cause},
    scope::Scope,
    value::{Handle, Value},
};

/// The package's handle to a held lock or session. Dropping the handle releases the lock or
/// session, unless work may still be running.
pub struct Hold {
    pub connection: Arc<Connection>,
    /// `None` once the hold has ended, because a `Session` would keep its client's sockets open.
    handles: Arc<Mutex<Option<Handles>>>,
    /// Used only if this hold is a session. Ending the scope ends the locks that were taken under
    /// the session.
    scope: Arc<Scope>,
    /// The lock's claims. Empty if this is a session.
    pub claims: Vec<Claim>,
    /// The instance id of the cluster that made the grant.
    pub instance: Option<u64>,
    state: State,
    released: watch::Receiver<Option<Result<()>>>,
    /// Serializes calls of `proclaim`.
    proclaiming: tokio::sync::Mutex<()>,
    /// Used only if this hold is a term. It passes from each term of a candidate to the next.
    pace: Pace,
    session_id: SessionId,
    ttl: Duration,
    granted: Instant,
    given_up: OnceLock<Instant>,
}

impl Hold {
    /// Spawns the keeper task, and returns the hold's description for the package. `parent` is the
    /// session that the caller supplied for a lock, if any.
    pub fn start(connection: Arc<Connection>, parent: Option<&Self>, owned: Owned) -> Value {
        Self::start_paced(connection, parent, owned, Pace::default()).grant()
    }

    /// Like [`Hold::start`], for a candidate's term.
    pub fn start_paced(connection: Arc<Connection>, parent: Option<&Self>, owned: Owned, pace: Pace) -> Arc<Self> {
        let session = owned.session().clone();
        let (claims, subject) = match &owned {
            Owned::Session(_) => {
                (Vec::new(), Failure::new("SessionLostError", "session_lost", format!("session {:016x}", session.id())))
            }
            Owned::Lock(guard, _) => {
                let names: Vec<_> = guard.claims().iter().map(|claim| String::from_utf8_lossy(&claim.name)).collect();
                let subject = match names.as_slice() {
                    [name] => format!("the lock {name:?} with token {}", guard.token()),
                    _ => format!("one of the locks {names:?}"),
                };
                (guard.claims().to_vec(), Failure::new("LockLostError", "not_held", subject))
            }
        };
        let (end, work) = (watch::Sender::new(None), watch::Sender::new(Work::Idle));
        let (is_handing_over, is_given_up) = (watch::Sender::new(false), watch::Sender::new(false));
        let (ended_at, is_seen) = Default::default();
        let state = State { end, ended_at, work, is_handing_over, is_given_up, is_seen, subject };
        let (report, released) = watch::channel(None);
        let mut endings = vec![(connection.scope.join(), CLIENT_CLOSED)];
        endings.extend(parent.map(|parent| (parent.scope.join(), SESSION_ENDED)));
        if parent.is_some_and(|parent| parent.check().is_err()) {
            state.end(End::Lost(SESSION_ENDED));
        }
        let session_id = session.id();
        let ttl = session.ttl();
        let instance = session.client().cluster_instance();
        let lock = if let Owned::Lock(guard, _) = &owned { Some(guard.handle()) } else { None };
        let handles = Arc::new(Mutex::new(Some((session, lock))));
        let scope = Arc::<Scope>::default();
        let keeper = Keeper { state: state.clone(), handles: handles.clone(), scope: scope.clone(), endings, report };
        tokio::spawn(keeper.keep(owned));
        Arc::new(Self {
            connection,
            handles,
            scope,
            claims,
            instance,
            state,
            released,
            proclaiming: Default::default(),
            pace,
            session_id,
            ttl,
            granted: Instant::now(),
            given_up: OnceLock::new(),
        })
    }

    /// Describes the hold for the package.
    pub fn grant(self: Arc<Self>) -> Value {
        Value::map([
            ("token", self.claims.first().map_or(0, |claim| claim.token).into()),
            ("claims", Value::List(self.claims.iter().map(describe).collect())),
            ("subject", self.subject().into()),
            ("session", Value::session(self.session_id)),
            ("handle", Value::handle(self)),
        ])
    }

    /// Names the lock or session in messages.
    pub fn subject(&self) -> &str {
        &self.state.subject.message
    }

    /// The state of the campaign whose term this is. Unlike [`Hold::check`], this doesn't show that
    /// the program has seen the grant.
    pub fn campaign_state(&self) -> &'static str {
        let is_valid = self.handles.lock().as_ref().is_some_and(|(session, _)| session.is_valid());
        match self.state.ended_at.get() {
            _ if self.is_given_up() => "waiting",
            None if is_valid && self.state.may_go_on().is_ok() => "leading",
            Some(ended_at) if ended_at.elapsed() >= self.ttl => "hung",
            _ => "stopping",
        }
    }

    pub fn handles(&self) -> Result<Handles> {
        let handles = self.handles.lock().clone();
        handles.ok_or_else(|| self.lose(SESSION_ENDED))
    }

    pub fn session(&self) -> Result<Session> {
        Ok(self.handles()?.0)
    }

    /// `None` for a session, and once the hold has ended.
    pub fn lock(&self) -> Option<HeldLock> {
        self.handles.lock().as_ref()?.1.clone()
    }

    /// Records the state of the protected work. Does nothing once the package has released the
    /// hold, because the package would then never report the work's end.
    pub fn set_work(&self, work: Work) {
        if !self.is_given_up() {
            self.state.work.send_replace(work);
        }
    }

    /// Resolves a handle that refers to either a client or a hold. Returns the client's connection,
    /// and the hold if there is one. Fails if the hold has ended.
    pub fn or_connection(handle: &Handle) -> Result<(Arc<Connection>, Option<Arc<Self>>)> {
        match handle.to::<Self>()? {
            Some(hold) => hold.check().map(|()| (hold.connection.clone(), Some(hold))),
            None => Ok((handle.require()?, None)),
        }
    }

    /// Fails unless the lock or session is still held. Also compares the lease with the clock: if
    /// the process was paused, the keeper task may not have noticed the expiry yet.
    pub fn check(&self) -> Result<()> {
        self.state.is_seen.store(true, Ordering::SeqCst);
        let end = *self.state.end.borrow();
        match end {
            Some(end) => Err(self.state.failure(end)),
            None if self.lock().is_some_and(|lock| lock.loss() == Some(Loss::Idle)) => {
                Err(self.lose(cause(Loss::Idle)))
            }
            None if self.handles.lock().as_ref().is_some_and(|(session, _)| session.is_valid()) => Ok(()),
            None => Err(self.lose("its session is over")),
        }
    }

    /// Like [`Hold::check`], but also fails during a hand-over.
    pub fn may_go_on(&self) -> Result<()> {
        self.check().and_then(|()| self.state.may_go_on())
    }

    pub fn is_lost(&self) -> bool {
        self.check().is_err() && matches!(*self.state.end.borrow(), Some(End::Lost(_)))
    }

    /// True once the package has released or dropped the hold.
    pub fn is_given_up(&self) -> bool {
        *self.state.is_given_up.borrow()
    }

    /// True once the release has shown that the lock was held until then.
    pub fn is_released_in_order(&self) -> bool {
        self.released.borrow().as_ref().is_some_and(|result| !result.as_ref().is_err_and(Failure::is_loss))
    }

    /// Waits until the release is complete. Fails as soon as the lock is known to have been lost.
    pub async fn released_in_order(&self) -> Result<()> {
        self.ended().await?;
        let released = report(self.released.clone()).await;
        released.err().filter(Failure::is_loss).map_or(Ok(()), Err)
    }

    async fn ended(&self) -> Result<()> {
        match self.state.ended().await {
            End::Released { .. } => Ok(()),
            lost => Err(self.state.failure(lost)),
        }
    }

    /// Records that the lock or session is lost, when a call notices this before the keeper task
    /// does. Returns the error for the loss.
    pub fn lose(&self, cause: &'static str) -> Failure {
        self.state.failure(self.state.end(End::Lost(cause)))
    }

    /// Returns the pause that follows this term, and the pace for the next one.
    pub fn pause_after(&self, election: &str, has_failed: bool) -> (Duration, Pace) {
        let was_released = matches!(*self.state.end.borrow(), Some(End::Released { .. }));
        let end = match (has_failed, was_released && self.state.may_go_on().is_ok()) {
            (true, _) => TermEnd::Failed,
            (false, true) => TermEnd::Returned,
            (false, false) => TermEnd::Stopped,
        };
        let lasted = *self.given_up.get_or_init(Instant::now) - self.granted;
        let mut pace = self.pace;
        (pace.pause(election, end, lasted), pace)
    }

    /// Makes the lock's history show that the work has failed.
    pub fn report_failure(&self) {
        if let Some(lock) = self.lock() {
            lock.report(JobEnd::Failed);
        }
    }

    /// See [`crate::end`].
    pub fn release(&self, succeeded: Option<bool>) {
        self.given_up.get_or_init(Instant::now);
        if self.check().is_ok() {
            if succeeded == Some(false) {
                self.report_failure();
            }
            self.state.end(End::Released { succeeded: succeeded == Some(true) });
        }
        self.set_work(Work::Idle);
        self.state.is_given_up.send_replace(true);
    }

    /// Waits until the hold ends, and returns the error that later calls get.
    pub async fn failed(&self) -> Failure {
        self.state.failure(self.state.ended().await)
    }

    /// Runs a request, and fails as soon as the hold ends. Its time doesn't count as idle.
    pub async fn guard<T>(&self, request: impl Future<Output = ringfence_client::Result<T>>) -> Result<T> {
        self.check()?;
        let request = pin!(request);
        let request = async {
            match self.lock() {
                Some(lock) => lock.not_idle(request).await,
                None => request.await,
            }
        };
        let answer = tokio::select! {
            biased;
            answer = request => answer,
            failure = self.failed() => return Err(failure),
        };
        answer.map_err(|error| match error {
            Error::NotHeld { .. } | Error::SessionLost { .. } => {
                let loss = self.lock().and_then(|lock| lock.loss());
                self.lose(loss.map_or(REVOKED, cause))
            }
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
            return self.release(None);
        }
        self.state.end(End::Lost(CLIENT_CLOSED));
        self.set_work(Work::Unknown);
        self.state.is_given_up.send_replace(true);
    }
}

/// Waits until the hold ends. Succeeds if the hold was released, and fails if it was lost. The hold
/// isn't dropped while this call waits.
pub async fn ended(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    hold.ended().await.map(|()| Value::Null)
}

/// Like [`ended`], but also fails when a hand-over begins.
pub async fn stopping(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    hold.state.until_hand_over(hold.ended()).await.map(|()| Value::Null)
}

/// Waits until the hold's release is complete. Fails if the hold was lost or handed over.
pub async fn released(mut arguments: Arguments) -> Result<Value> {
    let released = arguments.target()?.require::<Hold>()?.released.clone();
    report(released).await.map(|()| Value::Null)
}

/// Waits for the keeper task's report of the release.
async fn report(mut released: watch::Receiver<Option<Result<()>>>) -> Result<()> {
    let result = released.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.ok_or_else(|| Failure::internal("the task of a lock has stopped"))?
}

/// Sleeps for `duration`, or forever if that argument is absent. Fails when the work must stop.
pub async fn sleep(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    let held = hold.state.until_hand_over(hold.guard(pending()));
    let slept = match arguments.optional("duration", Arguments::duration)? {
        Some(duration) => timeout(duration, held).await.unwrap_or_else(|_| hold.may_go_on()),
        None => held.await,
    };
    slept.map(|()| Value::Null)
}

/// Changes the leader's value. Calls take effect in order, even if they are cancelled.
pub async fn proclaim(mut arguments: Arguments) -> Result<Value> {
    let (hold, value) = (arguments.target()?.require::<Hold>()?, arguments.bytes("value")?);
    let claim = hold.claims.first().cloned().ok_or_else(|| Failure::internal("a session can't proclaim"))?;
    hold.check()?;
    let proclaimed = tokio::spawn(async move {
        let _turn = hold.proclaiming.lock().await;
        hold.guard(hold.session()?.proclaim(&claim.name, claim.token, value)).await
    });
    proclaimed.await.unwrap_or_else(|error| Err(Failure::internal(&error.to_string()))).map(|()| Value::Null)
}
