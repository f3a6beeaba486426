//! Streams bodies in both directions, and holds a call's permit until its response has ended.

use std::{sync::Arc, task::Poll, time::Duration};

use bytes::Bytes;
use futures::stream::poll_fn;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    body::{Body as _, Frame, Incoming},
    upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ringfence_patterns::{Permit, Upstream};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

use crate::outgoing::{Body, BoxError};

/// A response that neither side moves for this long is cut off, so that it frees its slot.
const STALL_MAX: Duration = Duration::from_secs(300);

/// The progress of an upload. A slow or broken client must not count as a failure of the service.
#[derive(Clone)]
pub(super) struct Upload(Arc<Mutex<Progress>>);

struct Progress {
    moved_at: Instant,
    awaits_client: bool,
}

impl Upload {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Progress { moved_at: Instant::now(), awaits_client: false })))
    }

    pub fn track(&self, mut body: Incoming) -> Body {
        let progress = self.0.clone();
        let frames = poll_fn(move |context| {
            let frame = std::pin::Pin::new(&mut body).poll_frame(context);
            let mut progress = progress.lock();
            progress.awaits_client = matches!(frame, Poll::Pending | Poll::Ready(Some(Err(_))));
            if frame.is_ready() {
                progress.moved_at = Instant::now();
            }
            frame.map_err(BoxError::from)
        });
        StreamBody::new(frames).boxed_unsync()
    }

    pub fn awaits_client(&self) -> bool {
        self.0.lock().awaits_client
    }

    /// Waits until nothing has been sent for `limit`.
    pub async fn stalled(&self, limit: Duration) {
        loop {
            let deadline = self.0.lock().moved_at + limit;
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

/// A call whose response has begun.
pub(super) struct InFlight {
    pub permit: Permit,
    /// Keeps the permit's session alive when the route is replaced.
    pub _upstream: Upstream,
}

impl InFlight {
    /// Streams a response. A task reads it, so that a lost slot ends the call even while the client
    /// isn't reading.
    pub fn download(self, mut body: Incoming) -> Body {
        if body.is_end_stream() {
            return body.map_err(BoxError::from).boxed_unsync();
        }
        // `None` marks the end. Without it the client gets an error, and not a shortened body.
        let (sender, mut frames) = mpsc::channel::<Option<Frame<Bytes>>>(2);
        self.spawn(async move {
            loop {
                let frame = tokio::select! {
                    biased;
                    () = sender.closed() => return None,
                    frame = timeout(STALL_MAX, body.frame()) => frame.ok()?.transpose().ok()?,
                };
                let is_last = frame.is_none();
                sender.send_timeout(frame, STALL_MAX).await.ok()?;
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
        self.spawn(async move {
            let (mut client, mut service) = (TokioIo::new(client.await.ok()?), TokioIo::new(service.await.ok()?));
            tokio::io::copy_bidirectional(&mut client, &mut service).await.ok().map(drop)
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
