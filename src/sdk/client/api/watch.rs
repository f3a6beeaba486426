//! Watches: committed changes, each once and in order.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::Stream;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

use super::{
    feed::Feed,
    follower::{Follower, Signals, Step},
    options::WatchOptions,
    types::WatchItem,
};
use crate::{
    call::{Backoff, Error, Result, Revision},
    session::Client,
};

/// Maximum number of unread items. When this many are waiting, the client stops reading the stream,
/// and the server waits.
const ITEMS_WAITING_MAX: usize = 16;

/// A stream of changes that resumes by itself after a connection or a member fails. No event is
/// lost or duplicated. From [`Client::watch`](crate::Client::watch). Also a [`futures::Stream`].
/// Dropping the watcher ends the watch.
///
/// Watches share a connection, but each has its own stream, so a watch that isn't read doesn't
/// delay other watches.
#[derive(Debug)]
pub struct Watcher {
    items: Feed<Step>,
    next: Revision,
    progress: AtomicBool,
    signals: Arc<Signals>,
}

impl Client {
    /// Like [`Client::watch`], but waits through any outage, as when a service starts before its
    /// cluster.
    ///
    /// # Errors
    /// As [`Client::watch`], except for [`Error::Unavailable`].
    pub async fn watch_when_available(&self, options: WatchOptions) -> Result<Watcher> {
        let mut backoff = Backoff::new(&self.dispatcher().retry);
        let mut has_warned = false;
        loop {
            match self.watch(options.clone()).await {
                Err(error @ Error::Unavailable { .. }) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!(%error, "the wait goes on");
                }
                Err(Error::Unavailable { .. }) => sleep(backoff.pause()).await,
                started => return started,
            }
        }
    }

    /// Starts a watch, and waits until it is established. The watcher sees every change made after
    /// this call returns.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let mut watcher = client.watch(WatchOptions::prefix("config/")).await?;
    /// while let Some(item) = watcher.next().await {
    ///     if let WatchItem::Events(events) = item? {
    ///         events.iter().for_each(|event| println!("{:?} {:?}", event.kind, event.kv.key));
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Compacted`] if the start revision was compacted; refusals; [`Error::Unavailable`].
    pub async fn watch(&self, options: WatchOptions) -> Result<Watcher> {
        if options.snapshot && options.start != 0 {
            return Err(Error::InvalidArgument {
                message: "a watch begins with a snapshot or at a revision, not with both".to_owned(),
            });
        }
        let progress = AtomicBool::new(options.progress.is_some());
        let (sender, items) = mpsc::channel(crate::wire::tunable("client-watch-items", ITEMS_WAITING_MAX));
        let (ready, in_place) = oneshot::channel();
        let follower = Follower::new(self.dispatcher().clone(), options, sender, ready);
        let signals = follower.signals.clone();
        tokio::spawn(follower.run());
        let deadline = self.out_of_time().saturating_duration_since(Instant::now());
        let next = match timeout(deadline, in_place).await {
            Ok(Ok(started)) => started?,
            Ok(Err(_)) => return Err(Error::Closed),
            Err(_) => {
                let cause = signals.cause.lock().get().map(|(_, cause)| format!(": {cause}")).unwrap_or_default();
                return Err(Error::Unavailable {
                    message: format!("watch: not established within {deadline:?}{cause}"),
                });
            }
        };
        Ok(Watcher { items: Feed::new(items), next, progress, signals })
    }
}

impl Watcher {
    /// Returns the next item, or `None` after an error or [`Watcher::close`]. Keeps retrying during
    /// outages. Cancel safe: nothing is lost when the future is dropped.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the history that the watch needs in order to resume was compacted,
    /// or [`Error::TooSlow`] if the watch fell that far behind because the caller read too slowly.
    /// In both cases, a watch that began with a snapshot doesn't fail, but starts over with a new
    /// snapshot. The cluster may also refuse the watch. Any error ends the watch.
    pub async fn next(&mut self) -> Option<Result<WatchItem>> {
        std::future::poll_fn(|context| self.poll(context)).await
    }

    /// The revision at which a new watch must start in order to continue this watch. All events of
    /// earlier revisions were delivered. Returns 0 while a snapshot is incomplete.
    pub fn next_revision(&self) -> Revision {
        self.next
    }

    /// Asks the member for a progress report now, ahead of the next regular report. From this call
    /// on, the watcher yields [`WatchItem::Progress`].
    ///
    /// A member that has events to send sends the events instead of a report, and a member that
    /// lags reports an earlier revision. Ask again until [`Watcher::next_revision`] is past the
    /// revision that you need.
    pub fn request_progress(&self) {
        self.progress.store(true, Ordering::Relaxed);
        self.signals.wants_progress.notify_one();
    }

    /// Ends the watch, and discards unread items.
    pub fn close(&mut self) {
        self.items.close();
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<WatchItem>>> {
        loop {
            let Some(step) = std::task::ready!(self.items.poll(context)?) else { return Poll::Ready(None) };
            self.next = step.next;
            if *self.progress.get_mut() || !matches!(step.item, WatchItem::Progress(_)) {
                return Poll::Ready(Some(Ok(step.item)));
            }
        }
    }
}

impl Stream for Watcher {
    type Item = Result<WatchItem>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll(context)
    }
}
