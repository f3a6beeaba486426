//! Streams an election's leader, and the values that it proclaims.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use ringfence_core::{
    EventKind, KeyVersion, Revision, Span,
    query::{Range, Select, Sort},
};
use ringfence_service::{
    Freshness, Header, Service,
    streams::WatchStream,
    watch::{Begin, Filter, Outbox, Step},
};
use tonic::Status;

use crate::{
    frontend::{header, key_value},
    proto::v3electionpb as pb,
    queue::status,
};

/// All keys of an election's candidates.
fn candidates(name: &[u8]) -> Span {
    Span::Prefix([name, b"/"].concat().into())
}

/// Reads the election's leader, which is the oldest key under the election's prefix. Also returns
/// the header of the state that was read.
///
/// # Errors
/// The status of the failed read.
pub async fn leader(service: &Service, name: &[u8]) -> Result<(Option<KeyVersion>, Header), Status> {
    let range = Range { sort: Sort::CreateRevision, limit: 1, ..Range::new(Select::Span(candidates(name))) };
    let (answer, header) = service.read_range(range, Freshness::Linearizable).await.map_err(status)?;
    Ok((answer.keys.into_iter().next(), header))
}

/// Follows an election: reports the leader, each value that it proclaims, and then the next leader.
pub struct Observer {
    service: Service,
    name: Bytes,
    outbox: Outbox,
    /// The observed leaders that are still to be sent to the client, each with its revision.
    unsent: VecDeque<(KeyVersion, Revision)>,
    /// The watch on the leader's key, or on all candidates' keys while there is no leader.
    watched: Option<WatchStream>,
}

impl Observer {
    /// Creates an observer of the election `name`.
    pub fn new(service: Service, name: Bytes, outbox: Outbox) -> Self {
        Self { service, name, outbox, unsent: VecDeque::new(), watched: None }
    }

    /// Returns the stream of observations, which ends at the first error.
    pub fn into_stream(self) -> BoxStream<'static, Result<pb::LeaderResponse, Status>> {
        stream::try_unfold(self, |mut observer| async { Ok(Some((observer.next().await?, observer))) }).boxed()
    }

    async fn next(&mut self) -> Result<pb::LeaderResponse, Status> {
        loop {
            if let Some((leader, revision)) = self.unsent.pop_front() {
                let header = header(self.service.header_at(revision));
                return Ok(pb::LeaderResponse { header, kv: Some(key_value(leader)) });
            }
            match self.watched.take() {
                Some(watch) => self.follow(watch).await?,
                None => self.read_leader().await?,
            }
        }
    }

    /// Reads the current leader, and starts watching for changes after the revision of that read.
    async fn read_leader(&mut self) -> Result<(), Status> {
        let (leader, at) = leader(&self.service, &self.name).await?;
        let span = leader.as_ref().map_or_else(|| candidates(&self.name), |leader| Span::Key(leader.key.clone()));
        self.watch(span, at.revision + 1).await?;
        self.unsent.extend(leader.map(|leader| (leader, at.revision)));
        Ok(())
    }

    async fn watch(&mut self, span: Span, from: Revision) -> Result<(), Status> {
        let filter = Filter { span, no_put: false, no_delete: false, prev_kv: false };
        let watch = WatchStream::open_into(self.outbox.clone(), &self.service, filter, Begin::At(from)).await;
        self.watched = Some(watch.map_err(status)?);
        Ok(())
    }

    /// Handles the watch's next events. If the leader's key is deleted or the watched revision is
    /// compacted, drops the watch, so that the leader is read again.
    async fn follow(&mut self, mut watch: WatchStream) -> Result<(), Status> {
        let Step::Events(changes) = watch.next(None).await else { return Ok(()) };
        let nobody_led = !matches!(watch.watching.filter().span, Span::Key(_));
        for event in changes.iter().flat_map(|change| watch.watching.select(change)) {
            if event.kind() == EventKind::Delete {
                return Ok(());
            }
            let leader = event.version();
            let (key, revision) = (leader.key.clone(), leader.mod_revision);
            self.unsent.push_back((leader, revision));
            if nobody_led {
                return self.watch(Span::Key(key), revision + 1).await;
            }
        }
        self.watched = Some(watch);
        Ok(())
    }
}
