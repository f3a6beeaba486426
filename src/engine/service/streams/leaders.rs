//! The leaders of an election as a stream.

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::query::{Queue, QueueAnswer};

use crate::{Freshness, Header, Leaving, Service, ServiceError, watch::Signal};

/// Follows an election. A slow reader skips to the newest leader.
pub struct LeaderStream {
    service: Service,
    query: Queue,
    signal: Signal,
    leaving: BoxFuture<'static, Leaving>,
    /// The token and modification revision of the leader that was last returned. `None` means that
    /// nothing was returned yet. `Some(None)` means that there was no leader.
    last: Option<Option<(u64, u64)>>,
}

impl LeaderStream {
    /// Opens the stream at a state that includes every acknowledged write.
    pub async fn open(service: &Service, name: Bytes) -> Result<Self, ServiceError> {
        let query = Queue { name: name.clone(), limit: 1 };
        service.read(&query, Freshness::Linearizable).await?;
        let signal = service.member().hub.queue(name);
        Ok(Self { service: service.clone(), query, signal, leaving: service.leaving(), last: None })
    }

    /// Returns the election's queue. The first call returns at once, and each later call waits
    /// until the leader or the leader's value changes. Cancel safe.
    ///
    /// # Errors
    /// Fails if this member is leaving, or if the caller lost its permission. Don't call this
    /// method again after an error.
    pub async fn next(&mut self) -> Result<(QueueAnswer, Header), ServiceError> {
        loop {
            let (queue, header) = self.service.look_again(&self.query)?;
            let leader = queue.owners.first().map(|leader| (leader.token, leader.mod_revision));
            if self.last.replace(leader) != Some(leader) {
                return Ok((queue, header));
            }
            tokio::select! {
                biased;
                why = &mut self.leaving => return Err(why.into()),
                () = self.signal.raised() => {}
            }
        }
    }
}
