//! Tells a slow member from a silent one.
//!
//! A finished handshake and the bytes of a large answer are progress. An accepted TCP connection
//! isn't, because the kernel of a hung member accepts too. Nor are small answers, which say nothing
//! about another call.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, sleep_until},
};

/// A read of this size is part of a transfer. It is below the payload of any full packet.
const TRANSFER_BYTES_MIN: usize = 500;
/// The bounds of the pause that ends a transfer. The longer a transfer has run, the longer it may
/// pause, since starting over costs more.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The time of the last progress. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<Mutex<Option<Instant>>>);

impl Progress {
    pub(super) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// Records that this many bytes have crossed the network.
    pub(super) fn moved(&self, bytes: usize) {
        if bytes >= TRANSFER_BYTES_MIN {
            self.note();
        }
    }

    pub(crate) fn is_within(&self, time: Duration) -> bool {
        self.0.lock().is_some_and(|last| last + time > Instant::now())
    }

    /// Wraps a stream, whose large reads then count as progress.
    pub(super) fn meter<W>(&self, wire: W) -> Metered<W> {
        Metered { wire, progress: self.clone() }
    }

    /// Waits until the progress since `begun` has stopped. Returns at once if there was none.
    pub(crate) async fn stopped(&self, begun: Instant) {
        loop {
            let last = self.0.lock().filter(|last| *last > begun);
            match last.map(|last| last + (PAUSE_MIN + last.duration_since(begun)).min(PAUSE_MAX)) {
                Some(end) if end > Instant::now() => sleep_until(end).await,
                _ => return,
            }
        }
    }

    /// Waits for this time, and then until progress stops.
    pub(crate) async fn silence(&self, time: Duration) {
        let begun = Instant::now();
        sleep_until(begun + time).await;
        self.stopped(begun).await;
    }

    /// Awaits `work`. Returns `None` if [`Progress::silence`] ends first.
    pub(crate) async fn unless_silent<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.silence(time) => None,
        }
    }
}

/// See [`Progress::meter`].
pub(super) struct Metered<W> {
    wire: W,
    progress: Progress,
}

impl<W: AsyncRead + Unpin> AsyncRead for Metered<W> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.wire).poll_read(context, buffer);
        self.progress.moved(buffer.filled().len() - before);
        read
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Metered<W> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, duplex},
        time::sleep,
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_transfer_postpones_the_timeout() {
        for (bytes, seconds) in [(20, 1), (1400, 34)] {
            let ((mut member, wire), progress, begun) = (duplex(1 << 20), Progress::default(), Instant::now());
            let sending = tokio::spawn(async move {
                for _ in 0..100 {
                    sleep(Duration::from_millis(300)).await;
                    member.write_all(&vec![0; bytes]).await.unwrap();
                }
                member
            });
            let (mut wire, mut answer) = (progress.meter(wire), vec![0; 1 << 20]);
            assert!(progress.unless_silent(PAUSE_MIN, wire.read_exact(&mut answer)).await.is_none());
            assert_eq!(begun.elapsed().as_secs(), seconds);
            sending.abort();
        }
    }
}
