//! Calls a service with load balancing, and with a circuit breaker and limits that the whole fleet
//! shares.
//!
//! Whether a call is admitted depends only on this process's `state`, which one mutex protects. The
//! `background` task keeps that state up to date. The exception is the `at_once` limit, for which
//! each call asks the cluster.
//!
//! - `balancer` picks one of the instances that are registered as claims on `NAME~service`.
//! - `breaker` counts this process's failures, and `votes` opens and closes the fleet's breaker.
//! - `buckets` limits this process's calls and retries, and `rate` claims and releases parts of the
//!   fleet's rate.
//! - `admission` checks each call against the balancer, the breaker and the buckets.
//! - `records` reads the keys under `NAME~calls/`.

mod admission;
mod background;
mod balancer;
mod breaker;
mod buckets;
mod rate;
mod records;
mod state;
mod votes;

use std::{fmt, sync::Arc, time::Duration};

use ringfence_client::Client;
use tokio::sync::watch;

pub use self::{
    admission::{CallError, Permit},
    balancer::Address,
    breaker::Breaker,
    records::{Force, UpstreamStatus},
};
use self::{
    records::Records,
    state::{SILENCE_MAX, Settings, Shared},
};
use crate::{
    error::{Error, Result},
    names::check_name,
    pages::read_between,
};

/// Maximum number of attempts for one call: the first attempt, and retries on two other instances.
const ATTEMPTS_MAX: usize = 3;
/// Maximum length of the reason for an override. There is a limit because the reason is sent to
/// every calling process.
const REASON_BYTES_MAX: usize = 1024;

/// The settings of an [`Upstream`], from [`Upstream::to`].
#[derive(Clone, Debug)]
#[must_use = "`start` creates the upstream"]
pub struct UpstreamBuilder {
    client: Client,
    settings: Settings,
}

impl UpstreamBuilder {
    /// Calls these addresses instead of registered instances.
    pub fn at(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.settings.addresses = Some(addresses.into_iter().map(Into::into).collect());
        self
    }

    /// Prefers the instances in this zone while any of them works.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.settings.zone = Some(zone.into());
        self
    }

    /// Opens the breaker when this fraction (above 0, at most 1) of the calls in the last 10 s has
    /// failed, provided that there were at least 20 calls.
    pub fn breaker(mut self, failure_ratio: f64) -> Self {
        self.settings.failure_ratio = Some(failure_ratio);
        self
    }

    /// Sets how long an open breaker waits before it lets one call through. The default is 5 s.
    pub fn open_for(mut self, wait: Duration) -> Self {
        self.settings.open_for = wait;
        self
    }

    /// Limits the concurrent calls of the whole fleet. Each call then costs two writes. If
    /// processes set different limits, the most recently started process sets the limit for the
    /// whole fleet.
    pub fn at_once(mut self, calls: u32) -> Self {
        self.settings.at_once = Some(calls);
        self
    }

    /// Limits the calls of the whole fleet to this rate, plus a burst of one second's worth of
    /// calls.
    pub fn per_second(mut self, calls: u32) -> Self {
        self.settings.per_second = Some(calls);
        self
    }

    /// Sets the rate that this process may use while it has no session with the cluster. Without
    /// this setting, a process with a [`per_second`](Self::per_second) limit makes no calls during
    /// that time.
    pub fn local_per_second(mut self, calls: u32) -> Self {
        self.settings.local_per_second = Some(calls);
        self
    }

    /// Sets how long a call waits for room under the limits before it fails with
    /// [`CallError::Full`]. The default is 1 s, plus the time between two calls at the fleet's
    /// rate.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.settings.wait = Some(wait);
        self
    }

    /// Sets how long a dead process keeps its share of the limits. The default is 10 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.ttl = ttl;
        self
    }

    /// Checks the name and the settings without asking the cluster.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<()> {
        self.settings.check()
    }

    /// Starts following the cluster in the background. Invalid settings are reported later, by
    /// [`Upstream::ready`] and by each call.
    pub fn start(self) -> Upstream {
        let shared = Arc::new(Shared::new(self.client, self.settings));
        let (stop, stopped) = watch::channel(());
        if shared.settings.check().is_ok() {
            tokio::spawn(background::run(shared.clone(), stopped));
        }
        Upstream { shared, stop: Arc::new(stop) }
    }
}

/// A service that this process calls. Clones share all state. Dropping the last clone releases the
/// process's share of the limits.
#[derive(Clone)]
pub struct Upstream {
    shared: Arc<Shared>,
    stop: Arc<watch::Sender<()>>,
}

impl fmt::Debug for Upstream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Upstream").field(&self.shared.settings).finish()
    }
}

impl Upstream {
    /// Returns a builder for calling the service `name`. Processes that use the same name share the
    /// breaker and the limits.
    pub fn to(client: &Client, name: impl Into<String>) -> UpstreamBuilder {
        UpstreamBuilder { client: client.clone(), settings: Settings::new(name.into()) }
    }

    /// Waits for the cluster's first answers. Calls wait for those answers anyway, so use this
    /// method only to fail early.
    ///
    /// # Errors
    /// Invalid settings, a refusal such as a missing permission, or a cluster that has never
    /// answered. The upstream keeps trying unless the settings are invalid.
    pub async fn ready(&self) -> Result<()> {
        self.shared.started().await?;
        self.shared.state.lock().refusal.clone().map_or(Ok(()), Err)
    }

    /// Calls one instance. Each `Err` counts as a failure of the service, so return answers such as
    /// "not found" inside `Ok`. A dropped call isn't counted, so put timeouts inside `call`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<T, E, A>(&self, call: impl FnOnce(Address) -> A) -> Result<T, CallError<E>>
    where
        A: Future<Output = Result<T, E>>,
    {
        let permit = self.admit(&[]).await.map_err(CallError::widen)?;
        permit.run(call).await
    }

    /// Like [`call`](Self::call), but tries up to two other instances after a failure. Use it only
    /// for idempotent calls. After the first 100 calls, retries are limited to a tenth of all
    /// calls.
    ///
    /// # Errors
    /// See [`CallError`]. If no retry is possible, the error is that of the last attempt.
    pub async fn repeat<T, E, A>(&self, mut call: impl FnMut(Address) -> A) -> Result<T, CallError<E>>
    where
        A: Future<Output = Result<T, E>>,
    {
        let mut permit = self.admit(&[]).await.map_err(CallError::widen)?;
        let mut tried = Vec::new();
        loop {
            let address = permit.address().clone();
            let error = match permit.run(&mut call).await {
                Err(CallError::Failed(error)) => error,
                other => return other,
            };
            tried.push(address);
            permit = self.admit(&tried).await.map_err(|_| CallError::Failed(error))?;
        }
    }

    /// Admits a call that doesn't fit into one future, such as a streamed response. For a retry,
    /// pass the addresses that have failed as `tried`; the call then counts against the retry
    /// budget.
    ///
    /// # Errors
    /// See [`CallError`]. A third retry, or a retry beyond the budget, fails with
    /// [`CallError::Full`].
    pub async fn admit(&self, tried: &[Address]) -> Result<Permit, CallError> {
        if tried.len() >= ATTEMPTS_MAX {
            return Err(CallError::Full);
        }
        admission::admit(&self.shared, tried).await
    }

    /// Lists the ready instances. If no instance is ready, lists the instances that are kept as a
    /// last resort.
    pub fn addresses(&self) -> Vec<Address> {
        self.shared.state.lock().balancer.addresses()
    }

    /// Returns the state of the breaker as this process sees it.
    pub fn breaker(&self) -> Breaker {
        self.shared.state.lock().circuit.state()
    }

    /// Returns the time since the cluster last confirmed the upstream's state, if that is more than
    /// 3 s. After the first call of this method, the upstream also sends a read to the cluster once
    /// a second, to detect a lost quorum.
    pub fn behind(&self) -> Option<Duration> {
        self.shared.wants_contact.notify_one();
        let unconfirmed = Some(self.shared.contact.silence()).filter(|silence| *silence > SILENCE_MAX);
        self.shared.state.lock().behind().max(unconfirmed)
    }

    /// Stops this upstream and its clones, and waits up to 3 s for this process's share of the
    /// limits to be released.
    pub async fn close(self) {
        let _ = self.stop.send(());
        self.stop.closed().await;
    }

    /// Overrides the breaker in all processes that call `name`, or ends the override.
    ///
    /// # Errors
    /// An invalid name, a reason of more than 1024 bytes, and the errors of a write.
    pub async fn force(client: &Client, name: &str, force: Force, reason: &str) -> Result<()> {
        check_name(name)?;
        if reason.len() > REASON_BYTES_MAX {
            return Err(Error::invalid(format!("a reason has at most {REASON_BYTES_MAX} bytes")));
        }
        let key = records::key(name, records::FORCED);
        match records::forced_record(force, reason) {
            Some(record) => drop(client.kv().put(key, record).await?),
            None => drop(client.kv().delete(key).await?),
        }
        Ok(())
    }

    /// Reads the state of the fleet's breaker and limits.
    ///
    /// # Errors
    /// An invalid name, and the errors of a read.
    pub async fn status(client: &Client, name: &str) -> Result<UpstreamStatus> {
        check_name(name)?;
        let mut records = Records::new(name);
        records.extend(read_between(client, records::key(name, ""), records::key(name, records::SLOTS)).await?);
        records.extend(client.kv().get(records::key(name, records::VERDICT)).await?);
        let slots = client.locks().describe(records::key(name, records::SLOTS), 1).await?;
        Ok(records.status(&slots))
    }
}
