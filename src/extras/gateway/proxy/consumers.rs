//! Limits each consumer's requests in any minute, across all gateways.
//!
//! The key `NAME~consumers/HASH` lists the requests of one consumer that were admitted on one route
//! in the last minute. A gateway adds a request to that list by compare-and-swap before admitting
//! the request, so the count is exact. Concurrent requests of one consumer share a write. To refuse
//! a request, a gateway needs only its cached copy of the list: other gateways only add entries, so
//! the real count is at least as high.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use http::{HeaderName, StatusCode, header};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ringfence_client::{Client, Compare, GetOptions, Op, OpResult, Revision, Txn};
use ringfence_patterns::{Error, Result};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::refusal::Refusal;

pub(super) const LIMIT: HeaderName = HeaderName::from_static("ratelimit-limit");
pub(super) const REMAINING: HeaderName = HeaderName::from_static("ratelimit-remaining");

const WINDOW_MS: u64 = 60_000;
/// Maximum number of consumers whose counts are cached. Above this number, the gateway evicts idle
/// consumers, and reads their counts from the cluster again when needed.
const CONSUMERS_MAX: usize = 50_000;
/// Timeout for counting a request in the cluster. It is longer than a leader election takes. After
/// a timeout, the gateway counts locally until the cluster answers again.
const COUNT_TIME_MAX: Duration = Duration::from_secs(8);
/// Timeout for one try, so that a silent member doesn't use up all of that time.
const TRY_TIME_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// One write may count several requests in advance. Those requests must be admitted within this
/// time.
const CREDIT_TIME: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_secs(60);
const SWEEP_PAGE_KEYS: u32 = 1000;
/// Deletions per transaction, well below the cluster's limit. If one of the keys has changed, the
/// transaction fails, and the other keys stay until the next sweep.
const DELETES_AT_ONCE: usize = 50;

/// A consumer's requests in the last minute. Each entry covers one second, and holds the time of
/// that second's last request (in ms since 1970) and the number of requests.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Window(Vec<(u64, u32)>);

impl Window {
    /// Parses a stored window. An unreadable record counts as empty, and the next request replaces
    /// it.
    fn read(record: &[u8], now_ms: u64) -> Self {
        let mut window: Self = serde_json::from_slice(record).unwrap_or_default();
        window.expire(now_ms);
        window
    }

    /// Drops entries older than a minute. Also drops entries far in the future, which only a wrong
    /// clock can have written.
    fn expire(&mut self, now_ms: u64) {
        self.0.retain(|(at_ms, _)| at_ms.abs_diff(now_ms) <= WINDOW_MS);
    }

    fn left(&self, limit: u32) -> u32 {
        self.0.iter().fold(limit, |left, (_, requests)| left.saturating_sub(*requests))
    }

    fn add(&mut self, requests: u32, now_ms: u64) {
        match self.0.last_mut() {
            Some((at_ms, before)) if *at_ms / 1000 >= now_ms / 1000 => {
                (*at_ms, *before) = (now_ms.max(*at_ms), before.saturating_add(requests));
            }
            _ => self.0.push((now_ms, requests)),
        }
    }

    fn seconds_to_wait(&self, now_ms: u64) -> u64 {
        self.0.first().map_or(0, |(at_ms, _)| (at_ms + WINDOW_MS).saturating_sub(now_ms) / 1000) + 1
    }
}

#[derive(Default)]
struct Count {
    /// The key's revision when it was last read; 0 if it was absent.
    revision: Revision,
    window: Window,
    /// The number of requests that were counted in advance, and the deadline for admitting them.
    credit: Option<(u32, Instant)>,
}

pub(super) struct Consumers {
    client: Client,
    prefix: String,
    /// The cached count of each consumer. Each waiting request holds a clone of the `Arc`, so the
    /// `Arc`'s strong count gives the number of waiters.
    counts: Mutex<HashMap<u128, Arc<tokio::sync::Mutex<Count>>>>,
    trouble: Mutex<Option<Error>>,
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

/// Hashes a list of strings in such a way that a client can't construct two lists with the same
/// hash.
pub(super) fn fingerprint<T: AsRef<[u8]>>(parts: impl IntoIterator<Item = T>) -> u128 {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.extend((part.as_ref().len() as u64).to_be_bytes());
        bytes.extend(part.as_ref());
    }
    digest(&SHA256, &bytes).as_ref().first_chunk().map_or(0, |first| u128::from_be_bytes(*first))
}

/// Returns the consumer's name for an IP address. IPv6 addresses are grouped by /64, because one
/// client usually has a whole /64.
pub(super) fn of_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).to_string(),
    }
}

impl Consumers {
    pub fn new(client: &Client, name: &str) -> Self {
        let prefix = format!("{name}~consumers/");
        Self { client: client.clone(), prefix, counts: Mutex::default(), trouble: Mutex::default() }
    }

    pub fn problem(&self) -> Option<String> {
        self.trouble.lock().as_ref().map(|error| match error.is_transient() {
            true => format!("this gateway counts consumers' requests only locally: {error}"),
            false => format!(
                "routes with a limit for consumers refuse requests; check the rights on {}*: {error}",
                self.prefix
            ),
        })
    }

    /// Counts a request, and returns how many more the consumer may make now.
    pub async fn admit(&self, route: &str, consumer: &str, limit: u32) -> Result<u32, Refusal> {
        let id = fingerprint([route, consumer]);
        let shared = {
            let mut counts = self.counts.lock();
            if counts.len() >= CONSUMERS_MAX && !counts.contains_key(&id) {
                counts.retain(|_, count| Arc::strong_count(count) > 1);
            }
            counts.entry(id).or_default().clone()
        };
        let count = &mut *shared.lock().await;
        if !count.credit.is_some_and(|(requests, until)| requests > 0 && Instant::now() < until) {
            let waiting = u32::try_from(Arc::strong_count(&shared) - 1).unwrap_or(u32::MAX).max(1);
            let granted = self.take(id, count, waiting, limit).await?;
            count.credit = Some((granted, Instant::now() + CREDIT_TIME));
        }
        let Some((credit @ 1.., _)) = &mut count.credit else {
            let message = format!("this route admits {limit} requests a minute for each consumer");
            let refusal = Refusal::new(StatusCode::TOO_MANY_REQUESTS, "CONSUMER_LIMIT_REACHED", message);
            let wait = count.window.seconds_to_wait(now_ms());
            return Err(refusal.with(header::RETRY_AFTER, wait).with(LIMIT, limit).with(REMAINING, 0));
        };
        *credit -= 1;
        Ok(count.window.left(limit) + *credit)
    }

    /// Counts up to `wanted` requests, and returns how many the limit allowed.
    async fn take(&self, id: u128, count: &mut Count, wanted: u32, limit: u32) -> Result<u32, Refusal> {
        if self.trouble.lock().as_ref().is_none_or(|error| !error.is_transient()) {
            let late =
                || ringfence_client::Error::Timeout { message: "the cluster didn't answer in time".into() }.into();
            let taken = timeout(COUNT_TIME_MAX, self.keep_trying(id, count, wanted, limit)).await;
            let taken = taken.unwrap_or_else(|_| Err(late()));
            *self.trouble.lock() = taken.as_ref().err().cloned();
            match taken {
                Ok(granted) => return Ok(granted),
                Err(error) if error.is_transient() => {}
                Err(_) => {
                    let message = "the cluster refuses to count this request; the gateway's log says why";
                    return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "LIMIT_UNUSABLE", message));
                }
            }
        }
        count.window.expire(now_ms());
        let granted = wanted.min(count.window.left(limit));
        if granted > 0 {
            count.window.add(granted, now_ms());
        }
        Ok(granted)
    }

    /// Counts in the cluster, also through a change of leader. A try with an unknown outcome may
    /// count a request twice, which errs on the side of the limit.
    async fn keep_trying(&self, id: u128, count: &mut Count, wanted: u32, limit: u32) -> Result<u32> {
        loop {
            match timeout(TRY_TIME_MAX, self.take_in_cluster(id, count, wanted, limit)).await {
                Ok(Err(Error::Client(error))) if error.kind() == "STATE_FULL" => return Err(error.into()),
                Ok(taken) if !taken.as_ref().is_err_and(Error::is_transient) => return taken,
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn take_in_cluster(&self, id: u128, count: &mut Count, wanted: u32, limit: u32) -> Result<u32> {
        let key = format!("{}{id:032x}", self.prefix);
        loop {
            count.window.expire(now_ms());
            let granted = wanted.min(count.window.left(limit));
            if granted == 0 {
                return Ok(0);
            }
            let mut window = count.window.clone();
            window.add(granted, now_ms());
            let put = Op::put(&key, serde_json::to_vec(&window).unwrap_or_default());
            let txn = Txn::new().when(Compare::mod_revision(&key).equals(count.revision)).then(put);
            let answer = self.client.kv().txn(txn.otherwise(Op::get(&key))).await?;
            let Some(OpResult::Range(found)) = answer.results.first() else {
                (count.revision, count.window) = (answer.revision, window);
                return Ok(granted);
            };
            let stored = found.kvs.first().map(|kv| (kv.mod_revision, Window::read(&kv.value, now_ms())));
            (count.revision, count.window) = stored.unwrap_or_default();
        }
    }

    /// Runs the background work until the future is dropped: resumes counting in the cluster after
    /// an outage, and deletes expired counts.
    pub async fn maintain(&self) {
        let recover = async {
            loop {
                sleep(Duration::from_secs(1)).await;
                let is_alone = self.trouble.lock().as_ref().is_some_and(Error::is_transient);
                if is_alone && !self.client.kv().get(&self.prefix).await.is_err_and(|it| Error::from(it).is_transient())
                {
                    *self.trouble.lock() = None;
                }
            }
        };
        let sweep = async {
            let mut is_needed = false;
            loop {
                sleep(SWEEP_PAUSE).await;
                is_needed |= self.forget_idle();
                if is_needed {
                    // After an error, the next sweep tries again.
                    is_needed = self.sweep().await.unwrap_or(true);
                }
            }
        };
        futures::future::join(recover, sweep).await;
    }

    /// Evicts the cached consumers without recent requests. Returns whether there were any
    /// consumers.
    fn forget_idle(&self) -> bool {
        let (mut counts, now_ms) = (self.counts.lock(), now_ms());
        let had_any = !counts.is_empty();
        counts.retain(|_, count| {
            let Some(count) = Arc::get_mut(count).map(tokio::sync::Mutex::get_mut) else { return true };
            count.window.expire(now_ms);
            !count.window.0.is_empty()
        });
        had_any
    }

    /// Deletes the cluster's keys for consumers without recent requests. Returns whether it found
    /// any keys.
    async fn sweep(&self) -> Result<bool> {
        let (mut from, end) = (self.prefix.clone().into_bytes(), format!("{}~", self.prefix));
        loop {
            let page = self.client.kv().get_with(GetOptions::range(&from, &end).limit(SWEEP_PAGE_KEYS)).await?;
            let Some(last) = page.kvs.last() else { return Ok(from != self.prefix.as_bytes()) };
            from = [&last.key[..], b"\0"].concat();
            let old: Vec<_> = page.kvs.iter().filter(|kv| Window::read(&kv.value, now_ms()).0.is_empty()).collect();
            for old in old.chunks(DELETES_AT_ONCE) {
                let unchanged = |txn: Txn, kv: &ringfence_client::KeyValue| {
                    txn.when(Compare::mod_revision(&kv.key).equals(kv.mod_revision)).then(Op::delete(&kv.key))
                };
                self.client.kv().txn(old.iter().copied().fold(Txn::new(), unchanged)).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_minute_has_more_requests_than_the_limit() {
        let (mut window, mut admitted) = (Window::default(), Vec::new());
        for now_ms in (0..10 * WINDOW_MS).step_by(370) {
            window.expire(now_ms);
            if window.left(100) > 0 {
                window.add(1, now_ms);
                admitted.push(now_ms);
            }
            assert!(window.0.len() <= 62);
        }
        assert!(admitted.windows(101).all(|times| times[100] - times[0] > WINDOW_MS));
        assert!(admitted.len() >= 980, "{}", admitted.len());
    }

    #[test]
    fn a_wrong_clock_or_a_corrupt_record_does_not_block_a_consumer() {
        assert_eq!(Window::read(b"[[1000,2],[900000,5]]", 31_000).seconds_to_wait(31_000), 31);
        assert_eq!(Window::read(b"[[1000,2],[900000,5]]", 31_000).left(3), 1);
        assert_eq!(Window::read(b"oops", 0).left(3), 3);
    }
}
