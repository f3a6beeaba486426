//! Follows events without a stored position, and notices those that retention has deleted.

use ringfence_client::{Error as ClientError, GetOptions, KeyValue, Revision};

use super::{
    event::RecordedEvent,
    feed::{Delivery, Feed},
    records::{Cut, Position},
    store::Streams,
};
use crate::error::{Error, Result};

/// Reads the events of all streams in order. Created by [`Streams::follow`].
pub struct Follower {
    streams: Streams,
    feed: Feed,
    only: Option<String>,
    /// Trims up to this revision cost the follower nothing. `None` until a follower that begins
    /// with the oldest event has read its first page.
    began: Option<Revision>,
}

impl Streams {
    /// Follows all events from a position on; `Position::default()` stands for the oldest stored
    /// event. Unlike a consumer, a follower stores nothing in the cluster, and doesn't keep
    /// retention from deleting events.
    pub fn follow(&self, from: Position) -> Follower {
        let feed = Feed::new(&self.client, self.keys().events(), from);
        Follower { streams: self.clone(), feed, only: None, began: (from != Position::default()).then_some(0) }
    }
}

impl Follower {
    /// Leaves out the events of all other streams, and ignores their retention.
    #[must_use]
    pub fn only(self, stream: impl Into<String>) -> Self {
        Self { only: Some(stream.into()), ..self }
    }

    /// Waits for the next events, and returns each with its position. For a malformed record, an
    /// error is returned instead of the event. Cancel safe.
    ///
    /// # Errors
    /// [`Error::NotFound`] if retention has deleted an event that the follower has yet to return.
    /// An invalid name, and the errors of a read or a watch. The next call continues at the same
    /// position.
    pub async fn next_events(&mut self) -> Result<Vec<(Position, Result<RecordedEvent>)>> {
        crate::check_name(&self.streams.keys().name)?;
        loop {
            let mut deliveries = match self.feed.reads_pages() {
                true => match self.page().await {
                    Err(Error::Client(ClientError::Compacted { .. })) => continue,
                    page => page?,
                },
                // A watch also delivers the events that are deleted by now.
                false => self.feed.next().await.inspect_err(|_| self.feed.return_to_pages())?,
            };
            deliveries.retain(|one| self.streams.keys().parse(&one.kv.key).map_or(true, |(its, _)| self.wants(its)));
            if !deliveries.is_empty() {
                return Ok(deliveries.iter().map(|one| (one.at, self.streams.decode(&one.kv))).collect());
            }
        }
    }

    fn wants(&self, stream: &str) -> bool {
        self.only.as_deref().is_none_or(|only| only == stream)
    }

    async fn page(&mut self) -> Result<Vec<Delivery>> {
        let from = self.feed.position();
        let mut page = self.feed.read_page().await?;
        let cuts = self.cuts(from.revision, page.revision).await?;
        let began = *self.began.get_or_insert(page.revision);
        let last = page.kvs.last().filter(|_| page.more).map_or(Revision::MAX, |kv| kv.create_revision);
        // A trim may split a revision. Placeholders then keep the indexes of its other events.
        for (stream, cut, _) in cuts.iter().filter(|(_, cut, _)| cut.revision <= last) {
            let mut placeholder = KeyValue::default();
            placeholder.key = self.streams.keys().event(stream, 0).into();
            placeholder.create_revision = cut.revision;
            page.kvs.extend(std::iter::repeat_n(placeholder, cut.events.into()));
        }
        for (stream, cut, _) in cuts.iter().filter(|(stream, _, trimmed)| *trimmed > began && self.wants(stream)) {
            let key = self.streams.keys().event(stream, 0);
            let is_up_to_cut = |kv: &&KeyValue| kv.create_revision == cut.revision && kv.key <= key.as_bytes();
            if cut.revision > from.revision || page.kvs.iter().filter(is_up_to_cut).count() > from.index {
                let message = format!("the stream {stream:?} was trimmed, and has lost events after this position");
                return Err(Error::NotFound { message });
            }
        }
        let mut deliveries = self.feed.deliver_page(page);
        deliveries.retain(|one| one.kv.version > 0);
        Ok(deliveries)
    }

    /// Lists the streams that had lost events of revision `from` or later by revision `at`, each
    /// with its cut and the revision of its last trim.
    async fn cuts(&self, from: Revision, at: Revision) -> Result<Vec<(String, Cut, Revision)>> {
        let prefix = self.streams.keys().cut("");
        let mut cuts = Vec::new();
        let add = |kv: &KeyValue| {
            let stream = String::from_utf8_lossy(&kv.key[prefix.len()..]).into_owned();
            cuts.push((stream, Cut::decode(kv)?, kv.mod_revision));
            Ok(())
        };
        self.streams.scan(&prefix, |all: GetOptions| all.modified_in(from..).at_revision(at), add).await?;
        cuts.retain(|(_, cut, _)| cut.revision >= from);
        Ok(cuts)
    }
}

impl std::fmt::Debug for Follower {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Follower").field(&self.feed.position()).finish()
    }
}
