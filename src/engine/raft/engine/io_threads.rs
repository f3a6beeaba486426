//! Parks all but one of sled's I/O threads.
//!
//! sled hands each flush to a pool of seven threads, and wakes all seven for every flush. No
//! setting changes that. But when an asynchronous flush completes, the pool thread calls the
//! flush's waker directly. So a waker that blocks takes that thread out of the pool.
//!
//! One thread is enough, because the log has one writer. A single thread could deadlock only if
//! sled waited for a queued job while holding a lock. sled does that only when it reuses a
//! truncated segment, which happens at least two segments after the truncation. By then, rule 5 in
//! `sled.rs` has forced a flush, which empties the job queue.

use std::{
    pin::pin,
    sync::{Arc, Once, mpsc},
    task::{Context, Wake, Waker},
    time::Duration,
};

const POOL_THREADS: usize = 7;
/// Maximum number of flushes to start. Several attempts may be needed per thread, because a flush
/// that finishes before it is polled parks no thread.
const ATTEMPTS_MAX: usize = 1000;
/// How long to wait for the next thread to park. The wait can time out, because the pool is smaller
/// than usual if the system refused to start some of its threads.
const PARK_TIMEOUT: Duration = Duration::from_secs(1);

/// A waker that blocks the calling thread. Before blocking, the waker passes a new sender through
/// its channel. Dropping that sender unblocks the thread.
struct Park(mpsc::Sender<mpsc::Sender<()>>);

impl Wake for Park {
    fn wake(self: Arc<Self>) {
        let (release, released) = mpsc::channel();
        if self.0.send(release).is_ok() {
            let _ = released.recv();
        }
    }
}

/// Parks the spare threads. Only the first call in a process does anything. `flush` must start an
/// asynchronous flush.
pub fn park_spare<F: Future>(flush: impl Fn() -> F) {
    static PARKED: Once = Once::new();
    PARKED.call_once(|| {
        let (arrive, arrivals) = mpsc::channel();
        let waker = Waker::from(Arc::new(Park(arrive)));
        let is_pending = |_: &usize| pin!(flush()).poll(&mut Context::from_waker(&waker)).is_pending();
        let parked = (0..ATTEMPTS_MAX).filter(is_pending).map_while(|_| arrivals.recv_timeout(PARK_TIMEOUT).ok());
        // Park all threads, and then release the first one. That leaves exactly one thread working,
        // no matter how large the pool is.
        parked.take(POOL_THREADS).collect::<Vec<_>>().into_iter().skip(1).for_each(std::mem::forget);
    });
}
