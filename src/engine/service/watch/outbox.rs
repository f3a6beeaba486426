//! Counts each stream's message against the member's budget for watches.
//!
//! A stream holds its message until the connection has taken all of it, which a client that has
//! stopped reading puts off for ever. So a large message needs a share of the budget before it is
//! built. Small messages need no share, so stalled clients never delay the news of a lock.

use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use ringfence_replica::tunable;

use crate::limits::budget::{Abort, Budget, Recipient, Share};

/// The size at which a message ends, unless its first revision or key is larger. Larger messages
/// are no faster.
pub const MESSAGE_BYTES: usize = 64 << 10;
/// Messages of up to this size need no share.
pub(super) const SMALL_BYTES: usize = 16 << 10;
/// The budget for all larger messages together. An even larger revision takes all of it.
pub(super) const BUDGET_BYTES: usize = 128 << 20;

/// The place of the message that one stream is sending. Clones share it.
#[derive(Clone)]
pub struct Outbox(Arc<Place>);

struct Place {
    budget: Budget,
    recipient: Recipient,
    share: Mutex<Option<Share>>,
    abort: Mutex<Option<Abort>>,
}

impl Outbox {
    /// Creates an outbox for the running call's connection.
    pub(crate) fn on(budget: &Budget) -> Self {
        let recipient = Recipient::current();
        Self(Arc::new(Place { budget: budget.clone(), recipient, share: Mutex::default(), abort: Mutex::default() }))
    }

    /// Sets the function that drops the stream and its message, when the client has stalled.
    /// Without one, the stream only loses its share: its protocol must then bound its own buffers.
    pub fn on_stall(&self, abort: impl FnOnce() + Send + 'static) {
        *self.0.abort.lock() = Some(Box::new(abort));
    }

    /// Notes that the connection has taken a piece of the message.
    pub fn moved(&self) {
        self.0.share.lock().iter().for_each(Share::moved);
    }

    /// Counts a message of this size, if that needs no waiting.
    pub(super) fn try_fill(&self, bytes: usize, reserved: Option<Share>) -> bool {
        self.empty();
        if bytes <= tunable("watch-small-bytes", SMALL_BYTES) {
            return true;
        }
        let share = reserved.filter(|share| share.covers(bytes));
        let share = share.or_else(|| self.0.budget.try_take(self.0.recipient, bytes));
        let Some(share) = share.filter(|share| share.send(self.abort())) else { return false };
        *self.0.share.lock() = Some(share);
        true
    }

    fn abort(&self) -> Abort {
        let place = Arc::downgrade(&self.0);
        Box::new(move || {
            if let Some(abort) = place.upgrade().and_then(|place| place.abort.lock().take()) {
                ringfence_metrics::WATCH_STREAMS_ABORTED.add_one();
                abort();
            }
        })
    }

    /// Waits for a share for the next [`Outbox::try_fill`] of this size. Cancel safe.
    pub(crate) fn reserve(&self, bytes: usize) -> BoxFuture<'static, Share> {
        let place = self.0.clone();
        Box::pin(async move { place.budget.take(place.recipient, bytes).await })
    }

    /// Returns the share, once the stream asks for its next message.
    pub(crate) fn empty(&self) {
        *self.0.share.lock() = None;
    }
}
