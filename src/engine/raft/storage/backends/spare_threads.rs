//! Parks most of the threads of the [database](super::sled).
//!
//! sled writes on a pool of seven threads, and wakes them all for each flush, although the log has
//! only one writer. It has no setting for that. But the thread that ends a flush runs the flush's
//! waker, so a waker that sleeps takes that thread out of the pool.

use std::{
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Wake, Waker},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Two threads remain: one writes, and one may be shortening the file.
const SPARE_THREADS: usize = 5;
/// The threads return after this time. In a rare order of events, both remaining threads wait for
/// a task that is queued behind them.
const PARKED_FOR: Duration = Duration::from_secs(5);

/// The pool belongs to the process.
static PARKED_UNTIL: Mutex<Option<Instant>> = Mutex::new(None);

struct Sleeper {
    until: Instant,
    has_flushed: mpsc::SyncSender<()>,
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        let _ = self.has_flushed.send(());
        std::thread::sleep(self.until.saturating_duration_since(Instant::now()));
    }
}

/// Parks the spare threads, unless they are parked. `flush` must have nothing to write. All its
/// calls have ended when this returns, so that sled writes nothing unexpectedly.
pub fn park<F: Future>(flush: impl Fn() -> F) {
    // The simulation's clock doesn't run for other threads.
    if cfg!(madsim) {
        return;
    }
    let now = Instant::now();
    let until = now + PARKED_FOR;
    {
        let mut parked_until = PARKED_UNTIL.lock();
        if parked_until.is_some_and(|until| now < until) {
            return;
        }
        *parked_until = Some(until);
    }
    let parks_one = |_: &usize| {
        let (has_flushed, flushed) = mpsc::sync_channel(1);
        let waker = Waker::from(Arc::new(Sleeper { until, has_flushed }));
        // A flush that ends before its first poll calls no waker.
        pin!(flush()).poll(&mut Context::from_waker(&waker)).is_pending() && flushed.recv().is_ok()
    };
    (0..8 * SPARE_THREADS).filter(parks_one).take(SPARE_THREADS).for_each(drop);
}
