//! Decides when a connection's request starts: at once, after others, or never.

use std::sync::Arc;

use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::request::{self, RequestBody};
use crate::{
    budget::Budget,
    limits::{LASTING_CALLS_MAX, RENEWAL_BYTES_MAX, RENEWALS_MAX, STREAMS_PER_CONNECTION_MAX, UNREAD_BYTES_MAX},
    turns::Turns,
};

/// Which of a connection's limits applies to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A call that ends by itself. Beyond the limit, it waits for the earlier ones.
    Short,
    /// A stream, or a wait for other clients. Beyond the limit, it is refused.
    Lasting,
    /// A call that keeps sessions alive. It has slots and a budget that no other call can take.
    Renewal,
}

/// The memory that all connections of a port share: for renewals, and for other requests.
#[derive(Clone)]
pub struct Shared(Arc<Semaphore>, Arc<Semaphore>);

impl Shared {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(RENEWAL_BYTES_MAX)), Arc::new(Semaphore::new(UNREAD_BYTES_MAX)))
    }
}

/// One connection's free slots and memory.
pub struct Admission {
    short: Arc<Semaphore>,
    lasting: Arc<Semaphore>,
    renewals: Arc<Semaphore>,
    renewal_budget: Budget,
    budget: Budget,
    turns: Turns,
}

impl Admission {
    pub fn new(Shared(for_renewals, for_others): Shared, turns: Turns) -> Self {
        let slots = |count| Arc::new(Semaphore::new(count));
        Self {
            short: slots(STREAMS_PER_CONNECTION_MAX as usize),
            lasting: slots(LASTING_CALLS_MAX),
            renewals: slots(RENEWALS_MAX),
            renewal_budget: Budget::new(for_renewals, RENEWAL_BYTES_MAX),
            budget: Budget::new(for_others, UNREAD_BYTES_MAX),
            turns,
        }
    }

    pub fn budget(&self, kind: Kind) -> &Budget {
        if kind == Kind::Renewal { &self.renewal_budget } else { &self.budget }
    }

    /// Waits until a call may start, and returns its body and slot. A unary call first receives
    /// its whole message. If that fails, its handler gets the error as the body, and words it.
    pub async fn admit(
        &self,
        kind: Kind,
        is_unary: bool,
        body: Incoming,
    ) -> Result<(RequestBody, Option<OwnedSemaphorePermit>), Status> {
        let budget = self.budget(kind).clone();
        let admitted = if is_unary {
            let message = request::read(body, budget).await;
            let slot = if message.is_ok() { self.slot(kind).await? } else { None };
            (RequestBody::whole(message), slot)
        } else {
            let (body, fills) = RequestBody::stream(body, budget);
            self.turns.add(fills);
            (body, self.slot(kind).await?)
        };
        // `hyper` looks for a cancellation only while a handler waits. A cancelled call must not
        // start, or a member that had stalled would make writes that their callers have given up.
        self.turns.pause().await;
        Ok(admitted)
    }

    async fn slot(&self, kind: Kind) -> Result<Option<OwnedSemaphorePermit>, Status> {
        let free = |slots: &Arc<Semaphore>| slots.clone().try_acquire_owned().ok();
        let slot = match kind {
            Kind::Short => match free(&self.short) {
                None => self.short.clone().acquire_owned().await.ok(),
                slot => slot,
            },
            Kind::Lasting => free(&self.lasting),
            Kind::Renewal => free(&self.renewals).or_else(|| free(&self.lasting)),
        };
        slot.map(Some).ok_or_else(|| {
            Status::resource_exhausted(format!(
                "{LASTING_CALLS_MAX} waiting calls or streams are open on this connection; open another connection"
            ))
        })
    }
}
