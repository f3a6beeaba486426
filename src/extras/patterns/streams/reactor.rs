//! The work of a consumer while it holds its lock.

use std::{convert::Infallible, pin::pin, time::Duration};

use futures::future::BoxFuture;
use ringfence_client::{
    Compare, Error as ClientError, GetOptions, HeldLock, KeyValue, LockGuard, Op, OpResult, Revision, Txn,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    event::{EVENT_BYTES_MAX, RecordedEvent},
    feed::{Delivery, Feed},
    reactions::{Appends, HandlerError, Reactions, is_outage},
    records::{Checkpoint, Parked, Position, decode},
    store::Streams,
};
use crate::{
    error::{Error, Result},
    task::{backoff, catch_panic},
};

/// The longest pause between attempts. It is short because a failing event delays all later events.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// After this many attempts, about 6 s, the pauses grow to those of an outage.
const QUICK_ATTEMPTS: u32 = 10;
/// For events without reactions, the position is saved only after this many events or this much
/// time.
const UNSAVED_MAX: usize = 100;
const UNSAVED_TIME_MAX: Duration = Duration::from_secs(1);
const OUTAGE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often a consumer checks for requests to redeliver parked events, and how many requests it
/// reads at a time.
const AGAIN_PAUSE: Duration = Duration::from_secs(2);
const AGAIN_AT_ONCE: u32 = 1000;
const WHY_LETTERS_MAX: usize = 1000;

pub(super) type Handler =
    dyn Fn(RecordedEvent, HeldLock) -> BoxFuture<'static, Result<Reactions, HandlerError>> + Send + Sync;

/// Why a call of the handler failed.
enum Failure {
    Outage(String),
    Fault(String),
}

pub(super) struct Reactor<'a> {
    pub(super) streams: &'a Streams,
    pub(super) name: &'a str,
    /// The consumer's only stream, or `None` if it handles all.
    pub(super) stream: Option<&'a str>,
    pub(super) handler: &'a Handler,
    /// Reports the error that keeps the consumer from advancing, or `None` once the consumer
    /// advances again.
    pub(super) report: &'a (dyn Fn(Option<Error>) + Sync),
    pub(super) guard: &'a LockGuard,
    pub(super) saved: Checkpoint,
    /// The revision at which `saved` was written. Each write of the checkpoint is conditional on
    /// this revision, so a delayed duplicate of a write has no effect.
    pub(super) saved_in: Revision,
    /// The last failure of the event that the consumer repeats.
    pub(super) blocked: Option<Error>,
}

impl Reactor<'_> {
    pub(super) async fn run(mut self) -> Result<Infallible> {
        let (client, keys) = (&self.streams.client, self.streams.keys());
        let stored = client.kv().get(keys.checkpoint(self.name)).await?.ok_or_else(|| self.displaced())?;
        (self.saved, self.saved_in) = (decode(&stored)?, stored.mod_revision);
        let mut feed = Feed::new(client, keys.events(), self.saved.position);
        // The lock's previous owner may have crashed on one of the first events after the saved
        // position. So for those events, record each attempt before the handler runs.
        let mut suspects = UNSAVED_MAX;
        let mut check_at = Instant::now() + AGAIN_PAUSE;
        loop {
            let mut next = pin!(feed.next());
            let deliveries = loop {
                tokio::select! {
                    biased;
                    () = sleep_until(check_at) => {}
                    deliveries = &mut next => break deliveries?,
                }
                self.handle_requested().await?;
                check_at = Instant::now() + AGAIN_PAUSE;
            };
            let mut since = Instant::now();
            for (count, delivery) in (1..).zip(&deliveries) {
                self.handle(delivery, count <= suspects).await?;
                if self.blocked.take().is_some() {
                    (self.report)(None);
                }
                let is_due = count % UNSAVED_MAX == 0 || count == deliveries.len();
                if self.saved.position < delivery.next && (is_due || since.elapsed() > UNSAVED_TIME_MAX) {
                    self.save(Checkpoint::at(delivery.next), Txn::new()).await?;
                    since = Instant::now();
                }
            }
            suspects = 0;
        }
    }

    /// Calls the handler until its reactions are stored or the event is parked.
    async fn handle(&mut self, delivery: &Delivery, is_suspect: bool) -> Result<()> {
        let mut attempts = if self.saved.position == delivery.at { self.saved.attempts } else { 0 };
        let mut why = "the process ended or lost its lock while the handler ran".to_owned();
        let mut event = self.streams.decode(&delivery.kv);
        if let Err(error) = &event {
            match self.streams.keys().parse(&delivery.kv.key) {
                Ok((stream, _)) if self.stream.is_some_and(|own| own != stream) => return Ok(()),
                Ok(_) if self.streams.park_after.is_none() => {}
                // A malformed key belongs to no stream, so no stream's order depends on it.
                _ => return self.park(delivery, &error.to_string()).await,
            }
        }
        let mut outdated = Vec::new();
        while self.streams.park_after.is_none_or(|limit| attempts < limit) {
            if attempts > 0 {
                let pause_max = if attempts < QUICK_ATTEMPTS { PAUSE_MAX } else { OUTAGE_PAUSE_MAX };
                sleep(backoff(attempts, pause_max, self.guard.session().id())).await;
            }
            if is_suspect || attempts > 0 {
                let begun = Checkpoint { position: delivery.at, attempts: attempts.saturating_add(1) };
                self.save(begun, Txn::new()).await?;
            }
            if event.is_err() {
                // An operator may have corrected the record, or deleted it.
                let Some(stored) = self.streams.client.kv().get(&delivery.kv.key).await? else { return Ok(()) };
                event = self.streams.decode(&stored);
            }
            let reactions = match &event {
                Ok(event) => self.call_through_outages(event, attempts).await?,
                Err(error) => Err(error.to_string()),
            };
            why = match reactions {
                Ok(appends) if appends.is_empty() => return Ok(()),
                Ok(appends) => match self.store(delivery.next, &appends, Txn::new()).await {
                    Err(error @ (Error::Conflict { .. } | Error::Unreadable { .. } | Error::Invalid { .. })) => {
                        // A conflict with another writer doesn't count as a failed attempt, unless
                        // the handler expects the same outdated versions twice in a row.
                        let expected: Vec<_> = appends.values().filter_map(|one| one.expected.version()).collect();
                        if expected != outdated {
                            outdated = expected;
                            continue;
                        }
                        error.to_string()
                    }
                    stored => return stored,
                },
                Err(why) => why,
            };
            attempts = attempts.saturating_add(1);
            let key = String::from_utf8_lossy(&delivery.kv.key).into_owned();
            tracing::warn!(consumer = self.name, key, attempts, why, "a handler failed");
            self.blocked = Some(Error::Blocked { key, message: why.clone() });
            (self.report)(self.blocked.clone());
        }
        self.park(delivery, &why).await
    }

    /// Calls the handler, and repeats the call while it reports an outage. `attempts` is the number
    /// of failed attempts so far.
    async fn call_through_outages(&mut self, event: &RecordedEvent, attempts: u32) -> Result<Result<Appends, String>> {
        let mut outages = 0;
        let result = loop {
            let message = match self.call(event).await {
                Ok(appends) => break Ok(appends),
                Err(Failure::Fault(why)) => break Err(why),
                Err(Failure::Outage(why)) => why,
            };
            if self.saved.attempts > attempts {
                // Remove the record of this attempt. Otherwise each restart during the outage would
                // count as a failed attempt, and the event would end up parked.
                self.save(Checkpoint { attempts, ..self.saved }, Txn::new()).await?;
            }
            (self.report)(Some(Error::Outage { message }));
            outages += 1;
            sleep(backoff(outages, OUTAGE_PAUSE_MAX, self.guard.session().id())).await;
        };
        if outages > 0 {
            (self.report)(self.blocked.clone());
        }
        Ok(result)
    }

    /// Handles the parked events that an operator has asked to redeliver.
    async fn handle_requested(&mut self) -> Result<()> {
        let (kv, keys) = (self.streams.client.kv(), self.streams.keys());
        let prefix = keys.all_again(self.name);
        // Ignore errors, because the next check tries again. Outages are already reported by the
        // feed and the session.
        let Ok(requests) = kv.get_with(GetOptions::prefix(&prefix).limit(AGAIN_AT_ONCE)).await else { return Ok(()) };
        for request in requests.kvs {
            // Delete the request first, so that an event that crashes the process does so only
            // once.
            self.save(self.saved, Txn::new().then(Op::delete(&request.key))).await?;
            let key = [keys.all_parked(self.name).as_bytes(), &request.key[prefix.len()..]].concat();
            if let Some(record) = kv.get(key).await?
                && let Ok(parked) = decode(&record)
            {
                self.handle_again(record, parked).await?;
            }
        }
        Ok(())
    }

    /// Calls the handler for a parked event. On success, stores the reactions and unparks the event
    /// in one transaction. On failure, records the new error.
    async fn handle_again(&mut self, mut copy: KeyValue, mut parked: Parked) -> Result<()> {
        let key = std::mem::replace(&mut copy.key, parked.key.clone().into());
        (copy.value, copy.create_revision) = (parked.record.clone().into(), parked.position.revision);
        // Prefer the original, which an operator may have corrected. Use the parked copy if
        // retention has deleted the original.
        let original = self.streams.client.kv().get(&parked.key).await?;
        let reactions = match self.streams.decode(&original.unwrap_or(copy)) {
            Ok(event) => self.call_through_outages(&event, self.saved.attempts).await?,
            Err(error) => Err(error.to_string()),
        };
        let why = match reactions {
            Ok(appends) => match self.store(self.saved.position, &appends, Txn::new().then(Op::delete(&key))).await {
                Err(error @ (Error::Conflict { .. } | Error::Unreadable { .. } | Error::Invalid { .. })) => {
                    error.to_string()
                }
                stored => return stored,
            },
            Err(why) => why,
        };
        parked.why = why.chars().take(WHY_LETTERS_MAX).collect();
        tracing::error!(consumer = self.name, key = parked.key, why = parked.why, "an event stays parked");
        let put = Op::put(&key, serde_json::to_vec(&parked).map_err(|why| Error::invalid(why.to_string()))?);
        self.save(self.saved, Txn::new().when(Compare::exists(&key)).then(put)).await.map(drop)
    }

    async fn call(&self, event: &RecordedEvent) -> Result<Appends, Failure> {
        let within = self.streams.within;
        match timeout(within, catch_panic(async { (self.handler)(event.clone(), self.guard.handle()).await })).await {
            Ok(Ok(Ok(reactions))) => reactions.encode().map_err(|error| Failure::Fault(error.to_string())),
            Ok(Ok(Err(error))) if is_outage(&*error) => Err(Failure::Outage(error.to_string())),
            Ok(Ok(Err(error))) => Err(Failure::Fault(error.to_string())),
            Ok(Err(panic)) => Err(Failure::Fault(format!("the handler panicked: {panic}"))),
            Err(_) => Err(Failure::Fault(format!("the handler didn't return within {within:?}"))),
        }
    }

    /// Stores the reactions and the position `next` in one transaction, together with the
    /// operations of `also`.
    async fn store(&mut self, next: Position, appends: &Appends, also: Txn) -> Result<()> {
        let streams = self.streams;
        let checkpoint = Checkpoint::at(next);
        #[cfg(madsim)]
        ringfence_probes::plant!(PlaceApart => let checkpoint = self.saved);
        loop {
            let (mut txn, mut versions) = (also.clone(), Vec::new());
            for (stream, append) in appends {
                let last = append.expected.version().unwrap_or_else(|| streams.hint(stream));
                txn = streams.keys().append(txn, stream, last, &append.values);
                versions.push((stream, last.saturating_add(append.values.len() as u64)));
            }
            if self.save(checkpoint, txn).await? {
                for (stream, version) in versions {
                    streams.remember(stream, version);
                }
                return Ok(());
            }
            for (stream, append) in appends {
                streams.require(stream, append.expected).await?;
            }
        }
    }

    async fn park(&mut self, delivery: &Delivery, why: &str) -> Result<()> {
        let Delivery { kv, at, next } = delivery;
        let parked = Parked {
            position: *at,
            key: String::from_utf8_lossy(&kv.key).into_owned(),
            // Truncate the copy. A record can be longer than this only if another program wrote it.
            record: String::from_utf8_lossy(&kv.value[..kv.value.len().min(2 * EVENT_BYTES_MAX)]).into_owned(),
            why: why.chars().take(WHY_LETTERS_MAX).collect(),
        };
        let record = serde_json::to_vec(&parked).map_err(|why| Error::invalid(why.to_string()))?;
        let txn = Txn::new().then(Op::put(self.streams.keys().parked(self.name, *at), record));
        self.save(Checkpoint::at(*next), txn).await?;
        tracing::error!(consumer = self.name, key = parked.key, why = parked.why, "an event was parked");
        Ok(())
    }

    /// Stores the checkpoint as part of `txn`, and returns whether the comparisons of `txn` held.
    /// Keeps retrying after refusals, such as a full state or a missing permission.
    async fn save(&mut self, checkpoint: Checkpoint, txn: Txn) -> Result<bool> {
        let mut failures = 0;
        loop {
            let error = match self.try_save(checkpoint, txn.clone()).await {
                Err(error @ ClientError::Refused { .. }) => error,
                result => return Ok(result.inspect(|_| (self.report)(self.blocked.clone()))?),
            };
            (self.report)(Some(error.into()));
            if self.saved.attempts > 0 {
                // Reset the stored count of attempts, so that restarts during this wait don't park
                // the event.
                self.try_save(Checkpoint::at(self.saved.position), Txn::new()).await?;
            }
            failures += 1;
            sleep(backoff(failures, PAUSE_MAX, self.guard.session().id())).await;
        }
    }

    async fn try_save(&mut self, checkpoint: Checkpoint, txn: Txn) -> Result<bool, ClientError> {
        let keys = self.streams.keys();
        let key = keys.checkpoint(self.name);
        let fenced = Txn::new()
            .when_holds(keys.lock(self.name), self.guard.token())
            .when(Compare::mod_revision(&key).equals(self.saved_in))
            .then(Op::txn(txn.then(Op::put(&key, checkpoint.encode()))));
        let done = self.guard.session().kv().txn(fenced).await?;
        let Some(OpResult::Txn(inner)) = done.results.first() else { return Err(self.displaced()) };
        if inner.succeeded {
            (self.saved, self.saved_in) = (checkpoint, done.revision);
        }
        Ok(inner.succeeded)
    }

    fn displaced(&self) -> ClientError {
        let message = format!("the consumer {:?} has lost its lock, or its position was changed", self.name);
        ClientError::NotHeld { token: self.guard.token(), message }
    }
}
