//! A bounded cache of responses. The crate `http-cache-semantics` implements the rules of RFC 9111.
//!
//! Invariant: a cached response is reused only for requests that have the same headers as the
//! original request, apart from the headers in `NEUTRAL`. So a request never gets a response that
//! was meant for another token, cookie or API key.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Poll, ready},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt as _, StreamBody};
use http_cache_semantics::{BeforeRequest, CacheOptions, CachePolicy};
use hyper::body::Body as _;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{consumers::fingerprint, headers, refusal::Refusal};
use crate::outgoing::{Body, full};

pub(super) const STATUS: HeaderName = HeaderName::from_static("cache-status");
pub(super) const BYTES_MAX: usize = 64 << 20;
/// Maximum size of a cached body. Larger responses are forwarded without being cached.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Maximum number of responses being buffered for the cache at once. Further responses are
/// forwarded without being cached.
const FILLS_MAX: usize = 64;
/// Writes are remembered for this many groups of URLs, which bounds the memory. A write to another
/// URL of the same group only costs a miss.
const GROUPS: u128 = 1 << 16;
/// How long a URL isn't cached after a write that the service may still be working on.
const UNSURE_TIME: Duration = Duration::from_secs(60);
/// Estimated memory overhead of an entry, and of each of its headers.
const ENTRY_BYTES: usize = 1024;
const HEADER_BYTES: usize = 160;
/// Headers that don't identify a user, and so aren't part of the cache key. They must still match
/// if a response lists them in `Vary`.
const NEUTRAL: [&str; 12] = [
    "cache-control",
    "if-modified-since",
    "if-none-match",
    "pragma",
    "priority",
    "referer",
    "traceparent",
    "tracestate",
    "user-agent",
    "via",
    "x-forwarded-for",
    "x-request-id",
];
/// Requests with these headers bypass the cache.
const BYPASSING: [&str; 4] = ["range", "if-match", "if-unmodified-since", "upgrade"];

/// A cache key, made of two hashes. The first covers the URL. The second covers the route's version
/// and the request's headers.
type Key = (u128, u128);

struct Entry {
    policy: CachePolicy,
    response: Response<Bytes>,
    bytes: usize,
    used: u64,
}

#[derive(Default)]
struct Store {
    entries: BTreeMap<Key, Entry>,
    /// The keys in LRU order, least recently used first.
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
    /// For each group of URLs, the time up to which a request may have read a replaced version.
    written: BTreeMap<u128, Instant>,
}

impl Store {
    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.by_use.remove(&entry.used);
        self.bytes -= entry.bytes;
        Some(entry)
    }

    fn insert(&mut self, key: Key, entry: Entry, bytes_max: usize) {
        self.remove(&key);
        self.uses += 1;
        self.bytes += entry.bytes;
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, Entry { used: self.uses, ..entry });
        while self.bytes > bytes_max
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(&oldest);
        }
    }
}

#[derive(Clone)]
pub(super) struct Cache {
    store: Arc<Mutex<Store>>,
    fills: Arc<Semaphore>,
    bytes_max: usize,
}

/// A request that the cache may answer.
pub(super) struct Lookup {
    key: Key,
    request: Request<()>,
    began: Instant,
}

/// A request that may change a URL. If it is dropped before its end, the client has left, and the
/// outcome is unknown.
pub(super) struct Write<'a> {
    cache: &'a Cache,
    host: String,
    urls: Vec<u128>,
    is_over: bool,
}

impl Write<'_> {
    pub fn end(mut self, response: &Result<Response<Body>, Refusal>) {
        match response {
            Err(refusal) if refusal.may_be_sent() => {}
            Ok(response) if !response.status().is_client_error() => {
                self.is_over = !matches!(response.status().as_u16(), 202 | 502 | 504);
                // The write has also changed the URLs that its response names (RFC 9111, 4.4).
                for name in [header::LOCATION, header::CONTENT_LOCATION] {
                    let named = response.headers().get(name).and_then(|url| Uri::try_from(url.as_bytes()).ok());
                    self.urls.extend(named.map(|url| url_at(&self.host, &url)));
                }
            }
            _ => self.urls.clear(),
        }
    }
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        let unsure = if self.is_over { Duration::ZERO } else { UNSURE_TIME };
        self.urls.iter().for_each(|url| self.cache.invalidate(*url, unsure));
    }
}

pub(super) fn host<B>(request: &Request<B>) -> String {
    headers::authority(request).ok().flatten().map(|host| host.as_str().to_ascii_lowercase()).unwrap_or_default()
}

/// Returns the fingerprint of the URL that a client asks for.
pub(super) fn url<B>(request: &Request<B>) -> u128 {
    url_at(&host(request), request.uri())
}

fn url_at(host: &str, url: &Uri) -> u128 {
    fingerprint([host, url.path(), url.query().unwrap_or_default()])
}

/// Deep-copies headers, so that a cache entry doesn't keep the connection's whole read buffer
/// alive. Also lowercases `Cache-Control`, because `http-cache-semantics` reads only lower case.
fn detached(headers: &HeaderMap) -> HeaderMap {
    let copy = |(name, value): (&HeaderName, &HeaderValue)| {
        let mut bytes = value.as_bytes().to_vec();
        if name == header::CACHE_CONTROL {
            bytes.make_ascii_lowercase();
        }
        Some((name.clone(), HeaderValue::from_bytes(&bytes).ok()?))
    };
    headers.iter().filter_map(copy).collect()
}

impl Lookup {
    /// Builds a lookup, or returns `None` if the request bypasses the cache. `headers` are the
    /// headers to forward. `route` and `version` are part of the key, so routes never share
    /// responses.
    pub fn new(url: u128, route: &str, version: u64, headers: &HeaderMap) -> Option<Self> {
        if BYPASSING.iter().any(|name| headers.contains_key(*name)) {
            return None;
        }
        let mut named: Vec<_> = headers.iter().filter(|(name, _)| !NEUTRAL.contains(&name.as_str())).collect();
        named.sort_by_key(|(name, _)| name.as_str());
        let (version, named) = (version.to_be_bytes(), named.iter().flat_map(|it| [it.0.as_ref(), it.1.as_bytes()]));
        let key = (url, fingerprint([route.as_bytes(), &version].into_iter().chain(named)));
        let mut request = Request::new(());
        *request.headers_mut() = detached(headers);
        Some(Self { key, request, began: Instant::now() })
    }
}

impl Cache {
    pub fn new(bytes_max: usize) -> Self {
        Self { store: Arc::default(), fills: Arc::new(Semaphore::new(FILLS_MAX)), bytes_max }
    }

    pub fn bytes(&self) -> usize {
        self.store.lock().bytes
    }

    pub fn get(&self, lookup: &Lookup, now: SystemTime) -> Option<Response<Body>> {
        let mut store = self.store.lock();
        let entry = store.remove(&lookup.key).filter(|entry| !entry.policy.is_stale(now))?;
        let is_fresh = matches!(entry.policy.before_request(&lookup.request, now), BeforeRequest::Fresh(_));
        let response = is_fresh.then(|| {
            let mut response = entry.response.clone().map(full);
            response.headers_mut().insert(header::AGE, entry.policy.age(now).as_secs().into());
            response.headers_mut().append(STATUS, HeaderValue::from_static("ringfence; hit"));
            response
        });
        store.insert(lookup.key, entry, self.bytes_max);
        response
    }

    pub fn begin_write(&self, host: String, url: u128) -> Write<'_> {
        Write { cache: self, host, urls: vec![url], is_over: false }
    }

    /// Evicts all users' cached responses for a URL. Also discards the responses to requests that
    /// are under way, or begin within the time `unsure`.
    fn invalidate(&self, url: u128, unsure: Duration) {
        let (mut store, until) = (self.store.lock(), Instant::now() + unsure);
        store.written.entry(url % GROUPS).and_modify(|before| *before = until.max(*before)).or_insert(until);
        for key in store.entries.range((url, 0)..=(url, u128::MAX)).map(|(key, _)| *key).collect::<Vec<_>>() {
            store.remove(&key);
        }
    }

    /// Forwards a response, and caches it once its body is complete, if it is cacheable.
    pub fn fill(&self, lookup: Lookup, mut response: Response<Body>, now: SystemTime) -> Response<Body> {
        let entry = Self::entry(&lookup, &response, now).zip(self.fills.clone().try_acquire_owned().ok());
        response.headers_mut().append(STATUS, HeaderValue::from_static("ringfence; fwd=miss"));
        let Some((mut entry, permit)) = entry else { return response };
        let cache = self.clone();
        let keep = move |body: Vec<u8>| {
            entry.bytes += body.len();
            *entry.response.body_mut() = body.into_boxed_slice().into();
            let mut store = cache.store.lock();
            if store.written.get(&(lookup.key.0 % GROUPS)).is_none_or(|written| *written < lookup.began) {
                store.insert(lookup.key, entry, cache.bytes_max);
            }
            drop(permit);
        };
        if response.body().is_end_stream() {
            keep(Vec::new());
            return response;
        }
        let length = response.headers().get(header::CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        let mut filling = Some((keep, Vec::new()));
        response.map(|mut body| {
            let frames = futures::stream::poll_fn(move |context| {
                let frame = ready!(Pin::new(&mut body).poll_frame(context));
                let data = frame.as_ref().map(|frame| frame.as_ref().ok().and_then(|frame| frame.data_ref()));
                match (data, &mut filling) {
                    (Some(Some(data)), Some((_, kept))) if kept.len() + data.len() <= BODY_BYTES_MAX => {
                        kept.extend_from_slice(data);
                    }
                    (Some(_), _) => filling = None,
                    (None, _) => {}
                }
                // If the length is known, hyper never polls for the end of the body. So store the
                // entry as soon as the last byte arrives.
                if let Some((keep, kept)) = filling.take_if(|(_, kept)| frame.is_none() || Some(kept.len()) == length) {
                    keep(kept);
                }
                Poll::Ready(frame)
            });
            StreamBody::new(frames).boxed_unsync()
        })
    }

    fn entry(lookup: &Lookup, response: &Response<Body>, now: SystemTime) -> Option<Entry> {
        let headers = response.headers();
        // Don't cache a response that sets a cookie, or whose `Age` would overflow the arithmetic
        // of `http-cache-semantics`.
        if headers.contains_key(header::SET_COOKIE) || headers.get(header::AGE).is_some_and(|age| age.len() > 9) {
            return None;
        }
        let mut head = Response::new(Bytes::new());
        (*head.status_mut(), *head.headers_mut()) = (response.status(), detached(headers));
        // Disable heuristic freshness: a response without an explicit lifetime isn't cached.
        let options = CacheOptions {
            cache_heuristic: 0.0,
            immutable_min_time_to_live: Duration::ZERO,
            ..CacheOptions::default()
        };
        let policy = CachePolicy::new_options(&lookup.request, &head, now, options);
        let kept = [lookup.request.headers(), headers, headers].into_iter().flatten();
        let bytes = kept.map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len()).sum::<usize>();
        (policy.is_storable() && !policy.is_stale(now)).then(|| Entry {
            policy,
            response: head,
            bytes: ENTRY_BYTES + bytes,
            used: 0,
        })
    }
}

/// Whether the cache may answer a request.
pub(super) fn is_plain_get(request: &Request<impl hyper::body::Body>) -> bool {
    request.method() == Method::GET && request.body().is_end_stream()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    fn headers(lines: &str) -> HeaderMap {
        let pairs = lines.lines().filter_map(|line| line.split_once(": "));
        pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn lookup(url: u128, request: &str) -> Lookup {
        Lookup::new(url, "route", 1, &headers(request)).unwrap()
    }

    fn fill(cache: &Cache, url: u128, request: &str, answer: &str, bytes: usize) {
        let mut response = Response::new(full(vec![0; bytes]));
        *response.headers_mut() = headers(answer);
        cache.fill(lookup(url, request), response, NOW).into_body().collect().now_or_never().unwrap().unwrap();
    }

    #[test]
    fn a_response_is_reused_only_as_its_headers_allow_and_never_for_another_user() {
        const PUBLIC: &str = "cache-control: public, max-age=60";
        for (first, answer, second, is_hit) in [
            ("user-agent: a", "cache-control: Max-Age=60", "user-agent: b", true),
            ("authorization: a", PUBLIC, "authorization: a", true),
            ("authorization: a", PUBLIC, "authorization: b", false),
            ("cookie: a", PUBLIC, "", false),
            ("x-api-key: a", PUBLIC, "x-api-key: b", false),
            ("", PUBLIC, "cache-control: No-Cache", false),
            ("cache-control: no-store", PUBLIC, "", false),
            ("", "cache-control: Private, max-age=60", "", false),
            ("", "cache-control: no-store, max-age=60", "", false),
            ("", "cache-control: max-age=5", "cache-control: max-stale", false),
            ("", "cache-control: public, max-age=60\nset-cookie: a", "", false),
            ("user-agent: a", "cache-control: max-age=60\nvary: User-Agent", "user-agent: b", false),
            ("", "last-modified: Thu, 01 Jan 1970 00:00:00 GMT\ndate: Sat, 01 Jan 2000 00:00:00 GMT", "", false),
        ] {
            let cache = Cache::new(BYTES_MAX);
            fill(&cache, 1, first, answer, 10);
            let found = cache.get(&lookup(1, second), NOW + Duration::from_secs(10));
            assert_eq!(found.is_some(), is_hit, "{first}, {answer}, {second}");
        }
    }

    #[test]
    fn the_least_recently_used_responses_are_evicted() {
        let cache = Cache::new(3 * BODY_BYTES_MAX);
        let has = |url| cache.get(&lookup(url, ""), NOW).is_some();
        for url in 0..10 {
            fill(&cache, url, "", "cache-control: max-age=60", BODY_BYTES_MAX);
            assert!(has(0) && cache.bytes() <= 3 * BODY_BYTES_MAX);
        }
        fill(&cache, 10, "", "cache-control: max-age=60", BODY_BYTES_MAX + 1);
        assert_eq!([has(8), has(9), has(10)], [false, true, false]);
        [0, 9].into_iter().for_each(|url| cache.invalidate(url, Duration::ZERO));
        assert_eq!(cache.bytes(), 0);
    }
}
