//! Parks all but one of sled's I/O threads.
//!
//! sled hands each flush to a pool of seven threads, and wakes all of them for it. It has no
//! setting for that. But a pool thread calls the waker of an asynchronous flush itself, so a waker
//! that blocks takes that thread out of the pool.
//!
//! One thread is enough, because the log has one writer. sled waits for a queued job while it holds
//! a lock in only one case: it reuses a truncated segment. That happens two segments after the
//! truncation at the earliest, and rule 5 has flushed the queue by then.

use std::{
    pin::pin,
    sync::{Arc, Once, mpsc},
    task::{Context, Wake, Waker},
    time::Duration,
};

const POOL_THREADS: usize = 7;
/// A flush that finishes before it is polled parks no thread, so several attempts may be needed.
const ATTEMPTS_MAX: usize = 1000;
/// How long to wait for the next thread. The pool is smaller if the system refused threads.
const PARK_TIMEOUT: Duration = Duration::from_secs(1);

/// A waker that blocks the thread that calls it. It hands over a sender, and dropping that sender
/// releases the thread.
struct Park(mpsc::Sender<mpsc::Sender<()>>);

impl Wake for Park {
    fn wake(self: Arc<Self>) {
        let (release, released) = mpsc::channel();
        if self.0.send(release).is_ok() {
            let _ = released.recv();
        }
    }
}

/// Parks the spare threads, once in a process. `flush` starts an asynchronous flush.
pub fn park_spare<F: Future>(flush: impl Fn() -> F) {
    static PARKED: Once = Once::new();
    PARKED.call_once(|| {
        let (arrive, arrivals) = mpsc::channel();
        let waker = Waker::from(Arc::new(Park(arrive)));
        let is_pending = |_: &usize| pin!(flush()).poll(&mut Context::from_waker(&waker)).is_pending();
        let parked = (0..ATTEMPTS_MAX).filter(is_pending).map_while(|_| arrivals.recv_timeout(PARK_TIMEOUT).ok());
        // Park all threads and then release the first. That leaves one thread working, however
        // large the pool is.
        parked.take(POOL_THREADS).collect::<Vec<_>>().into_iter().skip(1).for_each(std::mem::forget);
    });
}
