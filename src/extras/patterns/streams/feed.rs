//! Delivers all events from a given position: first the stored events, page by page, and then new
//! events from a watch.
//!
//! The feed always reads pages first. A watch from an old revision could fail because that revision
//! was compacted, or could replay events that have since been deleted.

use ringfence_client::{
    Client, Error, GetOptions, KeyValue, RangeResult, Result, SortBy, WatchItem, WatchOptions, Watcher,
};

use super::records::Position;

/// An event's record, with the positions before and after it.
pub(super) struct Delivery {
    pub(super) kv: KeyValue,
    pub(super) at: Position,
    pub(super) next: Position,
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

    pub(super) fn position(&self) -> Position {
        self.next
    }

    pub(super) fn reads_pages(&self) -> bool {
        matches!(self.source, Source::Pages)
    }

    pub(super) fn return_to_pages(&mut self) {
        self.source = Source::Pages;
    }

    /// Returns the next events, possibly none. The first call returns only events that were already
    /// stored.
    pub(super) async fn next(&mut self) -> Result<Vec<Delivery>> {
        let result = match &mut self.source {
            Source::Pages => self.read_page().await.map(|page| self.deliver_page(page)),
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
            self.return_to_pages();
            return Ok(Vec::new());
        }
        result
    }

    /// Reads the stored events of the next revisions.
    pub(super) async fn read_page(&mut self) -> Result<RangeResult> {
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
        Ok(page)
    }

    pub(super) fn deliver_page(&mut self, page: RangeResult) -> Vec<Delivery> {
        let deliveries = self.deliver(page.kvs);
        if !page.more {
            self.next = self.next.max(Position { revision: page.revision + 1, index: 0 });
            self.source = Source::CaughtUp;
        }
        deliveries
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
