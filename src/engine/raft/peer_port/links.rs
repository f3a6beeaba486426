//! Passes the messages of links to the peer service.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt};
use openraft_rt::AsyncRuntime;
use ringfence_link::{Kind, Wire, preface, watch_over};
use ringfence_listen::{Connection, limits::HANDSHAKE_TIMEOUT};
use ringfence_proto::peer::{self as pb, link_ask::Ask, link_reply::Reply};
use tokio::sync::oneshot;
use tokio_util::codec::{FramedRead, FramedWrite};
use tonic::Status;

use super::service::PeerService;
use crate::{
    network::{
        link::{asks::answering, end, frames},
        timeouts::SILENCE_MAX,
    },
    runtime::Runtime,
};

/// Serves a link of either kind until it closes.
pub async fn serve(mut connection: Connection, service: Arc<PeerService>) {
    let agreed = async {
        watch_over(connection.tcp(), SILENCE_MAX)?;
        preface::agree(&mut connection, &[Kind::Log, Kind::Asks]).await
    };
    match Runtime::timeout(HANDSHAKE_TIMEOUT, agreed).await {
        Ok(Ok(Some(Kind::Log))) => serve_log(connection, service).await,
        Ok(Ok(Some(_))) => answering(connection, move |ask| answer(service.clone(), ask).boxed()).await,
        Ok(Ok(None)) => tracing::debug!("refused a link of a kind that members don't use"),
        Ok(Err(error)) => tracing::debug!(%error, "the link's handshake failed"),
        Err(_) => tracing::debug!("the link's handshake timed out"),
    }
}

/// Serves the follower's end of a replication link until it closes.
async fn serve_log(wire: impl Wire + 'static, service: Arc<PeerService>) {
    let (reading, writing) = tokio::io::split(wire);
    let requests = FramedRead::new(reading, frames::<pb::LinkAnswer, pb::AppendRequest>());
    // End the stream of requests when the stream of answers is dropped. This must be explicit,
    // because openraft drives the two streams in separate tasks.
    let (_answering, given_up) = oneshot::channel::<()>();
    let answers = service.answers_to(requests.err_into::<tonic::Status>().take_until(given_up)).map(|answer| {
        use pb::link_answer::Answer;
        let answer = answer.map_or_else(|status| Answer::End(end(&status)), Answer::Response);
        Ok(pb::LinkAnswer { answer: Some(answer) })
    });
    let writing = FramedWrite::new(writing, frames::<pb::LinkAnswer, pb::AppendRequest>());
    if let Err(error) = answers.forward(writing).await {
        tracing::debug!(%error, "a replication link broke off");
    }
}

async fn answer(service: Arc<PeerService>, ask: pb::LinkAsk) -> pb::LinkReply {
    let reply = match ask.ask {
        Some(Ask::Append(request)) => service.append(request).await.map(Reply::Append),
        Some(Ask::Propose(request) | Ask::ProposeChecked(request)) => {
            service.propose(request).await.map(Reply::Propose)
        }
        Some(Ask::ReadIndex(request)) => service.read_index(request).await.map(Reply::ReadIndex),
        None => Err(Status::unimplemented("the call comes from a newer version")),
    };
    pb::LinkReply { call: ask.call, reply: Some(reply.unwrap_or_else(|status| Reply::End(end(&status)))) }
}
