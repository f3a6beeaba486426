//! A worker's tools: its client, its random generator, and helpers that record its calls.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use rand::{RngExt, rngs::SmallRng};
use ringfence_client::{Client, Error, Session, SessionOptions};
use ringfence_probes::unsure;

use super::{Weights, draw, ended, register::Registers, stop::Stop, weights::TTL_MS_MIN};
use crate::{
    history::{Action, Answer, ClientId, Ended, OpenCall, Recorder},
    testbed::{self, Testbed},
};

/// State shared by all workers of a world.
pub(super) struct Common {
    pub(super) testbed: Testbed,
    pub(super) weights: Weights,
    pub(super) stop: Stop,
    pub(super) registers: Registers,
    /// A counter that makes each written value unique.
    values: AtomicU64,
    /// The final revision. The watchers that run until the world ends must read up to this
    /// revision. It is 0 until all activity has stopped.
    pub(super) last_revision: AtomicU64,
    /// The number of running workers.
    pub(super) working: AtomicU64,
    /// The number of running workers that outlast the others: some watchers, some callers that wait
    /// for sets of locks, and some candidates.
    pub(super) enduring: AtomicU64,
    /// Cancels workers that should have stopped long ago.
    pub(super) cut: Stop,
    /// Signals that the watchers that run until the world ends must stop now.
    pub(super) over: Stop,
    /// Signals that access rules are enforced.
    #[cfg(madsim)]
    pub(super) enforced: Stop,
    /// Signals that the calm period is over.
    #[cfg(madsim)]
    pub(super) calm_over: Stop,
    /// The newest session that a named user opened; 0 before the first.
    #[cfg(madsim)]
    pub(super) users_session: AtomicU64,
}

impl Common {
    pub(super) fn new(testbed: &Testbed, weights: &Weights, stop: Stop) -> Self {
        Self {
            testbed: testbed.clone(),
            weights: weights.clone(),
            stop,
            registers: Registers::default(),
            values: AtomicU64::new(0),
            last_revision: AtomicU64::new(0),
            working: AtomicU64::new(0),
            enduring: AtomicU64::new(0),
            cut: Stop::new(),
            over: Stop::new(),
            #[cfg(madsim)]
            enforced: Stop::new(),
            #[cfg(madsim)]
            calm_over: Stop::new(),
            #[cfg(madsim)]
            users_session: AtomicU64::new(0),
        }
    }
}

/// State shared by all workers of one client.
pub(super) struct ClientState {
    pub(super) me: ClientId,
    pub(super) client: Client,
    /// For each server id, a client that was given only that server's address.
    pinned: Mutex<BTreeMap<u64, Client>>,
    /// The newest revision that this client has seen.
    seen: AtomicU64,
}

impl ClientState {
    /// Creates the state. Must run on the client's machine.
    pub(super) fn new(testbed: &Testbed, me: ClientId) -> Result<Self, String> {
        let client = testbed.client(&testbed.servers(), DEADLINE_MAX)?;
        Ok(Self { me, client, pinned: Mutex::default(), seen: AtomicU64::new(0) })
    }
}

/// The longest deadline of a call.
const DEADLINE_MAX: Duration = Duration::from_secs(8);
const SMALL_REST_MS_MAX: f64 = 2_000.0;

pub(super) struct Worker {
    pub(super) common: Arc<Common>,
    pub(super) shared: Arc<ClientState>,
    pub(super) rng: SmallRng,
}

impl Worker {
    pub(super) fn recorder(&self) -> &Recorder {
        self.common.testbed.recorder()
    }

    pub(super) fn me(&self) -> ClientId {
        self.shared.me
    }

    pub(super) fn stop(&self) -> Stop {
        self.common.stop.clone()
    }

    pub(super) fn stopped(&self) -> bool {
        self.common.stop.stopped()
    }

    /// Returns the client with a random deadline: usually ample, sometimes very short.
    pub(super) fn client(&mut self) -> Client {
        let deadline = self.deadline();
        self.shared.client.with_deadline(deadline)
    }

    pub(super) fn deadline(&mut self) -> Duration {
        match self.rng.random_bool(0.1) {
            true => draw::time(&mut self.rng, 10.0, 1_000.0),
            false if self.common.weights.is_small => draw::time(&mut self.rng, 700.0, 4_000.0),
            false => draw::time(&mut self.rng, 2_000.0, 8_000.0),
        }
    }

    /// Sometimes gives this worker its own client, which gives up after a few attempts. Otherwise
    /// only a long outage would show what a client reports when it gives up.
    #[cfg(madsim)]
    pub(super) fn draw_retry_policy(&mut self) {
        if self.chance(0.6) {
            return;
        }
        let policy = ringfence_client::RetryPolicy { attempts_max: self.rng.random_range(2..=3), ..Default::default() };
        let builder = self.common.testbed.builder(&self.common.testbed.servers(), DEADLINE_MAX);
        let client = builder.retry(policy).without_lease_thread().build().expect("valid endpoints");
        self.shared =
            Arc::new(ClientState { me: self.me(), client, pinned: Mutex::default(), seen: AtomicU64::new(0) });
    }

    /// Returns a client that knows only this server, until the client discovers the other servers.
    pub(super) fn at(&mut self, server: u64) -> Client {
        let deadline = self.deadline();
        let mut pinned = self.shared.pinned.lock().unwrap_or_else(PoisonError::into_inner);
        let client = match pinned.get(&server) {
            Some(client) => client.clone(),
            None => match self.common.testbed.client(&[server], DEADLINE_MAX) {
                Ok(client) => pinned.entry(server).or_insert(client).clone(),
                Err(_) => self.shared.client.clone(),
            },
        };
        client.with_deadline(deadline)
    }

    /// Returns a client that begins at a random server.
    pub(super) fn any_client(&mut self) -> Client {
        if let Some(server) = self.any_server() { self.at(server) } else { self.client() }
    }

    /// Picks a random server. Some seeds favour one, so that calls meet in its batches.
    pub(super) fn any_server(&mut self) -> Option<u64> {
        let servers = self.common.testbed.servers();
        let is_favoured = self.common.weights.has_favourite && self.chance(0.7);
        servers.get(if is_favoured { 0 } else { self.below(servers.len()) }).copied()
    }

    /// Returns a value that is unique in the world.
    pub(super) fn value(&self) -> String {
        format!("v{}", self.common.values.fetch_add(1, Ordering::Relaxed) + 1)
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability.clamp(0.0, 1.0))
    }

    /// Draws an option's value with this probability, and otherwise leaves the option out.
    pub(super) fn maybe<T>(&mut self, probability: f64, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.chance(probability).then(|| draw(self))
    }

    /// Draws the protocol of the next call: etcd's, or ours.
    #[cfg(madsim)]
    pub(super) fn draws_etcd(&mut self) -> bool {
        self.chance(self.common.weights.by_etcd)
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        if end == 0 { 0 } else { self.rng.random_range(0..end) }
    }

    pub(super) fn time(&mut self, low_ms: f64, high_ms: f64) -> Duration {
        draw::time(&mut self.rng, low_ms, high_ms)
    }

    pub(super) fn saw(&self, revision: u64) {
        self.shared.seen.fetch_max(revision, Ordering::Relaxed);
    }

    pub(super) fn seen(&self) -> u64 {
        self.shared.seen.load(Ordering::Relaxed)
    }

    /// Sleeps for a random time between these bounds, or until the workers must stop. A small seed
    /// has no time for long rests.
    pub(super) async fn rest(&mut self, low_ms: f64, high_ms: f64) {
        let haste = if self.common.weights.is_small { (high_ms / SMALL_REST_MS_MAX).max(1.0) } else { 1.0 };
        let pause = self.time(low_ms / haste, high_ms / haste);
        self.stop().sleep(pause).await;
    }

    /// Pauses between two calls: usually about as long as the weights say, sometimes not at all.
    pub(super) async fn pause(&mut self) {
        if self.chance(0.15) {
            return;
        }
        let usual = self.common.weights.pause_ms();
        // These bounds give a mean close to the usual pause.
        self.rest(usual / 8.0, usual * 3.0).await;
    }

    /// Records the start of a call. Unless the caller ends it, its outcome is unknown.
    pub(super) fn begin(&self, action: Action) -> OpenCall {
        self.recorder().call(self.shared.me, action)
    }

    /// Makes a call, and records it. `answer` converts the call's result, and `failed` converts its
    /// error.
    pub(super) async fn call<T>(
        &self,
        action: Action,
        work: impl Future<Output = Result<T, Error>>,
        answer: impl FnOnce(&T) -> Answer,
        failed: impl FnOnce(&Error) -> Ended,
    ) -> Result<T, Error> {
        let open = self.begin(action);
        let result = work.await;
        let ended = match &result {
            Ok(done) => Ended::Ok(answer(done)),
            Err(error) => failed(error),
        };
        if let Ended::Ok(
            Answer::Wrote { revision }
            | Answer::Unchanged { revision }
            | Answer::Read { revision, .. }
            | Answer::Token { token: revision },
        ) = &ended
        {
            self.saw(*revision);
        }
        open.end(ended);
        result
    }

    /// Draws a TTL up to this world's maximum. Sometimes returns the shortest TTL that the cluster
    /// allows.
    pub(super) fn ttl(&mut self) -> Duration {
        if self.chance(0.15) {
            return Duration::from_millis(TTL_MS_MIN as u64);
        }
        Duration::from_millis(self.time(TTL_MS_MIN, self.common.weights.ttl_ms_max).as_millis() as u64)
    }

    pub(super) async fn open_session(&mut self) -> Option<Session> {
        let ttl = self.ttl();
        let client = self.client();
        let attempts = Attempts::new(0);
        let open = client.open_session(SessionOptions::new().ttl(ttl));
        let action = Action::OpenSession { ttl_ms: ttl.as_millis() as u64 };
        // After an unanswered attempt, the outcome is unknown: that attempt may have opened a
        // session.
        let failed = |error: &_| ended::pursued(error, attempts.all_answered());
        let session = self.call(action, open, |session| Answer::Session { id: session.id() }, failed).await.ok()?;
        testbed::record_last_renewal(self.recorder(), &session);
        Some(session)
    }

    /// Ends a session: closes it, drops it, or abandons it to expire.
    pub(super) async fn end_session(&mut self, session: Session) {
        let id = session.id();
        let action = Action::CloseSession { session: id };
        if self.chance(self.common.weights.abandoned) && !self.stopped() && testbed::abandon(&session) {
            // The session is abandoned, and will expire.
        } else if self.chance(0.2) {
            // The client closes a dropped session in the background, so the call's outcome is
            // unknown.
            drop(self.begin(action));
            drop(session);
        } else {
            let attempts = Attempts::new(id);
            let failed = |error: &_| ended::pursued(error, attempts.all_answered());
            self.call(action, session.close(), |()| Answer::Done, failed).await.ok();
        }
    }
}

/// Tracks whether the client got an answer to every attempt since this value was created. It covers
/// the calls about one subject: a session, a token, or 0 for calls that have neither.
pub(super) struct Attempts {
    subject: u64,
    before: u64,
}

impl Attempts {
    pub(super) fn new(subject: u64) -> Self {
        Self { subject, before: unsure::count(subject) }
    }

    pub(super) fn all_answered(&self) -> bool {
        // Outside the simulation the client doesn't report attempts, so assume that an attempt may
        // have gone unanswered.
        cfg!(madsim) && unsure::count(self.subject) == self.before
    }
}

/// Adds one to a counter until it is dropped.
pub(super) struct Counted<'a>(&'a AtomicU64);

impl<'a> Counted<'a> {
    pub(super) fn new(number: &'a AtomicU64) -> Self {
        number.fetch_add(1, Ordering::Relaxed);
        Self(number)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
