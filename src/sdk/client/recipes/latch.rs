//! The leader latch: a candidate that campaigns again whenever it loses leadership.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::Stream;
use parking_lot::Mutex;
use ringfence_proto::{claims::priority_suffix, v1};
use tokio::time::{Instant, sleep};

use super::{
    observable::Observable,
    queue::QueueWait,
    revocation::{Bookmark, revoked},
    successor::successor,
};
use crate::{
    api::{Claim, claim_in, copy},
    call::{Backoff, Error, Result, Token, caught},
    session::{Client, Session, SessionOptions},
};

/// A campaign that has waited this long wasn't refused.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);

/// The settings of a candidate. From [`Client::latch`].
#[derive(Clone, Debug)]
#[must_use = "the candidate stands after `start`"]
pub struct LatchBuilder {
    client: Client,
    name: Bytes,
    value: Bytes,
    options: SessionOptions,
    priority: Option<u16>,
}

impl Client {
    /// Returns a builder for a candidate in the election `name`. Elections and locks have the same
    /// rules for names, and share one namespace.
    pub fn latch(&self, name: impl AsRef<[u8]>) -> LatchBuilder {
        let options = SessionOptions::new();
        LatchBuilder { client: self.clone(), name: copy(name), value: Bytes::new(), options, priority: None }
    }
}

impl LatchBuilder {
    /// The value that observers see while this candidate leads, such as its address. At most 64
    /// KiB.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Self {
        self.value = copy(value);
        self
    }

    /// The TTL of the candidate's sessions; see [`SessionOptions::ttl`]. 10 s by default.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options = self.options.ttl(ttl);
        self
    }

    /// Describes the candidate's sessions for operators.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.options = self.options.owner(owner);
        self
    }

    /// The candidate's priority; higher is better. A waiting candidate lets candidates with a
    /// higher priority go first. A leader keeps leading until it calls [`LeaderLatch::step_down`].
    /// Members before version 0.3.0 ignore priorities.
    pub fn priority(mut self, priority: u16) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Starts campaigning in the background. Must be called within a tokio runtime.
    pub fn start(self) -> LeaderLatch {
        let shared = Arc::new(Shared {
            client: self.client,
            name: self.name,
            suffix: self.priority.map(priority_suffix).unwrap_or_default().into(),
            options: self.options,
            value: Mutex::new(self.value),
            candidacy: Observable::new(Candidacy::Waiting),
            closing: Observable::new(false),
            obstacle: Mutex::default(),
            session: Mutex::default(),
        });
        tokio::spawn(run_candidate(shared.clone()));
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
    client: Client,
    name: Bytes,
    suffix: Bytes,
    options: SessionOptions,
    value: Mutex<Bytes>,
    candidacy: Observable<Candidacy>,
    closing: Observable<bool>,
    obstacle: Mutex<Option<Error>>,
    /// The session of the current campaign.
    session: Mutex<Option<Session>>,
}

#[derive(Clone, Debug)]
enum Candidacy {
    Waiting,
    Leading { session: Session, claim: Claim },
    Closed { error: Option<Error> },
}

impl PartialEq for Candidacy {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Candidacy::Waiting, Candidacy::Waiting) => true,
            (Candidacy::Leading { claim: a, .. }, Candidacy::Leading { claim: b, .. }) => a.token == b.token,
            (Candidacy::Closed { error: a }, Candidacy::Closed { error: b }) => a == b,
            _ => false,
        }
    }
}

impl Candidacy {
    /// The public state. A leader whose lease has run out counts as waiting.
    fn state(&self) -> LatchState {
        match self {
            Candidacy::Leading { session, claim } if session.is_valid() => LatchState::Leading { token: claim.token },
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
        let mut seen = 0;
        loop {
            let candidacy;
            (seen, candidacy) = self.shared.candidacy.later(seen).await;
            match candidacy.state() {
                LatchState::Waiting => {}
                LatchState::Leading { token } => return Ok(token),
                LatchState::Closed { error } => return Err(error.unwrap_or(Error::Closed)),
            }
        }
    }

    /// Whether the latch certainly leads now. The result becomes false before the lease can end in
    /// the cluster, if clock rates differ by less than the drift allowance. Sends no request.
    pub fn has_leadership(&self) -> bool {
        self.token().is_some()
    }

    /// The latch's fencing token, or `None` if it doesn't lead.
    pub fn token(&self) -> Option<Token> {
        match self.state() {
            LatchState::Leading { token } => Some(token),
            _ => None,
        }
    }

    /// The latch's claim, with its token and session, or `None` if it doesn't lead.
    pub fn claim(&self) -> Option<Claim> {
        match self.shared.candidacy.get() {
            Candidacy::Leading { session, claim } if session.is_valid() => Some(claim),
            _ => None,
        }
    }

    /// Returns the latch's current state.
    pub fn state(&self) -> LatchState {
        self.shared.candidacy.get().state()
    }

    /// The error that keeps the latch from campaigning, such as a stale token or an outage. `None`
    /// while the latch leads or waits its turn.
    pub fn obstacle(&self) -> Option<Error> {
        self.shared.obstacle.lock().clone()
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
    /// [`Error::NotHeld`] if the latch doesn't lead; otherwise as
    /// [`Election::proclaim`](crate::Election::proclaim).
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        let value = copy(value);
        let Candidacy::Leading { session, claim } = self.shared.candidacy.get() else {
            return Err(not_leading());
        };
        let election = self.shared.client.election(&self.shared.name);
        election.proclaim(session.id(), claim.token, &value).await?;
        *self.shared.value.lock() = value;
        Ok(())
    }

    /// Waits until the first waiting candidate has had a higher priority than this leader for the
    /// duration `after`, and returns that candidate's claim. The caller should then stop the
    /// leader's work, and call [`LeaderLatch::step_down`]. For details, see
    /// [`LockGuard::successor`](crate::LockGuard::successor). Cancel safe.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the latch doesn't lead, or stops leading. [`Error::Protocol`] from
    /// members before version 0.3.0.
    pub async fn successor(&self, after: Duration) -> Result<Claim> {
        let Candidacy::Leading { session, claim } = self.shared.candidacy.get() else { return Err(not_leading()) };
        successor(&session, &claim, after).await.map_err(|error| match error {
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
            Candidacy::Leading { session, .. } => session.close().await,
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
        let candidacy = self.shared.candidacy.get();
        self.shared.close();
        match candidacy {
            Candidacy::Leading { session, .. } => session.close().await,
            // A waiting candidate's session is closed in the background when `self` is dropped.
            Candidacy::Waiting | Candidacy::Closed { .. } => Ok(()),
        }
    }
}

fn not_leading() -> Error {
    Error::NotHeld { token: 0, message: "this candidate doesn't lead".to_owned() }
}

impl Drop for LeaderLatch {
    fn drop(&mut self) {
        self.shared.close();
        // The latch's task would close the session too, but a flush could overtake that task.
        let session = self.shared.session.lock().take();
        if let Some(session) = session {
            session.close_soon();
        }
    }
}

impl Shared {
    fn close(&self) {
        if !matches!(self.candidacy.get(), Candidacy::Closed { .. }) {
            self.candidacy.set(Candidacy::Closed { error: None });
        }
        self.closing.set(true);
    }

    /// Sets the candidacy's state, unless the latch is closing.
    fn advance(&self, candidacy: Candidacy) {
        if !self.closing.get() {
            self.candidacy.set(candidacy);
        }
    }
}

/// The task behind a latch: campaigns until the latch is closed.
async fn run_candidate(shared: Arc<Shared>) {
    let closing = async {
        while !shared.closing.get() {
            shared.closing.later(1).await;
        }
    };
    tokio::select! {
        biased;
        () = closing => {}
        error = campaign_forever(&shared) => {
            shared.candidacy.set(Candidacy::Closed { error: Some(error) });
        }
    }
}

/// Campaigns repeatedly, and returns the first error that a retry can't fix.
async fn campaign_forever(shared: &Shared) -> Error {
    let mut backoff = Backoff::new(&shared.client.dispatcher().retry);
    let (began, mut has_led) = (Instant::now(), false);
    loop {
        let ended = caught(campaign_once(shared)).await.and_then(|ended| ended);
        shared.session.lock().take();
        // End the old leadership before the next session is opened.
        shared.advance(Candidacy::Waiting);
        match ended {
            Ok(()) => {
                has_led = true;
                backoff.reset();
            }
            Err(error) if error.ends_campaign(if has_led { Duration::MAX } else { began.elapsed() }) => return error,
            Err(error) => {
                let earlier = shared.obstacle.lock().replace(error.clone());
                if earlier.is_none_or(|earlier| earlier.kind() != error.kind()) {
                    let election = String::from_utf8_lossy(&shared.name);
                    let _ = caught(async { tracing::warn!(%election, %error, "the candidate tries again") }).await;
                }
                sleep(backoff.pause()).await;
            }
        }
    }
}

/// Runs one campaign: opens a session, waits to be elected, and leads until leadership is lost.
/// Dropping the future closes the session in the background.
async fn campaign_once(shared: &Shared) -> Result<()> {
    let client = &shared.client;
    let session = client.open_session(shared.options.clone()).await?;
    *shared.session.lock() = Some(session.clone());
    if shared.closing.get() {
        // Another thread has just dropped the latch, and may have missed this session.
        shared.session.lock().take();
        return std::future::pending().await;
    }
    let (name, suffix) = (shared.name.clone(), shared.suffix.clone());
    let wait =
        QueueWait { names: vec![name.clone()], name, suffix, client, session: &session, bound: None, queued: false };
    let request = |wait_ms, attempt| v1::ElectionCampaignRequest {
        name: shared.name.clone(),
        session_id: session.id(),
        suffix: shared.suffix.clone(),
        value: shared.value.lock().clone(),
        wait_ms,
        attempt,
    };
    let queued = async {
        sleep(REFUSAL_TIME_MAX).await;
        shared.obstacle.lock().take();
        std::future::pending().await
    };
    let granted = tokio::select! {
        biased;
        granted = wait.granted(request) => granted?,
        never = queued => never,
    };
    shared.obstacle.lock().take();
    let claim = claim_in(granted.claim, "campaign")?;
    let leading = Candidacy::Leading { session: session.clone(), claim: claim.clone() };
    shared.advance(leading);
    let bookmark = Bookmark::new();
    tokio::select! {
        biased;
        _ = session.lost() => {}
        () = revoked(&session, &claim, &bookmark) => {}
    }
    Ok(())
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
