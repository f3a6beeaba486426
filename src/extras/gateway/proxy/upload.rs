//! The body of a request, on its way from the client to a service.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::stream::poll_fn;
use http::{Request, Version, header};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::{runtime::Handle, time::timeout};

use super::bodies::Activity;
use crate::outgoing::{Body, BoxError};

/// If the response is sent before the request's body has been read, the gateway reads and discards
/// the rest of that body for at most this long. It stops earlier if the client sends nothing for
/// `LINGER_PAUSE_MAX`.
const LINGER_TIME_MAX: Duration = Duration::from_secs(30);
const LINGER_PAUSE_MAX: Duration = Duration::from_secs(5);

/// A client's request body. It drops trailers, which could smuggle headers past the gateway's
/// checks.
///
/// If this value is dropped early, a task reads and discards the rest of the body. Closing a
/// connection with unread bytes would reset it, and the client could lose the response.
pub(super) struct ClientBody {
    /// The body, or `None` once it has ended.
    body: Option<Incoming>,
    /// Only over HTTP/1 must the rest of the body be read. HTTP/2 can cancel a single stream
    /// instead.
    is_http1: bool,
    /// Whether the client waits for `100 Continue`, and so sends no body until this value is first
    /// polled.
    awaits_continue: bool,
}

impl ClientBody {
    pub fn wrap(request: Request<Incoming>) -> Request<Self> {
        let is_http1 = request.version() < Version::HTTP_2;
        let awaits_continue = request.headers().contains_key(header::EXPECT);
        request.map(|body| Self { body: Some(body), is_http1, awaits_continue })
    }
}

impl hyper::body::Body for ClientBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.awaits_continue = false;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame =
            ready!(Pin::new(body).poll_frame(context)).filter(|frame| !frame.as_ref().is_ok_and(Frame::is_trailers));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for ClientBody {
    fn drop(&mut self) {
        let unread = self.body.take().filter(|body| self.is_http1 && !self.awaits_continue && !body.is_end_stream());
        if let Some(mut body) = unread
            && let Ok(runtime) = Handle::try_current()
        {
            let discard = async move { while let Ok(Some(Ok(_))) = timeout(LINGER_PAUSE_MAX, body.frame()).await {} };
            runtime.spawn(async { timeout(LINGER_TIME_MAX, discard).await });
        }
    }
}

/// The state of a streamed upload. It lets the gateway distinguish a slow or broken client from a
/// failing service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// Nothing was read, so the body can still go to another instance.
    Untouched,
    AwaitsClient,
    AwaitsService,
    Broken,
}

/// A streamed request body that all attempts share, so that a retry can send the body if no attempt
/// has read from it yet.
#[derive(Clone)]
pub(super) struct Upload(Arc<Mutex<(ClientBody, Progress)>>);

impl Upload {
    pub fn new(body: ClientBody) -> Self {
        Self(Arc::new(Mutex::new((body, Progress::Untouched))))
    }

    pub fn stream(&self, activity: Activity) -> Body {
        let upload = self.clone();
        let frames = poll_fn(move |context| {
            let (body, progress) = &mut *upload.0.lock();
            let frame = Pin::new(body).poll_frame(context);
            *progress = match frame {
                Poll::Pending => Progress::AwaitsClient,
                Poll::Ready(Some(Err(_))) => Progress::Broken,
                Poll::Ready(_) => Progress::AwaitsService,
            };
            if frame.is_ready() {
                activity.note();
            }
            frame.map_err(BoxError::from)
        });
        StreamBody::new(frames).boxed_unsync()
    }

    pub fn progress(&self) -> Progress {
        self.0.lock().1
    }
}
