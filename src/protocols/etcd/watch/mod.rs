//! `etcdserverpb.Watch`.
//!
//! Clients put all their watches on one stream. When the stream breaks, some resume their
//! watches on another member, from the last event or from the revision in the last header. So a
//! header may name a revision only after all of the watch's events up to that revision were sent.
//! Other clients never resume, so a member ends a stream only if it must.

mod convert;
mod standby;
mod watches;

use std::time::Duration;

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use ringfence_service::Leaving;
use tonic::{Code, Request, Status, Streaming};

use self::watches::Watches;
use crate::{
    Frontend,
    errors::{NO_LEADER, Reply, own},
    frontend::{counted, needs_leader, until},
    proto::etcdserverpb::{self as pb, watch_server},
};

type Responses = BoxStream<'static, Result<pb::WatchResponse, Status>>;

/// How long a stream outlasts the loss of the quorum. After that, the other members have probably
/// gone on without this one, and silence would hide their changes.
const OUTAGE_MAX: Duration = Duration::from_secs(45);

/// Whether the caller is etcd's Go client, which resumes its watches on another member unnoticed.
fn is_go_client<T>(request: &Request<T>) -> bool {
    let agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok());
    request.metadata().contains_key("client-api-version") && agent.is_some_and(|agent| agent.contains("grpc-go/"))
}

#[ringfence_async_impl::async_impl]
impl watch_server::Watch for Frontend {
    type WatchStream = Responses;

    async fn watch(&self, request: Request<Streaming<pb::WatchRequest>>) -> Reply<Responses> {
        let (service, patience) = self.stream_service(&request)?;
        let at_least = if needs_leader(&request) || is_go_client(&request) { Duration::ZERO } else { OUTAGE_MAX };
        let leaving = service.leaving_after(patience, at_least);
        let ends = self.ends(&request);
        // The Go client cancels the application's watches only if the error message is "no leader".
        // After any other message it silently reopens the watches on another member.
        let lost = if needs_leader(&request) { NO_LEADER.into() } else { own(Code::Unavailable, "unhealthy cluster") };
        let ends = async move {
            tokio::select! {
                biased;
                status = ends => status,
                Leaving::CutOff = leaving => lost,
            }
        };
        // The stream is polled only when the client can accept a message, and the message is built
        // only then. So a client that doesn't read costs only one message and each watch's buffer.
        let outbox = service.outbox();
        let watches = Watches::new(service, request.into_inner().boxed(), outbox.clone());
        let responses = stream::unfold(watches, |mut watches| async { Some((watches.next().await?, watches)) });
        Ok(counted(until(responses.boxed(), ends), outbox))
    }
}
