//! One memory budget for the messages of all watches.
//!
//! A stream holds its message until the connection has taken all of it, which a client that has
//! stopped reading puts off for ever. So a large message needs a share of the budget before it is
//! built. While a stream waits for its share, it aborts the streams that hold one and don't move.
//! Their clients resume from the last revision that they have received.
//!
//! Small messages need no share, so stalled clients never delay the news of a lock.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

/// The size at which a message ends, unless its first revision or key is larger. Larger messages
/// are no faster.
pub const MESSAGE_BYTES: usize = 64 << 10;
/// Messages of up to this size need no share.
const SMALL_BYTES: usize = 16 << 10;
/// The budget for all larger messages together. An even larger revision takes all of it.
pub(super) const BUDGET_BYTES: usize = 128 << 20;
/// A stream is aborted if its connection takes nothing for this long while another stream waits.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often a waiting stream looks for such streams.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The budget of one member.
pub struct Budget {
    left: Arc<Semaphore>,
    /// The streams that hold a share, by their ids.
    holders: Mutex<BTreeMap<u64, Arc<Mutex<Content>>>>,
    /// Waiting streams queue for this lock, so that only the first looks for stalled streams. It
    /// holds the time of the last look.
    queue: tokio::sync::Mutex<Option<Instant>>,
    ids: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        let left = Arc::new(Semaphore::new(BUDGET_BYTES));
        Self { left, holders: Mutex::default(), queue: tokio::sync::Mutex::default(), ids: AtomicU64::default() }
    }
}

impl Budget {
    fn abort_stalled(&self) {
        let mut aborts = Vec::new();
        self.holders.lock().retain(|_, content| {
            let mut content = content.lock();
            let is_stalled = content.moved_at.is_some_and(|at| at.elapsed() >= PATIENCE);
            if is_stalled {
                (content.share, content.moved_at) = (None, None);
                aborts.extend(content.abort.take());
            }
            !is_stalled
        });
        // An abort drops its stream, which takes the locks above.
        for abort in aborts {
            ringfence_metrics::WATCH_STREAMS_ABORTED.add_one();
            abort();
        }
    }
}

#[derive(Default)]
struct Content {
    share: Option<OwnedSemaphorePermit>,
    /// When the message was built, or its connection last took a piece. `None` before it is built.
    moved_at: Option<Instant>,
    abort: Option<Box<dyn FnOnce() + Send>>,
}

/// The place of the message that one stream is sending. Clones share it.
#[derive(Clone)]
pub struct Outbox(Arc<Place>);

struct Place {
    id: u64,
    budget: Arc<Budget>,
    content: Arc<Mutex<Content>>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.budget.holders.lock().remove(&self.id);
    }
}

impl Outbox {
    pub(crate) fn on(budget: &Arc<Budget>) -> Self {
        let id = budget.ids.fetch_add(1, Ordering::Relaxed);
        Self(Arc::new(Place { id, budget: budget.clone(), content: Arc::default() }))
    }

    /// Sets the function that drops the stream and its message, when the client has stalled.
    /// Without one, the stream only loses its share: its protocol must then bound its own buffers.
    pub fn on_stall(&self, abort: impl FnOnce() + Send + 'static) {
        self.0.content.lock().abort = Some(Box::new(abort));
    }

    /// Notes that the connection has taken a piece of the message.
    pub fn moved(&self) {
        if let Some(at) = &mut self.0.content.lock().moved_at {
            *at = Instant::now();
        }
    }

    /// The size for the next message. While the budget is used up, watches go on in small messages.
    pub(super) fn message_bytes(&self) -> usize {
        if self.0.budget.left.available_permits() >= MESSAGE_BYTES { MESSAGE_BYTES } else { SMALL_BYTES }
    }

    /// Counts a message of this size, if that needs no waiting.
    pub(super) fn try_fill(&self, bytes: usize) -> bool {
        if bytes <= SMALL_BYTES {
            self.empty();
            return true;
        }
        let needed = share_of(bytes);
        let is_reserved = self.0.content.lock().share.as_ref().is_some_and(|it| it.num_permits() >= needed as usize);
        if !is_reserved {
            self.empty();
            let Ok(share) = self.0.budget.left.clone().try_acquire_many_owned(needed) else { return false };
            self.hold(share);
        }
        self.0.content.lock().moved_at = Some(Instant::now());
        true
    }

    /// Waits for a share, so that the next [`Outbox::try_fill`] of this size succeeds. Cancel safe.
    pub(super) async fn reserve(&self, bytes: usize) {
        let budget = &self.0.budget;
        let mut looked_at = budget.queue.lock().await;
        let mut share = pin!(budget.left.clone().acquire_many_owned(share_of(bytes)));
        loop {
            let next_look = looked_at.map_or_else(Instant::now, |at| at + CHECK_EVERY);
            tokio::select! {
                biased;
                () = sleep_until(next_look) => {
                    *looked_at = Some(Instant::now());
                    budget.abort_stalled();
                }
                // The semaphore is never closed.
                Ok(share) = &mut share => return self.hold(share),
            }
        }
    }

    fn hold(&self, share: OwnedSemaphorePermit) {
        self.0.content.lock().share = Some(share);
        self.0.budget.holders.lock().insert(self.0.id, self.0.content.clone());
    }

    /// Returns the share, once the stream asks for its next message.
    pub(crate) fn empty(&self) {
        let mut content = self.0.content.lock();
        content.moved_at = None;
        if content.share.take().is_some() {
            drop(content);
            self.0.budget.holders.lock().remove(&self.0.id);
        }
    }
}

fn share_of(bytes: usize) -> u32 {
    u32::try_from(bytes.min(BUDGET_BYTES)).unwrap_or(u32::MAX)
}
