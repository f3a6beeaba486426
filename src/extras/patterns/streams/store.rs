//! Appending to streams, and reading them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_client::{Client, Error as ClientError, GetOptions, KeyValue, Session, SessionOptions, Txn};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    event::{Event, Expected, RecordedEvent, encode_all},
    records::{Checkpoint, Keys, Position, VERSION_END, check_version, decode},
};
use crate::{
    error::{Error, Result},
    names::{check_id, check_name},
};

/// Maximum number of events in one read. The cluster counts every key in the requested range, even
/// beyond the limit, so each read asks for a short range.
pub(super) const PAGE: u64 = 1000;
/// Maximum number of cached stream versions. A cache miss costs two more requests.
const HINTS_MAX: usize = 10_000;
/// The number of append queues: enough that different streams rarely share one.
const QUEUES: usize = 256;

/// A named store of event streams. Cheap to clone.
///
/// Any method can fail with [`Error::Invalid`] for an invalid name, with [`Error::Unreadable`] for
/// a malformed record, and with [`Error::Client`] if the cluster fails or refuses the request.
#[derive(Clone, Debug)]
pub struct Streams {
    pub(super) client: Client,
    pub(super) ttl: Duration,
    pub(super) within: Duration,
    pub(super) park_after: Option<u32>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    keys: Keys,
    /// The session that gives appends their sequence numbers, so that the client can safely retry
    /// an append after a leader change.
    session: Mutex<Option<Session>>,
    /// The last known version of each stream. A stale entry is harmless, because the cluster checks
    /// the version on every append.
    hints: Mutex<BTreeMap<String, u64>>,
    /// Serializes a stream's appends that use [`Expected::Any`]. If they ran concurrently, all but
    /// one of them would conflict and have to retry.
    queues: Vec<tokio::sync::Mutex<()>>,
}

impl Streams {
    /// Returns the store with this name. Sends nothing yet.
    pub fn at(client: &Client, name: impl Into<String>) -> Self {
        let shared = Arc::new(Shared {
            keys: Keys { name: name.into() },
            session: Mutex::default(),
            hints: Mutex::default(),
            queues: (0..QUEUES).map(|_| tokio::sync::Mutex::default()).collect(),
        });
        Self {
            client: client.clone(),
            ttl: Duration::from_secs(10),
            within: Duration::from_secs(30),
            park_after: None,
            shared,
        }
    }

    /// Sets how long a dead consumer keeps its lock. The default is 10 s.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Sets the time limit for one call of a consumer's handler. The default is 30 s.
    #[must_use]
    pub fn within(self, within: Duration) -> Self {
        Self { within, ..self }
    }

    /// Makes consumers [park](Streams::parked) an event after this many failed attempts, at least
    /// one, and go on with the later events. By default, a consumer repeats an event until it
    /// succeeds.
    #[must_use]
    pub fn park_after(self, attempts: u32) -> Self {
        Self { park_after: Some(attempts.max(1)), ..self }
    }

    /// Appends 1 to 100 events, all or none, and returns the stream's new version. If the future is
    /// dropped, the append may still happen.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the stream is not at the expected version. If the cluster refuses
    /// with `STATE_FULL` and a lagging consumer keeps retention from deleting events, the error
    /// names that consumer.
    pub async fn append(
        &self,
        stream: &str,
        expected: Expected,
        events: impl IntoIterator<Item = Event>,
    ) -> Result<u64> {
        self.check("stream", stream)?;
        let values = encode_all(events)?;
        if values.is_empty() {
            return Err(Error::invalid("an append needs at least one event"));
        }
        check_version(expected)?;
        let _turn = match expected {
            Expected::Any => Some(self.shared.queues[xxh3_64(stream.as_bytes()) as usize % QUEUES].lock().await),
            _ => None,
        };
        loop {
            let last = expected.version().unwrap_or_else(|| self.hint(stream));
            if self.write(self.keys().append(Txn::new(), stream, last, &values)).await? {
                return Ok(self.remember(stream, last + values.len() as u64));
            }
            self.require(stream, expected).await?;
        }
    }

    /// Returns the version of the stream's last event, or 0 if it has none.
    pub async fn version(&self, stream: &str) -> Result<u64> {
        self.check("stream", stream)?;
        let (keys, mut from) = (self.keys(), self.hint(stream));
        loop {
            let rest = GetOptions::range(keys.event(stream, from), format!("{}{stream}/:", keys.events()));
            match self.client.kv().get_with(rest.descending().limit(1).keys_only()).await?.kvs.first() {
                Some(last) => return Ok(self.remember(stream, keys.parse(&last.key)?.1)),
                None if from == 0 => return Ok(self.remember(stream, 0)),
                // The cached version is too high, because of a restore or a deletion. Search from
                // the start.
                None => from = 0,
            }
        }
    }

    /// Reads up to 1000 events starting at version `from`, or at the oldest remaining event if
    /// retention has deleted that version. The result is empty at the end of the stream.
    pub async fn read(&self, stream: &str, from: u64) -> Result<Vec<RecordedEvent>> {
        self.check("stream", stream)?;
        let events = self.page(stream, from, from.saturating_add(PAGE)).await?;
        if events.is_empty() { self.page(stream, from, VERSION_END).await } else { Ok(events) }
    }

    /// Computes the current state from all events of a stream.
    ///
    /// # Errors
    /// [`Error::NotFound`] if retention has deleted some of the events: use [`Streams::fold_from`].
    pub async fn fold<S>(&self, stream: &str, state: S, apply: impl FnMut(S, &RecordedEvent) -> S) -> Result<S> {
        self.fold_from(stream, state, apply, 0).await
    }

    /// Computes the state that a stream had at `version`.
    ///
    /// # Errors
    /// As [`Streams::fold`], and [`Error::NotFound`] if the stream hasn't reached that version.
    pub async fn fold_to<S>(
        &self,
        stream: &str,
        state: S,
        apply: impl FnMut(S, &RecordedEvent) -> S,
        version: u64,
    ) -> Result<S> {
        self.reached(stream, version).await?;
        self.fold_between(stream, state, apply, 0, version).await
    }

    /// Computes a stream's current state by applying the events after `version` to `state`, which
    /// must be the state at that version.
    ///
    /// # Errors
    /// As [`Streams::fold_to`].
    pub async fn fold_from<S>(
        &self,
        stream: &str,
        state: S,
        apply: impl FnMut(S, &RecordedEvent) -> S,
        version: u64,
    ) -> Result<S> {
        let last = self.reached(stream, version).await?;
        self.fold_between(stream, state, apply, version, last).await
    }

    /// Lists the consumers with their positions, including consumers that aren't running.
    pub async fn consumers(&self) -> Result<BTreeMap<String, Position>> {
        Ok(self.checkpoints().await?.into_iter().map(|(name, checkpoint)| (name, checkpoint.position)).collect())
    }

    pub(super) async fn checkpoints(&self) -> Result<BTreeMap<String, Checkpoint>> {
        check_name(&self.keys().name)?;
        let (prefix, mut consumers) = (self.keys().checkpoint(""), BTreeMap::new());
        let add = |kv: &KeyValue| {
            let name = String::from_utf8_lossy(&kv.key[prefix.len()..]).into_owned();
            consumers.insert(name, decode(kv)?);
            Ok(())
        };
        self.scan(&prefix, |options| options, add).await?;
        Ok(consumers)
    }

    async fn reached(&self, stream: &str, version: u64) -> Result<u64> {
        let last = self.version(stream).await?;
        if last < version {
            let message = format!("the stream {stream:?} has no version {version}: it is at version {last}");
            return Err(Error::NotFound { message });
        }
        Ok(last)
    }

    async fn fold_between<S>(
        &self,
        stream: &str,
        mut state: S,
        mut apply: impl FnMut(S, &RecordedEvent) -> S,
        mut done: u64,
        last: u64,
    ) -> Result<S> {
        while done < last {
            let first = done + 1;
            let events = self.page(stream, first, last.min(done + PAGE) + 1).await?;
            for (version, event) in (first..).zip(&events).take_while(|(version, event)| event.version() == *version) {
                (state, done) = (apply(state, event), version);
            }
            if done < first {
                let message = format!("version {first} of the stream {stream:?} was deleted; fold from a later state");
                return Err(Error::NotFound { message });
            }
        }
        Ok(state)
    }

    async fn page(&self, stream: &str, from: u64, end: u64) -> Result<Vec<RecordedEvent>> {
        if from >= VERSION_END {
            return Ok(Vec::new());
        }
        let keys = self.keys();
        let range = GetOptions::range(keys.event(stream, from), keys.event(stream, end)).limit(PAGE as u32);
        self.client.kv().get_with(range).await?.kvs.iter().map(|kv| self.decode(kv)).collect()
    }

    /// Sends a transaction that is applied at most once, and returns whether its comparisons held.
    async fn write(&self, txn: Txn) -> Result<bool> {
        let mut answer = self.session().await?.kv().txn(txn.clone()).await;
        if matches!(answer, Err(ClientError::SessionLost { .. })) {
            *self.shared.session.lock() = None;
            answer = self.session().await?.kv().txn(txn).await;
        }
        match answer {
            Ok(done) => Ok(done.succeeded),
            Err(ClientError::AnswerLost { succeeded, .. }) => Ok(succeeded),
            Err(ClientError::Refused { reason, mut message, mut metadata }) if reason == "STATE_FULL" => {
                if let Ok(Some(consumer)) = self.lagging().await {
                    message += &format!("; the consumer {consumer:?} lags most, and retention can't pass it");
                    metadata.insert("consumer".to_owned(), consumer);
                }
                Err(ClientError::Refused { reason, message, metadata }.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn session(&self) -> Result<Session> {
        let cached = self.shared.session.lock().clone().filter(Session::is_valid);
        if let Some(session) = cached {
            return Ok(session);
        }
        let session = self.client.open_session(SessionOptions::new()).await?;
        *self.shared.session.lock() = Some(session.clone());
        Ok(session)
    }

    /// Finds the consumer with the oldest position. Returns `None` if even that consumer has
    /// handled every event.
    async fn lagging(&self) -> Result<Option<String>> {
        let Some((name, at)) = self.consumers().await?.into_iter().min_by_key(|(_, at)| *at) else { return Ok(None) };
        let pending = GetOptions::prefix(self.keys().events()).created_in(at.revision..).keys_only().limit(1);
        Ok(self.client.kv().get_with(pending).await?.kvs.first().map(|_| name))
    }

    /// Visits all keys under a prefix that ends with a slash, page by page.
    pub(super) async fn scan(
        &self,
        prefix: &str,
        options: impl Fn(GetOptions) -> GetOptions,
        mut visit: impl FnMut(&KeyValue) -> Result<()>,
    ) -> Result<()> {
        // The prefix ends with `/`, and `0` is the next ASCII character, so this range covers
        // exactly the prefix.
        let (mut from, end) = (prefix.as_bytes().to_vec(), format!("{}0", prefix.trim_end_matches('/')));
        loop {
            let page = self.client.kv().get_with(options(GetOptions::range(&from, &end))).await?;
            page.kvs.iter().try_for_each(&mut visit)?;
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
            from = [&last.key[..], &[0]].concat();
        }
    }

    /// Fails unless the stream is at the expected version. Reading the version also refreshes the
    /// cache.
    pub(super) async fn require(&self, stream: &str, expected: Expected) -> Result<()> {
        let actual = self.version(stream).await?;
        match expected.version() {
            Some(expected) if expected != actual => Err(Error::Conflict {
                message: format!("the stream {stream:?} is at version {actual}, not at version {expected}"),
            }),
            _ => check_version(Expected::Version(actual)),
        }
    }

    pub(super) fn decode(&self, kv: &KeyValue) -> Result<RecordedEvent> {
        let (stream, version) = self.keys().parse(&kv.key)?;
        RecordedEvent::decode(stream, version, kv)
    }

    pub(super) fn hint(&self, stream: &str) -> u64 {
        self.shared.hints.lock().get(stream).copied().unwrap_or_default()
    }

    pub(super) fn remember(&self, stream: &str, version: u64) -> u64 {
        let mut hints = self.shared.hints.lock();
        if hints.len() >= HINTS_MAX {
            hints.clear();
        }
        hints.insert(stream.to_owned(), version);
        version
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.shared.keys
    }

    pub(super) fn check(&self, what: &str, id: &str) -> Result<()> {
        check_name(&self.keys().name).and_then(|()| check_id(what, id))
    }
}
