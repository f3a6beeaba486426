//! `etcdserverpb.Watch`.
//!
//! Clients have all their watches on one stream. When it breaks they go on elsewhere, from the last
//! event or from the revision in the last header. So no header names a revision of which its watch
//! wasn't told all.

mod convert;
mod watches;

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use ringfence_service::Leaving;
use tonic::{Code, Request, Response, Status, Streaming};

use self::watches::Watches;
use crate::{
    Door,
    door::{needs_leader, until},
    errors::{NO_LEADER, own},
    proto::etcdserverpb::{self as pb, watch_server},
};

/// The service.
pub struct Watch {
    door: Door,
}

impl Watch {
    /// Builds it from its parts.
    pub fn new(door: Door) -> Self {
        Self { door }
    }
}

type Responses = BoxStream<'static, Result<pb::WatchResponse, Status>>;

#[tonic::async_trait]
impl watch_server::Watch for Watch {
    type WatchStream = Responses;

    async fn watch(&self, request: Request<Streaming<pb::WatchRequest>>) -> Result<Response<Responses>, Status> {
        let service = self.door.service(&request)?;
        let (ends, leaving) = (self.door.ends(&request), service.leaving());
        // Go's client cancels the program's watches for this text alone. After any other one it
        // opens them again at another member, and the program hears nothing.
        let lost = if needs_leader(&request) { NO_LEADER.into() } else { own(Code::Unavailable, "unhealthy cluster") };
        let ends = async move {
            tokio::select! {
                biased;
                status = ends => status,
                Leaving::CutOff = leaving => lost,
            }
        };
        // A client is asked for the next message when it has room for one, and only then is looked
        // what there is to say: one that doesn't read costs the connection's window and each
        // watch's buffer.
        let watches = Watches::new(service, request.into_inner().boxed());
        let responses = stream::unfold(watches, |mut watches| async { Some((watches.next().await?, watches)) });
        Ok(Response::new(until(responses.boxed(), ends)))
    }
}
