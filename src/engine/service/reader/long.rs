//! Budgets for long reads: those that visit many keys or have large answers. Without the budgets, a
//! client that reads all keys could delay renewals and writes, or use unbounded memory.
//!
//! A read of many keys runs on a blocking thread. A large answer counts against the budget until
//! its last byte is handed to the connection, or until the answer is dropped. Each protocol's crate
//! is responsible for holding the permit that long. When a budget is used up, reads wait in a
//! queue.

use std::sync::Arc;

use ringfence_core::{
    Refusal, Span,
    query::{IsSpilled, LargerThan, Range, Select},
};
use ringfence_machine::{memory, threads};
use ringfence_replica::{Replica, blocking, tunable};
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore};

use super::errors::ReadError;
use crate::limits::{
    READS_WAITING_MAX, RETRY_AFTER_MS,
    budget::{Budget, Recipient, Share},
};

/// A read that visits more keys than this counts as long. Visiting this many takes about a tenth of
/// a millisecond.
const KEYS_MANY: usize = 1000;
/// Answers of at least this many bytes count against a budget.
const LARGE_BYTES: usize = 64 << 10;
/// The largest answer that native clients accept. Answers up to this size have their own budget, so
/// that a page of keys never waits for a client that reads the whole state.
const PAGE_BYTES: usize = 4 << 20;
/// The budget for all answers of up to `PAGE_BYTES` together.
const PAGES_BYTES_MAX: usize = 64 << 20;
/// The budget for all answers above `PAGE_BYTES` together. It is enough for one list response in a
/// large Kubernetes cluster. An even larger answer takes the whole budget.
const LISTS_BYTES_MAX: usize = 256 << 20;
/// Maximum number of lists streamed page by page at once. Each such list keeps one page in memory,
/// and may take minutes.
const LISTS_BY_PAGES_MAX: usize = 32;
/// On a small machine, the budget for answers above `PAGE_BYTES` is the machine's memory divided by
/// this number.
const LISTS_PART_OF_MEMORY: u64 = 8;
/// A member runs one long read at a time for each this much memory. No budget can count an answer
/// before the read has found its size.
const MEMORY_BYTES_EACH: u64 = 1 << 30;

/// Returns how many long reads may run at once.
fn running_max(threads: usize, memory: Option<u64>) -> usize {
    let bearable = memory.and_then(|bytes| usize::try_from(bytes / MEMORY_BYTES_EACH).ok());
    bearable.map_or(threads, |reads| reads.clamp(1, threads))
}

/// The budgets of long reads. Clones share them.
#[derive(Clone)]
pub struct LongReads {
    running: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    listing: Arc<Mutex<()>>,
    pages: Budget,
    lists: Budget,
    by_pages: Budget,
}

/// An answer's share of the memory budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Size {
    /// The size in bytes of an answer that is built in one piece.
    Bytes(usize),
    /// The answer is built page by page, as its client consumes it.
    ByPages,
}

/// A large answer's share of the budget. The share is released when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct AnswerPermit(Arc<Share>);

impl AnswerPermit {
    /// Returns `None` if the budget has taken the share back.
    fn of(share: Share) -> Option<Self> {
        share.build().then(|| Self(Arc::new(share)))
    }

    /// Notes that the answer now waits for its client. `abort` must drop the answer. The budget
    /// calls it if the client stalls while other answers wait.
    pub fn on_stall(&self, abort: impl FnOnce() + Send + 'static) {
        self.0.send(Box::new(abort));
    }

    /// Notes that the connection has taken a piece of the answer.
    pub fn moved(&self) {
        self.0.moved();
    }
}

impl Default for LongReads {
    fn default() -> Self {
        let limit = memory::limit();
        let memory = limit.and_then(|bytes| usize::try_from(bytes / LISTS_PART_OF_MEMORY).ok());
        let lists = memory.map_or(LISTS_BYTES_MAX, |part| part.clamp(PAGES_BYTES_MAX, LISTS_BYTES_MAX));
        Self {
            running: Arc::new(Semaphore::new(running_max(threads::half(), limit))),
            waiting: Arc::new(Semaphore::new(READS_WAITING_MAX)),
            listing: Arc::default(),
            pages: Budget::new(PAGES_BYTES_MAX),
            lists: Budget::new(lists),
            by_pages: Budget::new(LISTS_BY_PAGES_MAX),
        }
    }
}

impl LongReads {
    /// Whether this range is a long read: it visits many keys, or reads a file.
    pub fn is_long(replica: &Replica, range: &Range) -> Result<bool, Refusal> {
        match &range.select {
            Select::Span(Span::Key(key)) => Ok(range.revision != 0 && replica.read(&IsSpilled(key, range.revision))?),
            // A read at a past revision also visits the history, so the number of live keys doesn't
            // limit its cost.
            _ if range.revision != 0 => Ok(true),
            select => replica.read(&LargerThan { select: select.clone(), keys: tunable("long-read-keys", KEYS_MANY) }),
        }
    }

    /// Runs a long read once a thread is free. Cancel safe; a read that has started runs to its
    /// end.
    ///
    /// # Errors
    /// [`ReadError::Overloaded`] if too many reads are waiting. [`ReadError::Stopping`] if the
    /// runtime shuts down.
    pub async fn run<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T, ReadError> {
        let place = self.waiting.clone().try_acquire_owned().map_err(|_| OVERLOADED)?;
        let turn = self.running.clone().acquire_owned().await.map_err(|_| ReadError::Stopping)?;
        drop(place);
        in_turn(turn, read).await
    }

    /// Waits for the turn to list a renewal's claims. No other read takes this turn, so none delays
    /// a renewal.
    pub(crate) async fn listing_turn(&self) -> OwnedMutexGuard<()> {
        self.listing.clone().lock_owned().await
    }

    /// Reserves budget for an answer of this size. `None` for a small answer, which isn't counted.
    ///
    /// # Errors
    /// [`ReadError::Overloaded`] if too little budget is left for the running call's connection.
    pub fn hold(&self, bytes: usize) -> Result<Option<AnswerPermit>, ReadError> {
        self.try_hold(Recipient::current(), Size::Bytes(bytes))
    }

    /// Reserves budget without waiting, like [`LongReads::hold`], for either kind of `Size`.
    pub(crate) fn try_hold(&self, recipient: Recipient, size: Size) -> Result<Option<AnswerPermit>, ReadError> {
        let Some((budget, part)) = self.part(size) else { return Ok(None) };
        budget.try_take(recipient, part).and_then(AnswerPermit::of).map(Some).ok_or(OVERLOADED)
    }

    /// Reserves budget like [`LongReads::hold`], but waits until enough budget is free. Cancel
    /// safe.
    pub(crate) async fn wait_for(&self, size: Size) -> Result<Option<AnswerPermit>, ReadError> {
        let Some((budget, part)) = self.part(size) else { return Ok(None) };
        let _place = self.waiting.clone().try_acquire_owned().map_err(|_| OVERLOADED)?;
        loop {
            if let Some(held) = AnswerPermit::of(budget.take(Recipient::current(), part).await) {
                return Ok(Some(held));
            }
        }
    }

    /// Which budget an answer needs, and how much of it. Small answers need none.
    fn part(&self, size: Size) -> Option<(&Budget, usize)> {
        Some(match size {
            Size::Bytes(bytes) if bytes < tunable("large-answer-bytes", LARGE_BYTES) => return None,
            Size::Bytes(bytes) if bytes <= PAGE_BYTES => (&self.pages, bytes),
            Size::Bytes(bytes) => (&self.lists, bytes),
            Size::ByPages => (&self.by_pages, 1),
        })
    }
}

/// Runs `work` on a blocking thread. The `turn` is held until the work ends, even if the caller is
/// cancelled.
pub async fn in_turn<T: Send + 'static>(
    turn: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ReadError> {
    let work = move || {
        let _turn = turn;
        work()
    };
    blocking(work).await.map_err(|_| ReadError::Stopping)
}

const OVERLOADED: ReadError = ReadError::Overloaded { retry_after_ms: RETRY_AFTER_MS };

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join_all};

    use super::*;

    #[test]
    fn more_threads_run_no_more_long_reads_than_the_memory_bears() {
        assert_eq!([1, 4, 32].map(|threads| running_max(threads, Some(512 << 20))), [1, 1, 1]);
        assert_eq!([1, 4, 32].map(|threads| running_max(threads, Some(8 << 30))), [1, 4, 8]);
        assert_eq!(running_max(4, None), 4);
    }

    #[tokio::test]
    async fn long_reads_wait_for_their_turn() {
        let long = LongReads { running: Arc::new(Semaphore::new(1)), ..LongReads::default() };
        let (go, started) = std::sync::mpsc::channel::<()>();
        let first = long.clone();
        let first = tokio::spawn(async move { first.run(move || started.recv().is_ok()).await });
        while long.running.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        let mut waiting = Box::pin(join_all((0..1000).map(|number| long.run(move || number))));
        assert!(waiting.as_mut().now_or_never().is_none());
        go.send(()).unwrap();
        assert_eq!(first.await.unwrap(), Ok(true));
        assert_eq!(waiting.await, (0..1000).map(Ok).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn large_answers_hold_their_budget_until_dropped() {
        let long = LongReads::default();
        assert!(long.hold(LARGE_BYTES - 1).unwrap().is_none());
        let pages: Vec<_> = std::iter::from_fn(|| long.hold(PAGE_BYTES).ok()?).collect();
        assert_eq!(pages.len() * PAGE_BYTES, PAGES_BYTES_MAX / 4, "one connection's part");
        assert_eq!(long.hold(LARGE_BYTES).unwrap_err(), OVERLOADED);
        assert!(long.hold(1).unwrap().is_none());
        let clone = pages[0].clone();
        let mut first = Box::pin(long.wait_for(Size::Bytes(PAGE_BYTES)));
        assert!(first.as_mut().now_or_never().is_none());
        drop(pages);
        assert!(long.hold(PAGE_BYTES).unwrap().is_some(), "a clone holds one part alone");
        assert!(first.await.unwrap().is_some());
        drop(clone);
    }

    #[tokio::test]
    async fn a_list_of_any_size_gets_its_turn_and_delays_no_page() {
        let long = LongReads::default();
        let whole = long.hold(usize::MAX).unwrap().unwrap();
        let mut next = Box::pin(long.wait_for(Size::Bytes(usize::MAX)));
        assert!(next.as_mut().now_or_never().is_none());
        assert!(long.hold(PAGE_BYTES).unwrap().is_some());
        assert!(long.try_hold(Recipient::current(), Size::ByPages).unwrap().is_some());
        drop(whole);
        assert!(next.await.unwrap().is_some());
    }
}
