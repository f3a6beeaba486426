//! The leader latch: a candidate that campaigns again whenever it loses leadership.

use std::{sync::Arc, time::Duration};

use futures::Stream;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::{joining::Joining, pace::FAILURE_PAUSE_MIN, term::Term};
use crate::{
    api::{Claim, copy},
    call::{Error, Result, Token, caught},
    recipes::{
        held::{LockGuard, successor},
        lock::Lock,
        observable::Observable,
    },
    session::{Client, Session},
};

/// The settings of a candidate. From [`Client::latch`].
#[derive(Clone, Debug)]
#[must_use = "the candidate stands after `start`"]
pub struct LatchBuilder(Lock);

impl Client {
    /// Returns a builder for a candidate in the election `name`. Elections and locks have the same
    /// rules for names, and share one namespace.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let latch = client.latch("primary").start();
    /// if let Some(term) = latch.term() { // Ask in each request: every term has a new token.
    ///     term.kv().put("last-request", "4711").await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn latch(&self, name: impl AsRef<[u8]>) -> LatchBuilder {
        LatchBuilder(self.lock(name))
    }
}

impl LatchBuilder {
    /// The value that observers see while this candidate leads, such as its address. At most 64
    /// KiB.
    pub fn value(self, value: impl AsRef<[u8]>) -> Self {
        Self(self.0.value(value))
    }

    /// The TTL of the candidate's sessions; see [`Lock::ttl`]. 10 s by default.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Describes the candidate's sessions for operators.
    pub fn owner(self, owner: impl Into<String>) -> Self {
        Self(self.0.owner(owner))
    }

    /// The candidate's priority; higher is better. A waiting candidate lets candidates with a
    /// higher priority go first. A leader keeps leading until it calls [`LeaderLatch::step_down`].
    pub fn priority(self, priority: u16) -> Self {
        Self(self.0.priority(priority))
    }

    /// Starts campaigning in the background. Must be called within a tokio runtime.
    pub fn start(self) -> LeaderLatch {
        let shared = Arc::new(Shared {
            lock: Mutex::new(self.0),
            candidacy: Observable::new(Candidacy::Waiting),
            joining: Joining::default(),
            session: Mutex::default(),
        });
        tokio::spawn(Task(shared.clone()).run());
        LeaderLatch { shared }
    }
}

/// A latch's state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LatchState {
    /// The latch is a candidate, or is becoming one.
    Waiting,
    /// The latch is the leader.
    Leading {
        /// The fencing token of this leadership term.
        token: Token,
    },
    /// The latch was closed, or has failed permanently.
    Closed {
        /// The error that ended the latch, if any.
        error: Option<Error>,
    },
}

/// A candidate that campaigns until it is closed or dropped. If the latch loses its leadership or
/// its claim, it campaigns again with a new session. Only [a mistake](Error::ends_campaign) ends
/// it. It logs other errors, and [`LeaderLatch::obstacle`] returns them.
///
/// A latch goes on leading if your work dies. A [`Candidate`](crate::Candidate) resigns then.
///
/// Leadership ends with the session's lease; see [`Session::remaining`]. The lease ends in the
/// client before it ends in the cluster. So two latches never lead at once, as long as clock rates
/// differ by less than the drift allowance. A resource that checks the token is safe even if the
/// clocks drift further.
#[derive(Debug)]
pub struct LeaderLatch {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The settings for the next term.
    lock: Mutex<Lock>,
    candidacy: Observable<Candidacy>,
    joining: Joining,
    /// The session of the current campaign. Locked while `candidacy` changes.
    session: Mutex<Option<Session>>,
}

#[derive(Clone, Debug)]
enum Candidacy {
    Waiting,
    /// A call that closes the session keeps the guard meanwhile. Otherwise the guard would close
    /// the session in the background, and the call couldn't wait for the answer.
    Leading {
        guard: Arc<LockGuard>,
        term: Term,
    },
    Closed {
        error: Option<Error>,
    },
}

impl PartialEq for Candidacy {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Candidacy::Waiting, Candidacy::Waiting) => true,
            (Candidacy::Leading { term: a, .. }, Candidacy::Leading { term: b, .. }) => a.token() == b.token(),
            (Candidacy::Closed { error: a }, Candidacy::Closed { error: b }) => a == b,
            _ => false,
        }
    }
}

impl Candidacy {
    fn term(self) -> Option<Term> {
        match self {
            Candidacy::Leading { term, .. } if term.is_valid() => Some(term),
            _ => None,
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self, Candidacy::Closed { .. })
    }

    /// The public state. A leader whose lease has run out counts as waiting.
    fn state(&self) -> LatchState {
        match self {
            Candidacy::Leading { term, .. } if term.is_valid() => LatchState::Leading { token: term.token() },
            Candidacy::Waiting | Candidacy::Leading { .. } => LatchState::Waiting,
            Candidacy::Closed { error } => LatchState::Closed { error: error.clone() },
        }
    }
}

impl LeaderLatch {
    /// Waits until the latch leads, and returns its fencing token. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Closed`] if the latch was closed, or else the error that ended it.
    pub async fn wait_for_leadership(&self) -> Result<Token> {
        Ok(self.wait_for_term().await?.token())
    }

    /// Waits until the latch leads, and returns its term. Cancel safe.
    ///
    /// # Errors
    /// As [`LeaderLatch::wait_for_leadership`].
    pub async fn wait_for_term(&self) -> Result<Term> {
        let outcome = |candidacy| match candidacy {
            Candidacy::Closed { error } => Some(Err(error.unwrap_or(Error::Closed))),
            other => other.term().map(Ok),
        };
        self.shared.candidacy.until(outcome).await
    }

    /// The present term, or `None` if the latch doesn't lead.
    pub fn term(&self) -> Option<Term> {
        self.shared.candidacy.get().term()
    }

    /// Whether the latch certainly leads now. The result becomes false before the lease can end in
    /// the cluster, if clock rates differ by less than the drift allowance. Sends no request.
    pub fn has_leadership(&self) -> bool {
        self.token().is_some()
    }

    /// The latch's fencing token, or `None` if it doesn't lead.
    pub fn token(&self) -> Option<Token> {
        self.term().map(|term| term.token())
    }

    /// The latch's claim, with its token and session, or `None` if it doesn't lead.
    pub fn claim(&self) -> Option<Claim> {
        self.term().map(|term| term.claim().clone())
    }

    /// Returns the latch's current state.
    pub fn state(&self) -> LatchState {
        self.shared.candidacy.get().state()
    }

    /// The error that keeps the latch from campaigning, such as a stale token or an outage. `None`
    /// while the latch leads or waits its turn.
    pub fn obstacle(&self) -> Option<Error> {
        self.shared.joining.obstacle()
    }

    /// Streams the current state and each change. A slow reader sees only the newest state. If two
    /// `Leading` states have different tokens, the latch lost and regained leadership in between.
    pub fn changes(&self) -> LatchChanges {
        LatchChanges { shared: self.shared.clone(), seen: 0, last: None }
    }

    /// Changes the value that observers see. The latch also publishes this value whenever it
    /// becomes the leader again.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the latch doesn't lead; otherwise as [`Term::proclaim`].
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        let value = copy(value);
        self.shared.last_term()?.proclaim(&value).await?;
        let mut lock = self.shared.lock.lock();
        *lock = lock.clone().value(value);
        Ok(())
    }

    /// Waits until the first waiting candidate has had a higher priority than this leader for the
    /// duration `after`, and returns that candidate's claim. The caller should then stop the
    /// leader's work, and call [`LeaderLatch::step_down`]. For details, see
    /// [`LockGuard::successor`](crate::LockGuard::successor). Cancel safe.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the latch doesn't lead, or stops leading.
    pub async fn successor(&self, after: Duration) -> Result<Claim> {
        let term = self.shared.last_term()?;
        successor(term.session(), term.claim(), after).await.map_err(|error| match error {
            Error::SessionLost { .. } => not_leading(),
            error => error,
        })
    }

    /// Resigns, and campaigns again at the back of the queue. Leadership ends as soon as this is
    /// called, even if the call fails. Does nothing if the latch doesn't lead.
    ///
    /// # Errors
    /// As [`Session::close`].
    pub async fn step_down(&self) -> Result<()> {
        match self.shared.candidacy.get() {
            // The latch's background task sees the session end, and opens a new one.
            Candidacy::Leading { guard, term } => {
                term.log_resignation();
                guard.session().close().await
            }
            Candidacy::Waiting | Candidacy::Closed { .. } => Ok(()),
        }
    }

    /// Resigns and closes the latch's session. Leadership ends as soon as this is called, even if
    /// the call fails. If the cluster is unreachable, the client retries in the background. A
    /// waiting candidate always leaves in the background, so call [`Client::flush`] before an exit.
    ///
    /// # Errors
    /// As [`Session::close`].
    pub async fn close(self) -> Result<()> {
        match self.shared.candidacy.get() {
            Candidacy::Leading { .. } => self.shutdown().await,
            // A waiting candidate's session is closed in the background when `self` is dropped.
            Candidacy::Waiting | Candidacy::Closed { .. } => Ok(()),
        }
    }

    /// Like [`LeaderLatch::close`], for a latch that tasks share. It also waits until a waiting
    /// candidate has left the queue.
    ///
    /// # Errors
    /// As [`Session::close`].
    pub async fn shutdown(&self) -> Result<()> {
        let _keeps_guard = self.shared.candidacy.get();
        match self.shared.close(None) {
            Some(session) => session.close().await,
            None => Ok(()),
        }
    }
}

fn not_leading() -> Error {
    Error::NotHeld { token: 0, message: "this candidate doesn't lead".to_owned() }
}

impl Drop for LeaderLatch {
    fn drop(&mut self) {
        // The latch's task would close the session too, but a flush could overtake that task.
        if let Some(session) = self.shared.close(None) {
            session.close_soon(None);
        }
    }
}

impl Shared {
    /// The term of a latch that leads, or whose task hasn't seen the loss yet.
    fn last_term(&self) -> Result<Term> {
        match self.candidacy.get() {
            Candidacy::Leading { term, .. } => Ok(term),
            Candidacy::Waiting | Candidacy::Closed { .. } => Err(not_leading()),
        }
    }

    /// Ends the campaign, and returns the session that remains to be closed.
    fn close(&self, error: Option<Error>) -> Option<Session> {
        if let Ok(term) = self.last_term() {
            term.log_resignation();
        }
        self.advance(Candidacy::Closed { error }, None)
    }

    /// Sets the state and its session, and returns the session before. A closed latch stays closed.
    fn advance(&self, candidacy: Candidacy, session: Option<Session>) -> Option<Session> {
        let mut current = self.session.lock();
        if self.candidacy.get().is_closed() {
            session?.close_soon(None);
            return None;
        }
        self.candidacy.set(candidacy);
        std::mem::replace(&mut current, session)
    }
}

/// The task behind a latch. If its runtime shuts down, it closes the latch.
struct Task(Arc<Shared>);

impl Task {
    async fn run(self) {
        tokio::select! {
            biased;
            () = self.0.candidacy.until(|candidacy| candidacy.is_closed().then_some(())) => {}
            error = self.campaign() => drop(self.0.close(Some(error))),
        }
    }

    /// Campaigns repeatedly, and returns the first error that a retry can't fix.
    async fn campaign(&self) -> Error {
        let Self(shared) = self;
        let waits = |session| drop(shared.advance(Candidacy::Waiting, session));
        let mut has_led = false;
        loop {
            let lock = shared.lock.lock().clone();
            let guard = match shared.joining.elected(&lock, has_led, waits).await {
                Ok(guard) => Arc::new(guard),
                Err(error) => return error,
            };
            let term = Term::new(guard.handle());
            shared.advance(Candidacy::Leading { guard, term: term.clone() }, Some(term.session().clone()));
            has_led = true;
            let has_panicked = caught(term.watch()).await.is_err();
            waits(None);
            if has_panicked {
                sleep(FAILURE_PAUSE_MIN).await;
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.close(Some(Error::runtime_gone("started this latch")));
    }
}

/// A stream of a latch's states. From [`LeaderLatch::changes`]. The stream can outlive the latch.
/// If the latch is dropped, the stream reports the `Closed` state.
#[derive(Debug)]
pub struct LatchChanges {
    shared: Arc<Shared>,
    seen: u64,
    last: Option<LatchState>,
}

impl LatchChanges {
    /// Returns the current state first, and then each state that differs from the last one
    /// returned. Returns `None` after [`LatchState::Closed`]. Cancel safe.
    pub async fn next(&mut self) -> Option<LatchState> {
        if matches!(self.last, Some(LatchState::Closed { .. })) {
            return None;
        }
        loop {
            let (seen, candidacy) = self.shared.candidacy.later(self.seen).await;
            self.seen = seen;
            let state = candidacy.state();
            if self.last.as_ref() != Some(&state) {
                self.last = Some(state.clone());
                return Some(state);
            }
        }
    }

    /// Converts this into a [`futures::Stream`] of the same states.
    pub fn into_stream(self) -> impl Stream<Item = LatchState> {
        futures::stream::unfold(self, |mut changes| async move {
            let state = changes.next().await?;
            Some((state, changes))
        })
    }
}
