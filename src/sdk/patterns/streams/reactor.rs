//! The work of a consumer while it holds its lock.

use std::{convert::Infallible, time::Duration};

use futures::future::BoxFuture;
use ringfence_client::{Compare, Error as ClientError, LockGuard, Op, OpResult, Revision, Txn};
use tokio::time::{Instant, sleep, timeout};

use super::{
    event::{EVENT_BYTES_MAX, RecordedEvent},
    feed::{Delivery, Feed},
    reactions::{Appends, HandlerError, Reactions},
    records::{Checkpoint, Parked, decode},
    store::Streams,
};
use crate::{
    error::{Error, Result},
    task::{backoff, catch_panic},
};

const ATTEMPTS_MAX: u32 = 10;
/// Later events wait while one fails, so the pauses stay short: about 6 s for all attempts.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Events without reactions share one write of the position, up to this number and this time.
const UNSAVED_MAX: usize = 100;
const UNSAVED_TIME_MAX: Duration = Duration::from_secs(1);
const WHY_LETTERS_MAX: usize = 1000;

pub(super) type Handler = dyn Fn(RecordedEvent) -> BoxFuture<'static, Result<Reactions, HandlerError>> + Send + Sync;

pub(super) struct Reactor<'a> {
    pub(super) streams: &'a Streams,
    pub(super) name: &'a str,
    pub(super) handler: &'a Handler,
    /// Publishes why the consumer can't advance, or that it can again.
    pub(super) report: &'a (dyn Fn(Option<Error>) + Sync),
    pub(super) guard: &'a LockGuard,
    pub(super) saved: Checkpoint,
    /// The revision that wrote `saved`. Each write compares it, so a late duplicate has no effect.
    pub(super) saved_in: Revision,
}

impl Reactor<'_> {
    pub(super) async fn run(mut self) -> Result<Infallible> {
        let (client, keys) = (&self.streams.client, self.streams.keys());
        let stored = client.kv().get(keys.checkpoint(self.name)).await?.ok_or_else(|| self.displaced())?;
        (self.saved, self.saved_in) = (decode(&stored)?, stored.mod_revision);
        let mut feed = Feed::new(client, keys.events(), self.saved.position);
        // One of the first stored events may have killed the previous owner.
        let mut suspects = UNSAVED_MAX;
        loop {
            let deliveries = feed.next().await?;
            let mut since = Instant::now();
            for (count, delivery) in (1..).zip(&deliveries) {
                self.handle(delivery, count <= suspects).await?;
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
        let event = match self.streams.decode(&delivery.kv) {
            Ok(event) => event,
            Err(error) => return self.park(delivery, &error.to_string()).await,
        };
        let mut attempts = if self.saved.position == delivery.at { self.saved.attempts } else { 0 };
        let mut why = "the process ended or lost its lock while the handler ran".to_owned();
        let mut outdated = Vec::new();
        while attempts < ATTEMPTS_MAX {
            if attempts > 0 {
                sleep(backoff(attempts, PAUSE_MAX, self.guard.session().id())).await;
            }
            if is_suspect || attempts > 0 {
                self.save(Checkpoint { position: delivery.at, attempts: attempts + 1 }, Txn::new()).await?;
            }
            why = match self.call(&event).await {
                Ok(appends) if appends.is_empty() => return Ok(()),
                Ok(appends) => match self.store(delivery, &appends).await {
                    Err(error @ (Error::Conflict { .. } | Error::Unreadable { .. } | Error::Invalid { .. })) => {
                        // Losing a race is no failure, but repeating an outdated expectation is.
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
            attempts += 1;
            tracing::warn!(consumer = self.name, stream = event.stream(), attempts, why, "a handler failed");
        }
        self.park(delivery, &why).await
    }

    async fn call(&self, event: &RecordedEvent) -> Result<Appends, String> {
        let within = self.streams.within;
        match timeout(within, catch_panic(async { (self.handler)(event.clone()).await })).await {
            Ok(Ok(Ok(reactions))) => reactions.encode().map_err(|error| error.to_string()),
            Ok(Ok(Err(error))) => Err(error.to_string()),
            Ok(Err(panic)) => Err(format!("the handler panicked: {panic}")),
            Err(_) => Err(format!("the handler didn't return within {within:?}")),
        }
    }

    async fn store(&mut self, delivery: &Delivery, appends: &Appends) -> Result<()> {
        let streams = self.streams;
        let checkpoint = Checkpoint::at(delivery.next);
        #[cfg(madsim)]
        let checkpoint = if ringfence_probes::on(ringfence_probes::Bug::PlaceApart) { self.saved } else { checkpoint };
        loop {
            let (mut txn, mut versions) = (Txn::new(), Vec::new());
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
            // Only records that other programs wrote can be longer.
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
    /// Waits out refusals such as a full state or a missing right.
    async fn save(&mut self, checkpoint: Checkpoint, txn: Txn) -> Result<bool> {
        let mut failures = 0;
        loop {
            let error = match self.try_save(checkpoint, txn.clone()).await {
                Err(error @ ClientError::Refused { .. }) => error,
                result => return Ok(result.inspect(|_| (self.report)(None))?),
            };
            (self.report)(Some(error.into()));
            if self.saved.attempts > 0 {
                // Restarts during this wait are not the event's fault, and must not park it.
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
