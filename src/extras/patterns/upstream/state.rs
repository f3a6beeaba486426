//! The settings of an upstream, and the state that its calls and its background task share.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_client::{Client, Freshness, Lock, Session, Token};
use tokio::{
    sync::{Notify, Semaphore},
    time::Instant,
};

use super::{
    balancer::Balancer,
    breaker::Circuit,
    buckets::{Bucket, RetryBudget},
    records::{self, Records},
};
use crate::{
    contact::Contact,
    error::{Error, Result},
    names::check_name,
    service::{TTL_DEFAULT, check_address, is_permanent},
};

/// The largest `at_once`. A session holds at most 10 000 claims, and each call in flight or waiting
/// needs one.
const AT_ONCE_MAX: u32 = 8192;
/// Maximum number of calls in one process that may wait for a slot. Each waiting call costs two
/// writes, even if it gives up.
const SLOT_WAITERS_MAX: usize = 256;
/// The largest allowed `wait` setting. A longer wait is surely a mistake, and could overflow a
/// deadline.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);
/// The local state counts as stale after this long without a message from the cluster. Watches
/// normally report progress every second.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    pub name: String,
    pub addresses: Option<Vec<String>>,
    pub zone: Option<String>,
    pub failure_ratio: Option<f64>,
    pub open_for: Duration,
    pub at_once: Option<u32>,
    pub per_second: Option<u32>,
    pub local_per_second: Option<u32>,
    pub wait: Option<Duration>,
    pub ttl: Duration,
}

impl Settings {
    pub fn new(name: String) -> Self {
        Self { name, open_for: Duration::from_secs(5), ttl: TTL_DEFAULT, ..Self::default() }
    }

    pub fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        self.addresses.iter().flatten().try_for_each(|address| check_address(address))?;
        if self.addresses.as_ref().is_some_and(Vec::is_empty) {
            return Err(Error::invalid("`at` needs at least one address"));
        }
        if let Some(ratio) = self.failure_ratio.filter(|ratio| !(*ratio > 0.0 && *ratio <= 1.0)) {
            return Err(Error::invalid(format!("breaker is {ratio}, and must be above 0 and at most 1, such as 0.5")));
        }
        if let Some(calls) = self.at_once.filter(|calls| !(1..=AT_ONCE_MAX).contains(calls)) {
            return Err(Error::invalid(format!("at_once is {calls}, and must be 1 to {AT_ONCE_MAX}")));
        }
        if self.per_second == Some(0) || self.local_per_second == Some(0) {
            return Err(Error::invalid("per_second must be at least 1; to stop all calls, force the breaker open"));
        }
        if self.local_per_second.is_some() && self.per_second.is_none() {
            return Err(Error::invalid("local_per_second needs per_second, which it replaces in an outage"));
        }
        if self.open_for.max(self.wait()) > WAIT_MAX {
            return Err(Error::invalid("open_for and wait are at most a day"));
        }
        Ok(())
    }

    pub fn wait(&self) -> Duration {
        let second = Duration::from_secs(1);
        self.wait.unwrap_or(second + self.per_second.and_then(|rate| second.checked_div(rate)).unwrap_or_default())
    }

    pub fn needs_session(&self) -> bool {
        self.failure_ratio.is_some() || self.at_once.is_some() || self.per_second.is_some()
    }

    pub fn slot_claims_max(&self) -> usize {
        self.at_once.unwrap_or(0).min(AT_ONCE_MAX) as usize + SLOT_WAITERS_MAX
    }
}

/// The three things that an upstream needs from the cluster before its first call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    Instances,
    Records,
    Session,
}

pub(super) struct State {
    pub balancer: Balancer,
    pub circuit: Circuit,
    /// The token bucket for the fleet's rate. It fills in proportion to the parts that this process
    /// holds.
    pub bucket: Bucket,
    /// The token bucket that is used while there is no session.
    pub local_bucket: Bucket,
    pub retries: RetryBudget,
    pub session: Option<Session>,
    /// The reason why the cluster refuses this process's session or claims.
    pub refusal: Option<Error>,
    /// The startup result of each [`Source`]. `None` until that source has answered.
    pub startup: [Option<Result<()>>; 3],
    /// For each watched [`Source`], the time of its last message.
    pub heard: [Option<Instant>; 2],
}

impl State {
    pub fn started(&self) -> Option<Result<()>> {
        match self.startup.iter().flatten().find(|result| result.is_err()) {
            Some(error) => Some(error.clone()),
            None => self.startup.iter().all(Option::is_some).then_some(Ok(())),
        }
    }

    pub fn behind(&self) -> Option<Duration> {
        self.heard.iter().flatten().map(Instant::elapsed).max().filter(|silence| *silence > SILENCE_MAX)
    }
}

pub(super) struct Shared {
    pub client: Client,
    pub settings: Settings,
    pub state: Mutex<State>,
    /// Lock order: never lock this mutex while holding `state`.
    pub records: Mutex<Records>,
    /// Wakes calls that wait for startup or for the rate limit.
    pub changed: Notify,
    /// Wakes the task that claims and releases parts of the rate.
    pub parts_changed: Notify,
    /// The queue for calls that wait for the rate limit, so that they are admitted in order.
    pub rate_queue: Semaphore,
    /// Limits how many claims this process makes on the `slots` semaphore.
    pub slot_claims: Arc<Semaphore>,
    pub contact: Contact,
    /// Starts the quorum checks of `contact`. The checks run only on demand, because most programs
    /// never need them.
    pub wants_contact: Notify,
}

impl Shared {
    pub fn new(client: Client, settings: Settings) -> Self {
        let now = Instant::now();
        let is_fixed = settings.addresses.is_some();
        let state = State {
            balancer: Balancer::new(settings.zone.clone(), settings.addresses.as_deref().unwrap_or_default()),
            circuit: Circuit::new(settings.failure_ratio, settings.open_for, now),
            bucket: Bucket::new(0.0, now),
            local_bucket: Bucket::new(settings.local_per_second.unwrap_or(0).into(), now),
            retries: RetryBudget::new(),
            session: None,
            refusal: None,
            startup: [
                is_fixed.then_some(Ok(())),
                settings.check().err().map(Err),
                (!settings.needs_session()).then_some(Ok(())),
            ],
            heard: [(!is_fixed).then_some(now), Some(now)],
        };
        Self {
            client: client.with_freshness(Freshness::Linearizable),
            state: Mutex::new(state),
            records: Mutex::new(Records::new(&settings.name)),
            changed: Notify::new(),
            parts_changed: Notify::new(),
            rate_queue: Semaphore::new(1),
            slot_claims: Arc::new(Semaphore::new(settings.slot_claims_max())),
            contact: Contact::default(),
            wants_contact: Notify::new(),
            settings,
        }
    }

    pub fn key(&self, part: &str) -> String {
        records::key(&self.settings.name, part)
    }

    pub fn lock(&self, part: &str, session: &Session) -> Lock {
        self.client.lock(self.key(part)).session(session)
    }

    pub async fn started(&self) -> Result<()> {
        loop {
            let changed = self.changed.notified();
            if let Some(result) = self.state.lock().started() {
                return result;
            }
            changed.await;
        }
    }

    /// Records a source's startup result. Once a source has succeeded, its later errors don't make
    /// calls fail.
    pub fn answered(&self, source: Source, answer: ringfence_client::Result<()>) {
        let works_alone = self.settings.addresses.is_some() && self.settings.local_per_second.is_some();
        let answer = answer.or_else(|error| if works_alone && !is_permanent(&error) { Ok(()) } else { Err(error) });
        let startup = &mut self.state.lock().startup[source as usize];
        if !matches!(startup, Some(Ok(()))) {
            *startup = Some(answer.map_err(Error::from));
            self.changed.notify_waiters();
        }
    }

    /// Stores and logs a permanent error of the background task. Ignores the errors of an outage.
    pub fn refused(&self, error: ringfence_client::Error) {
        if is_permanent(&error) && self.state.lock().refusal.replace(error.clone().into()).is_none() {
            tracing::warn!(upstream = self.settings.name, %error, "the cluster refuses this caller");
        }
    }

    /// Lists this session's claims on a lock, as the watch shows them.
    pub fn own_claims(&self, lock: &str, session: &Session) -> Vec<Token> {
        let records = self.records.lock();
        records.claims(lock).filter(|kv| kv.session == Some(session.id())).map(|kv| kv.create_revision).collect()
    }

    /// Releases claims that no guard holds. Such a claim is left behind when a delayed lock request
    /// reaches the cluster after the request was withdrawn. The claim would block other callers for
    /// as long as the session lives.
    pub fn release_strays(&self, lock: &str, session: &Session, tokens: impl IntoIterator<Item = Token>) {
        for token in tokens {
            let (locks, name, session) = (self.client.locks(), self.key(lock), session.id());
            tokio::spawn(async move { drop(locks.release(name, session, token).await) });
        }
    }
}

/// The interval between runs of a session's housekeeping. Each session gets a value from 90 to 110
/// ms, so that processes don't act in lockstep.
pub(super) fn tick(session: &Session) -> Duration {
    Duration::from_millis(90 + crate::task::hash(session.id(), 0) % 21)
}
