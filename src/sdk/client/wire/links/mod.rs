//! The [links](ringfence_link) to one member. All calls share one link, and up to `WATCHES_MAX`
//! watches each get their own link. All other traffic uses gRPC.

mod calls;
#[cfg(madsim)]
mod mistakes;
mod opener;
mod watchdog;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use ringfence_link::{DialError, Kind, Port, Wire, preface};
use ringfence_proto::v1::{WatchRequest, WatchResponse};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{
    address::Address,
    credentials::Credentials,
    dial::{self, Dialer},
    failure::sources,
    progress::Progress,
    requests::{Answers, UnaryRequest},
};
use calls::{Multiplexer, Unsent};
use opener::Opener;

/// Both directions of a watch's stream.
pub(crate) type OpenWatch = (mpsc::Sender<WatchRequest>, Answers<WatchResponse>);

/// Maximum number of calls that wait for a lock or an election on the link. This is about half of
/// the member's limit on concurrent calls, which leaves capacity for other calls.
const WAITS_MAX: usize = 1000;
/// Maximum number of watches on links. Each has its own link, because a watch that isn't read must
/// not hold up others.
const WATCHES_MAX: usize = 2;

/// How long a member may take to say whether it supports links. Some proxies never answer an
/// unknown protocol.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// One member's links.
#[derive(Debug)]
pub(super) struct Links {
    opener: Arc<Opener>,
    calls: Multiplexer,
    waits: Semaphore,
    watches: Arc<Semaphore>,
}

impl Links {
    pub(super) fn new(dialer: &Dialer, address: &Address, progress: &Progress) -> Self {
        let port = dialer.port(address, ANSWER_TIMEOUT, progress);
        let (credentials, progress) = (dialer.credentials(), progress.clone());
        let opener =
            Arc::new(Opener::new(move |kind| open(port.clone(), kind, credentials.clone(), progress.clone()).boxed()));
        Self {
            calls: Multiplexer::new(opener.clone(), dialer.traces(), dialer.credentials()),
            opener,
            waits: Semaphore::new(WAITS_MAX),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
        }
    }

    pub(super) fn are_missing(&self) -> bool {
        self.opener.found_none()
    }

    /// Makes later calls use a new link.
    pub(super) fn retire(&self) {
        self.calls.retire();
    }

    /// Makes a call. `None` means that the call definitely didn't run, and must be made over gRPC.
    /// Dropping the future cancels the call at the member too.
    pub(super) async fn ask<Q: UnaryRequest>(
        &self,
        request: &Q,
        timeout: Option<Duration>,
    ) -> Option<Result<Q::Answer, Status>> {
        self.calls.ask(request, timeout).await
    }

    /// Like [`Links::ask`], for a call that may stay open for a long time. Returns `None` if the
    /// link already has `WAITS_MAX` such calls.
    pub(super) async fn wait<Q: UnaryRequest>(
        &self,
        request: &Q,
        timeout: Option<Duration>,
    ) -> Option<Result<Q::Answer, Status>> {
        let _slot = self.waits.try_acquire().ok()?;
        self.ask(request, timeout).await
    }

    /// Opens a watch, and returns its sender and its stream. `None` means that the caller must use
    /// gRPC.
    pub(super) async fn watch(&self, create: WatchRequest) -> Result<Option<OpenWatch>, Status> {
        let Ok(slot) = self.watches.clone().try_acquire_owned() else { return Ok(None) };
        let Some(wire) = self.opener.open(Kind::Watches).await? else { return Ok(None) };
        let (questions, more) = mpsc::channel(1);
        let requests = tokio_stream::once(create).chain(ReceiverStream::new(more));
        let further = questions.clone();
        // One queued ping is enough.
        let ask = move || drop(questions.try_send(WatchRequest::default()));
        let kept = move |answer| {
            let _ = &slot;
            answer
        };
        Ok(Some((further, watchdog::carry(wire, requests, ask).map(kept).boxed())))
    }
}

/// Opens the byte stream for a link of this kind. Returns `None` if the member appears not to
/// support links, and an error if it is unreachable.
async fn open(
    port: Port,
    kind: Kind,
    credentials: Option<Credentials>,
    progress: Progress,
) -> Result<Option<Box<dyn Wire>>, Status> {
    let authorization = credentials.as_ref().and_then(Credentials::authorization);
    let token = authorization.as_ref().and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    let kind = match (token, kind) {
        (None, _) => kind,
        (Some(token), _) if token.len() > preface::TOKEN_BYTES_MAX => return Ok(None),
        (Some(_), Kind::Watches) => Kind::WatchesWithToken,
        (Some(_), _) => Kind::CallsWithToken,
    };
    match ringfence_link::dial(&port, kind).await {
        Ok(mut wire) => {
            if let Some(token) = token
                && preface::send_token(&mut wire, token).await.is_err()
            {
                return Ok(None);
            }
            progress.note();
            Ok(Some(Box::new(progress.meter(wire))))
        }
        Err(error @ DialError::Declined { .. }) => {
            tracing::debug!(%error, "no link");
            Ok(None)
        }
        Err(error @ DialError::Unreachable { .. }) => Err(error.into()),
    }
}

/// Whether the request was never sent: no connection could be made, or the connection broke before
/// the request was sent.
pub(crate) fn is_unsent(status: &Status) -> bool {
    let unreachable = |error: &DialError| matches!(error, DialError::Unreachable { .. });
    dial::is_unconnected(status)
        || sources(status).any(|error| error.is::<Unsent>() || error.downcast_ref().is_some_and(unreachable))
}
