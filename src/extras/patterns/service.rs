//! Service registration. Each instance holds a shared claim, whose value contains the instance's
//! address and health.

use std::{fmt, net::Ipv6Addr, time::Duration};

use ringfence_client::{
    Client, Error as ClientError, EventKind, KeyValue, LockGuard, SessionOptions, WatchItem, WatchOptions,
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    error::{Error, Result},
    names::check_name,
    pages::read_all,
};

pub(crate) const TTL_DEFAULT: Duration = Duration::from_secs(10);
/// Pause before a failed registration or watch is tried again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long a stopping process waits for an unreachable cluster. After that, the process gives up
/// and lets its session expire.
pub(crate) const CLOSE_TIME_MAX: Duration = Duration::from_secs(3);
/// Maximum length of an address or a zone: enough for any DNS name with scheme and port. There is a
/// limit because each caller keeps every instance's address and zone in memory.
const TEXT_BYTES_MAX: usize = 300;

/// Whether an instance wants calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// The instance can't answer yet, and gets no calls.
    Starting,
    /// The instance gets calls.
    Ready,
    /// The instance finishes its open calls, and gets no new ones.
    Draining,
}

impl fmt::Display for Health {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Draining => "draining",
        })
    }
}

/// A registered instance. Its JSON is the value of a shared claim on `NAME~service`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Instance {
    /// `host:port`, or `http://host[:port]`, or the same with `https`.
    pub address: String,
    /// Callers in the same zone prefer this instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether the instance wants calls.
    pub health: Health,
    /// The TTL of the instance's session. Callers assume 10 s if it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u32>,
}

impl Instance {
    /// Decodes an instance from its claim. Ignores ordinary keys, such as mirrored copies of
    /// claims, because ordinary keys never expire.
    pub(crate) fn read(kv: &KeyValue) -> Option<Self> {
        let instance = serde_json::from_slice::<Self>(&kv.value).ok();
        let instance = instance.filter(|instance| kv.claim && check_address(&instance.address).is_ok());
        if instance.is_none() {
            tracing::warn!(key = ?kv.key, "ignoring a key that is not a claim with an address and a health");
        }
        instance
    }
}

/// An instance that is about to be registered.
#[derive(Clone, Debug)]
#[must_use = "`register` registers the instance"]
pub struct Service {
    client: Client,
    name: String,
    address: String,
    zone: Option<String>,
    ttl: Duration,
}

/// The health that the cluster has stored for this instance, if any, or the error with which the
/// cluster refuses the registration.
type Published = Result<Option<Health>>;

impl Service {
    /// Describes an instance of the service `name`, which callers reach at `address`: `host:port`,
    /// `http://host[:port]` or `https://host[:port]`.
    pub fn new(client: &Client, name: impl Into<String>, address: impl Into<String>) -> Self {
        Self { client: client.clone(), name: name.into(), address: address.into(), zone: None, ttl: TTL_DEFAULT }
    }

    /// Names the zone of the instance.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Sets how long the registration outlives a dead process. The default is 10 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Registers the instance as [`Health::Starting`] in the background, and registers it again
    /// whenever its claim is lost. [`Registration::published`] reports errors.
    pub fn register(self) -> Registration {
        let (health, wanted) = watch::channel(Health::Starting);
        let (report, published) = watch::channel(self.check().map(|()| None));
        match self.check() {
            Ok(()) => drop(tokio::spawn(self.keep_registered(wanted, report))),
            Err(error) => tracing::error!(%error, "the instance can't be registered"),
        }
        Registration { health, published }
    }

    /// Lists the registered instances of a service, ordered by address.
    ///
    /// # Errors
    /// An invalid name, and the errors of a read.
    pub async fn instances(client: &Client, name: &str) -> Result<Vec<Instance>> {
        check_name(name)?;
        let mut claims = read_all(client, &format!("{name}~service/")).await?;
        // Keep the newest claim for each address: after a restart, the dead process's claim lasts
        // for one more TTL.
        claims.sort_by_key(|kv| std::cmp::Reverse(kv.create_revision));
        let mut instances: Vec<_> = claims.iter().filter_map(Instance::read).collect();
        instances.sort_by(|one, other| one.address.cmp(&other.address));
        instances.dedup_by(|one, other| one.address == other.address);
        Ok(instances)
    }

    fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        if self.zone.as_ref().is_some_and(|zone| zone.is_empty() || zone.len() > TEXT_BYTES_MAX) {
            return Err(Error::invalid(format!("a zone has 1 to {TEXT_BYTES_MAX} bytes")));
        }
        check_address(&self.address)
    }

    fn record(&self, health: Health) -> Vec<u8> {
        let ttl_ms = Some(u32::try_from(self.ttl.as_millis()).unwrap_or(u32::MAX));
        let instance = Instance { address: self.address.clone(), zone: self.zone.clone(), health, ttl_ms };
        serde_json::to_vec(&instance).unwrap_or_default()
    }

    async fn keep_registered(self, mut wanted: watch::Receiver<Health>, report: watch::Sender<Published>) {
        let mut handle = wanted.clone();
        let mut guard = None;
        let keep = async {
            loop {
                let refusal = self.hold(&mut guard, &mut wanted, &report).await.err().filter(is_permanent);
                let was_refused = report.borrow().is_err();
                if let Some(error) = refusal.as_ref().filter(|_| !was_refused) {
                    tracing::warn!(service = self.name, %error, "the instance can't be registered");
                }
                let _ = report.send(refusal.map_or(Ok(None), |error| Err(error.into())));
                sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = async { while handle.changed().await.is_ok() {} } => {}
            () = keep => {}
        }
        let Some(guard) = guard else { return };
        let leave = async {
            // Publish `Draining` before closing the session. Otherwise callers would take the
            // disappearance for a network partition, and keep the instance as a last resort.
            let _ = self.proclaim(&guard, Health::Draining).await;
            guard.session().close().await
        };
        let _ = timeout(CLOSE_TIME_MAX, leave).await;
    }

    /// Acquires the instance's claim if necessary, and keeps the claim's value up to date until the
    /// claim is lost. After an error the claim stays in `held`, so that a broken watch doesn't
    /// unregister the instance.
    async fn hold(
        &self,
        held: &mut Option<LockGuard>,
        wanted: &mut watch::Receiver<Health>,
        report: &watch::Sender<Published>,
    ) -> ringfence_client::Result<()> {
        let health = *wanted.borrow();
        let guard = match held.take().filter(LockGuard::is_valid) {
            Some(guard) => {
                let guard = held.insert(guard);
                // Publish the health here too, so that changes get through even while the cluster
                // refuses the watch.
                let _ = self.proclaim(guard, health).await;
                guard
            }
            None => {
                let session = self.client.open_session(SessionOptions::new().ttl(self.ttl)).await?;
                let lock = self.client.lock(format!("{}~service", self.name)).shared().session(&session);
                held.insert(lock.value(self.record(health)).try_acquire().await?)
            }
        };
        tokio::select! {
            biased;
            _ = guard.session().lost() => {}
            gone = self.correct(guard, wanted, report) => gone?,
        }
        *held = None;
        Ok(())
    }

    /// Rewrites the claim's value whenever the value differs from the wanted health, until the
    /// claim is gone. This needs a watch on the claim, because a delayed write can overwrite a
    /// newer value.
    async fn correct(
        &self,
        guard: &LockGuard,
        wanted: &mut watch::Receiver<Health>,
        report: &watch::Sender<Published>,
    ) -> ringfence_client::Result<()> {
        let mut watcher = self.client.watch(WatchOptions::key(&guard.claim().key).snapshot()).await?;
        let mut stored = None;
        loop {
            tokio::select! {
                biased;
                item = watcher.next() => match item.ok_or(ClientError::Closed)?? {
                    WatchItem::Snapshot { kvs, revision, .. } => match kvs.last() {
                        Some(kv) => stored = Some(kv.value.clone()),
                        None if revision >= guard.token() => return Ok(()),
                        None => {}
                    },
                    WatchItem::Events(events) if events.iter().any(|event| event.kind == EventKind::Delete) => {
                        return Ok(());
                    }
                    WatchItem::Events(mut events) => stored = events.pop().map(|event| event.kv.value),
                    _ => {}
                },
                Ok(()) = wanted.changed() => {}
            }
            let health = *wanted.borrow_and_update();
            let is_right = stored.as_ref().is_some_and(|value| *value == self.record(health));
            let _ = report.send(Ok(is_right.then_some(health)));
            if !is_right && stored.take().is_some() {
                self.proclaim(guard, health).await?;
            }
        }
    }

    async fn proclaim(&self, guard: &LockGuard, health: Health) -> ringfence_client::Result<()> {
        guard.session().proclaim(&guard.claim().name, guard.token(), self.record(health)).await
    }
}

/// Keeps an instance registered. Dropping the registration removes the instance in the background.
#[derive(Debug)]
#[must_use = "the instance is removed when this is dropped"]
pub struct Registration {
    health: watch::Sender<Health>,
    published: watch::Receiver<Published>,
}

impl Registration {
    /// Changes the health of the instance. The change is sent to the cluster in the background.
    pub fn set(&self, health: Health) {
        self.health.send_if_modified(|old| std::mem::replace(old, health) != health);
    }

    /// Waits until the cluster has stored the most recently set health. Keeps waiting during an
    /// outage. Cancel safe.
    ///
    /// # Errors
    /// An invalid name or address, or a refusal such as a missing permission. After a refusal the
    /// registration keeps trying.
    pub async fn published(&self) -> Result<()> {
        let mut published = self.published.clone();
        loop {
            let stored = published.borrow_and_update().clone()?;
            if stored == Some(*self.health.borrow()) {
                return Ok(());
            }
            published.changed().await.map_err(|_| ClientError::Closed)?;
        }
    }

    /// Removes the instance, and waits up to 3 s for the cluster to confirm that.
    pub async fn close(self) {
        let Self { health, mut published } = self;
        drop(health);
        while published.changed().await.is_ok() {}
    }
}

/// Whether an error persists until an operator acts, unlike the errors of an outage.
pub(crate) fn is_permanent(error: &ClientError) -> bool {
    use ClientError::{InvalidArgument, LockHeld, Protocol, Refused, Untrusted};
    matches!(error, Refused { .. } | Untrusted { .. } | InvalidArgument { .. } | Protocol { .. } | LockHeld { .. })
}

/// Checks that an address is `host:port`, `http://host[:port]` or `https://host[:port]`.
///
/// # Errors
/// If the address has any other form. The message lists the accepted forms.
pub fn check_address(address: &str) -> Result<()> {
    if address.len() > TEXT_BYTES_MAX {
        return Err(Error::invalid(format!("an address has at most {TEXT_BYTES_MAX} bytes")));
    }
    let lower = address.to_ascii_lowercase();
    let url = ["http://", "https://"].into_iter().find_map(|scheme| lower.strip_prefix(scheme));
    let authority = url.map_or(&*lower, |rest| rest.strip_suffix('/').unwrap_or(rest));
    let (host, has_port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => (host, !port.starts_with('+') && port.parse::<u16>().is_ok_and(|port| port > 0)),
        None => (authority, url.is_some()),
    };
    let has_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)),
    };
    if has_host && has_port {
        return Ok(());
    }
    Err(Error::invalid(format!("{address:?} is not an address: write host:port or https://host, without a path")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_with_a_port_or_a_scheme() {
        for good in ["a:80", "[::1]:80", "https://a.example", "HTTP://a:8/", "http://[::1]"] {
            assert!(check_address(good).is_ok(), "{good}");
        }
        for bad in ["", "a", ":80", "a:0", "a:70000", "::1", "a b:80", "u@a:80", "http://a/b", "ftp://a", "a:80\n"] {
            assert!(check_address(bad).is_err(), "{bad}");
        }
    }
}
