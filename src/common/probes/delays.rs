//! Lets threads and readers take time, in the seeds that draw such a delay. Without it, nothing
//! could happen between the start and the end of their work.

use std::{pin::pin, time::Duration};

use futures::{FutureExt as _, channel::oneshot, future::select};
use madsim::{rand::random, time::sleep};

use crate::hooks::{THREAD_MS, ask, limit};

/// A shorter delay can be that of a working disk, so a repair leaves it alone.
const FAULTY_FROM: Duration = Duration::from_millis(250);

/// Waits until the current server is next repaired as part of a majority, perhaps for ever.
pub(crate) async fn repaired() {
    let (waiter, notified) = oneshot::channel();
    ask(|world| world.notify_of_repair(waiter));
    if notified.await.is_err() || crate::plant!(DelayOutlastsRepair) {
        std::future::pending::<()>().await;
    }
}

/// Sleeps for a time that a fault may have set. The server's repair cuts a long sleep short,
/// because the bound for availability counts from that moment.
pub async fn sleep_unless_repaired(time: Duration) {
    if time < FAULTY_FROM {
        sleep(time).await;
    } else {
        select(pin!(sleep(time)), pin!(repaired())).await;
    }
}

/// Sleeps for a random time up to the delay of this name, but mostly for much less.
pub async fn linger(name: &'static str) {
    if let Some(most) = limit(name) {
        let share: f64 = random();
        sleep(Duration::from_millis(most as u64).mul_f64(share * share)).await;
    }
}

/// Runs `work` as a blocking thread would: a little later, and even if its caller has gone.
pub async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if limit(THREAD_MS).is_none() {
        return work();
    }
    let (sender, receiver) = oneshot::channel();
    let thread = async move {
        linger(THREAD_MS).await;
        let result = work();
        linger(THREAD_MS).await;
        drop(sender.send(result));
    };
    madsim::task::spawn(thread.boxed());
    match receiver.await {
        Ok(result) => result,
        // The machine was killed, and so was the caller.
        Err(_) => std::future::pending().await,
    }
}
