//! openraft's async runtime, for both tokio and madsim.
//!
//! openraft gets its tasks, timers, randomness and channels from here. Under `--cfg madsim` the
//! name `tokio` means madsim's replacement, so the same code runs on the simulated clock. Three
//! things need their own implementation under madsim:
//!
//! - Timeouts: madsim's timeout type can't be named, and `timeout_at` is missing.
//! - The watch channel: see [`crate::runtime::channel`].
//! - Blocking work: it runs inline, because a simulation has only one thread.

pub mod bulky;
pub mod channel;

use std::{
    future::Future,
    io,
    ops::RangeInclusive,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use openraft_rt::{
    AsyncRuntime, Mpsc, MpscReceiver, MpscSender, MpscWeakSender, Mutex, Oneshot, OneshotSender, TryRecvError,
};
use ringfence_replica::{blocking, raft_thread};
use tokio::sync::mpsc::{Sender, WeakSender};

/// openraft's async runtime: tokio, or madsim in simulation.
#[derive(Debug)]
pub struct Runtime {
    threads: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

/// A future with a deadline. A ready future wins over an expired deadline.
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Pin<Box<tokio::time::Sleep>>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        self.sleep.as_mut().poll(cx).map(|()| Err(Elapsed))
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: Send + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = rand::rngs::ThreadRng;
    type Mpsc = Channels;
    type Watch = channel::Watching;
    type Oneshot = Channels;
    type Mutex<T: Send + 'static> = Locked<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        raft_thread::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(duration)
    }

    #[cfg_attr(madsim, allow(clippy::useless_conversion, reason = "in simulation, tokio's Instant is std's"))]
    fn sleep_until(deadline: Instant) -> Self::Sleep {
        tokio::time::sleep_until(deadline.into())
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Box::pin(Self::sleep(duration)) }
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: Instant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Box::pin(Self::sleep_until(deadline)) }
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        rand::rng()
    }

    fn new(threads: usize) -> Self {
        Self { threads }
    }

    #[allow(clippy::expect_used, reason = "nothing can run without threads, and only tests create a runtime here")]
    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(self.threads).enable_all().build();
        runtime.expect("the system refuses threads").block_on(future)
    }

    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        blocking(f)
    }
}

/// Implements openraft's channel traits with tokio's channels.
#[derive(Debug)]
pub struct Channels;

pub struct Receiver<T>(tokio::sync::mpsc::Receiver<T>);

impl Mpsc for Channels {
    type Sender<T: Send> = Sender<T>;
    type Receiver<T: Send> = Receiver<T>;
    type WeakSender<T: Send> = WeakSender<T>;

    fn channel<T: Send>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = tokio::sync::mpsc::channel(buffer);
        (sender, Receiver(receiver))
    }

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=tokio::sync::Semaphore::MAX_PERMITS
    }
}

impl<T: Send> MpscSender<Channels, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), openraft_rt::SendError<T>> {
        Sender::send(self, message).await.map_err(|refused| openraft_rt::SendError(refused.0))
    }

    fn downgrade(&self) -> WeakSender<T> {
        Sender::downgrade(self)
    }
}

impl<T: Send> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        self.0.recv().await
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.try_recv().map_err(|error| match error {
            tokio::sync::mpsc::error::TryRecvError::Empty => TryRecvError::Empty,
            tokio::sync::mpsc::error::TryRecvError::Disconnected => TryRecvError::Disconnected,
        })
    }
}

impl<T: Send> MpscWeakSender<Channels, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        WeakSender::upgrade(self)
    }
}

/// Sends one value.
pub struct Once<T>(tokio::sync::oneshot::Sender<T>);

impl Oneshot for Channels {
    type Sender<T: Send> = Once<T>;
    type Receiver<T: Send> = tokio::sync::oneshot::Receiver<T>;
    type ReceiverError = tokio::sync::oneshot::error::RecvError;

    fn channel<T: Send>() -> (Once<T>, Self::Receiver<T>) {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        (Once(sender), receiver)
    }
}

impl<T: Send> OneshotSender<T> for Once<T> {
    fn send(self, value: T) -> Result<(), T> {
        self.0.send(value)
    }
}

/// Implements openraft's mutex trait with tokio's mutex.
pub struct Locked<T>(tokio::sync::Mutex<T>);

impl<T: Send + 'static> Mutex<T> for Locked<T> {
    type Guard<'a> = tokio::sync::MutexGuard<'a, T>;

    fn new(value: T) -> Self {
        Self(tokio::sync::Mutex::new(value))
    }

    async fn lock(&self) -> Self::Guard<'_> {
        self.0.lock().await
    }
}

#[cfg(test)]
mod tests {
    use super::Runtime;

    #[test]
    fn the_runtime_passes_openrafts_test_suite() {
        openraft_rt::testing::Suite::<Runtime>::test_all();
    }
}
