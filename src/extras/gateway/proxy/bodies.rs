//! Streams responses and WebSockets, and holds each call's permit until its stream has ended.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{future::try_join, stream::poll_fn};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    body::{Body as _, Frame, Incoming},
    upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ringfence_patterns::{Permit, Upstream};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split},
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

use crate::outgoing::{Body, BoxError};

/// The time at which bytes were last transferred.
#[derive(Clone)]
pub(super) struct Activity(Arc<Mutex<Instant>>);

impl Activity {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub fn note(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits until no bytes have been transferred for `limit`.
    pub async fn stalled(&self, limit: Duration) {
        loop {
            let deadline = *self.0.lock() + limit;
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

/// A call to a service whose response body is still streaming.
pub(super) struct InFlight {
    pub permit: Permit,
    /// Keeps the upstream, and with it the permit's session, alive even if the route is replaced.
    pub _upstream: Upstream,
    /// Idle timeout: the call is aborted after this long without a byte, so that it frees its
    /// concurrency slot.
    pub idle: Duration,
}

impl InFlight {
    /// Streams a response body to the client. A separate task reads the body, so that a call that
    /// loses its concurrency slot is aborted even while the client isn't reading.
    pub fn download(self, mut body: Incoming) -> Body {
        if body.is_end_stream() {
            return body.map_err(BoxError::from).boxed_unsync();
        }
        // `None` marks the regular end of the body. If the channel closes without a `None`, the
        // client gets an error instead of a silently truncated body.
        let (sender, mut frames) = mpsc::channel::<Option<Frame<Bytes>>>(2);
        let idle = self.idle;
        self.spawn(async move {
            loop {
                let frame = tokio::select! {
                    biased;
                    () = sender.closed() => return None,
                    frame = timeout(idle, body.frame()) => frame.ok()?.transpose().ok()?,
                };
                let is_last = frame.is_none();
                sender.send_timeout(frame, idle).await.ok()?;
                if is_last {
                    return Some(());
                }
            }
        });
        let broken = || Some(Err(BoxError::from("the service's response broke off")));
        let frames = poll_fn(move |context| {
            frames.poll_recv(context).map(|sent| sent.map_or_else(broken, |frame| frame.map(Ok)))
        });
        StreamBody::new(futures::StreamExt::fuse(frames)).boxed_unsync()
    }

    /// Copies a WebSocket's bytes both ways.
    pub fn tunnel(self, client: OnUpgrade, service: OnUpgrade) {
        let idle = self.idle;
        self.spawn(async move {
            let (client, service) = (TokioIo::new(client.await.ok()?), TokioIo::new(service.await.ok()?));
            let ((from_client, to_client), (from_service, to_service)) = (split(client), split(service));
            let activity = Activity::new();
            let both = try_join(copy(from_client, to_service, &activity), copy(from_service, to_client, &activity));
            tokio::select! {
                biased;
                copied = both => copied.ok().map(drop),
                () = activity.stalled(idle) => None,
            }
        });
    }

    fn spawn(self, copy: impl Future<Output = Option<()>> + Send + 'static) {
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = self.permit.lost() => {}
                _ = copy => {}
            }
            drop(self);
        });
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    activity: &Activity,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 8 << 10];
    while let length @ 1.. = from.read(&mut buffer).await? {
        activity.note();
        to.write_all(&buffer[..length]).await?;
        to.flush().await?;
    }
    to.shutdown().await
}
