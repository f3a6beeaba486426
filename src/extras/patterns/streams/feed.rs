//! Delivers all events from a given position: first the stored events, page by page, and then new
//! events from a watch.
//!
//! The feed always reads pages first. A watch from an old revision could fail because that revision
//! was compacted, or could replay events that have since been deleted.

use ringfence_client::{Client, Error, GetOptions, KeyValue, Result, SortBy, WatchItem, WatchOptions, Watcher};

use super::{event::RecordedEvent, records::Position, store::Streams};

/// An event's record, with the positions before and after it.
pub(super) struct Delivery {
    pub(super) kv: KeyValue,
    pub(super) at: Position,
    pub(super) next: Position,
}

/// Reads the events of all streams in order. Created by [`Streams::follow`].
pub struct Follower {
    streams: Streams,
    feed: Feed,
}

impl Streams {
    /// Follows all events from a position on. Unlike a consumer, a follower stores nothing in the
    /// cluster, and doesn't keep retention from deleting events.
    pub fn follow(&self, from: Position) -> Follower {
        Follower { streams: self.clone(), feed: Feed::new(&self.client, self.keys().events(), from) }
    }
}

impl Follower {
    /// Waits for the next events, and returns each with its position. For a malformed record, an
    /// error is returned instead of the event. Cancel safe.
    ///
    /// # Errors
    /// An invalid name, and the errors of a read or a watch. The next call continues at the same
    /// position.
    pub async fn next_events(&mut self) -> crate::Result<Vec<(Position, crate::Result<RecordedEvent>)>> {
        crate::check_name(&self.streams.keys().name)?;
        loop {
            let deliveries = self.feed.next().await.inspect_err(|_| self.feed.source = Source::Pages)?;
            if !deliveries.is_empty() {
                return Ok(deliveries.iter().map(|one| (one.at, self.streams.decode(&one.kv))).collect());
            }
        }
    }
}

impl std::fmt::Debug for Follower {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Follower").field(&self.feed.next).finish()
    }
}

pub(super) struct Feed {
    client: Client,
    prefix: String,
    next: Position,
    source: Source,
}

enum Source {
    Pages,
    CaughtUp,
    Watch(Watcher),
}

impl Feed {
    pub(super) fn new(client: &Client, prefix: String, from: Position) -> Self {
        Self { client: client.clone(), prefix, next: from, source: Source::Pages }
    }

    /// Returns the next events, possibly none. The first call returns only events that were already
    /// stored.
    pub(super) async fn next(&mut self) -> Result<Vec<Delivery>> {
        let result = match &mut self.source {
            Source::Pages => self.page().await,
            Source::CaughtUp => {
                let options = WatchOptions::prefix(&self.prefix).from_revision(self.next.revision).no_delete();
                self.client.watch(options).await.map(|watcher| {
                    self.source = Source::Watch(watcher);
                    Vec::new()
                })
            }
            Source::Watch(watcher) => watcher.next().await.ok_or(Error::Closed)?.map(|item| {
                let WatchItem::Events(events) = item else { return Vec::new() };
                // Deliver only newly created keys. An operator's correction of a record isn't a new
                // event.
                self.deliver(events.into_iter().map(|event| event.kv).filter(|kv| kv.version == 1).collect())
            }),
        };
        if matches!(result, Err(Error::Compacted { .. } | Error::TooSlow { .. })) {
            self.source = Source::Pages;
            return Ok(Vec::new());
        }
        result
    }

    async fn page(&mut self) -> Result<Vec<Delivery>> {
        let options = GetOptions::prefix(&self.prefix).created_in(self.next.revision..).sort_by(SortBy::CreateRevision);
        let mut page = self.client.kv().get_with(options).await?;
        if page.more {
            // Drop the events of the page's last revision, because more of them may be on the next
            // page. The page's first revision is always complete, because a page is large enough
            // for any transaction.
            let last = page.kvs.last().map_or(0, |kv| kv.create_revision);
            let whole = page.kvs.partition_point(|kv| kv.create_revision < last);
            if whole > 0 {
                page.kvs.truncate(whole);
            }
        }
        let deliveries = self.deliver(page.kvs);
        if !page.more {
            self.next = self.next.max(Position { revision: page.revision + 1, index: 0 });
            self.source = Source::CaughtUp;
        }
        Ok(deliveries)
    }

    /// Assigns positions to the events, and skips the events before the feed's position. `kvs` must
    /// contain every event of each of its revisions.
    fn deliver(&mut self, mut kvs: Vec<KeyValue>) -> Vec<Delivery> {
        kvs.sort_by(|one, other| (one.create_revision, &one.key).cmp(&(other.create_revision, &other.key)));
        let mut deliveries = Vec::with_capacity(kvs.len());
        for together in kvs.chunk_by(|one, other| one.create_revision == other.create_revision) {
            for (index, kv) in together.iter().enumerate() {
                let at = Position { revision: kv.create_revision, index };
                let next = match index + 1 < together.len() {
                    true => Position { index: index + 1, ..at },
                    false => Position { revision: at.revision + 1, index: 0 },
                };
                if at >= self.next {
                    deliveries.push(Delivery { kv: kv.clone(), at, next });
                }
                self.next = self.next.max(next);
            }
        }
        deliveries
    }
}
