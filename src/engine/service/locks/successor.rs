//! Tells an election's leader that a candidate with a higher priority is next. The leader decides
//! whether to resign. The server never removes it by force, because the removed leader would still
//! act as the leader until its lease ended.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::{ClaimView, Refusal, Token, query::Queue};
use ringfence_proto::claims::priority_of;
use tokio::time::sleep;

use crate::{
    calls::service::{Freshness, Service},
    errors::Result,
    watch::Signal,
};

impl Service {
    /// Returns the first waiter, once that waiter has outranked the leader for the duration
    /// `after`. `token` identifies the leader. A leader without a priority has priority 0.
    ///
    /// # Errors
    /// [`Refusal::TokenStale`] if `token` isn't the leader's token, or stops being it. Otherwise as
    /// [`Service::read`].
    pub fn await_successor(&self, name: Bytes, token: Token, after: Duration) -> BoxFuture<'_, Result<ClaimView>> {
        Box::pin(async move {
            self.read(&Queue { name: name.clone(), limit: 1 }, Freshness::Linearizable).await?;
            tokio::select! {
                biased;
                why = self.member().leaving() => Err(why.into()),
                found = successor(self, name, token, after) => found,
            }
        })
    }
}

/// Does the work of [`Service::await_successor`]. This member must have applied the grant of
/// `token`.
pub(crate) async fn successor(service: &Service, name: Bytes, token: Token, after: Duration) -> Result<ClaimView> {
    let signal = service.member().hub.queue_order(name.clone());
    let mut rivals = Rivals { service, query: Queue { name, limit: 1 }, token, signal };
    loop {
        let Some(rival) = rivals.first()? else {
            rivals.signal.raised().await;
            continue;
        };
        let pause = service.member().hub.probation.left(&rival);
        if !pause.is_zero() {
            rivals.signal.raised_within(pause).await;
            continue;
        }
        tokio::select! {
            biased;
            replaced = rivals.replaced(&rival) => replaced?,
            () = sleep(after) => return Ok(rival),
        }
    }
}

/// Watches the candidates that wait behind an election's leader.
struct Rivals<'a> {
    service: &'a Service,
    query: Queue,
    token: Token,
    signal: Signal,
}

impl Rivals<'_> {
    /// The first waiter, if it outranks the leader.
    fn first(&self) -> Result<Option<ClaimView>> {
        let (queue, _) = self.service.look_again(&self.query)?;
        let leader = queue.owners.first().filter(|leader| leader.token == self.token);
        let priority = priority_of(&leader.ok_or(Refusal::TokenStale { token: self.token })?.suffix).unwrap_or(0);
        Ok(queue.waiters.into_iter().next().filter(|first| priority_of(&first.suffix) > Some(priority)))
    }

    /// Waits until this rival is no longer the first waiter.
    async fn replaced(&mut self, rival: &ClaimView) -> Result<()> {
        while self.first()?.is_some_and(|first| first.token == rival.token) {
            self.signal.raised().await;
        }
        Ok(())
    }
}
