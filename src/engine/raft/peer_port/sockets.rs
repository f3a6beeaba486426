//! Opens the real peer port, and passes the messages of links to the peer service. The simulation
//! replaces this file with `simulated.rs`.

use std::{io, net::SocketAddr, sync::Arc};

use futures::{FutureExt, Stream, StreamExt, TryStreamExt, future};
use openraft_rt::AsyncRuntime;
use ringfence_link::{Kind, Wire, preface, watch_over};
use ringfence_listen::{BetweenMembers, Connection, Incoming, limits::HANDSHAKE_TIMEOUT};
use ringfence_proto::peer::{
    self as pb,
    link_ask::Ask,
    link_reply::Reply,
    peer_server::{Peer, PeerServer},
};
use tokio::{sync::oneshot, task::JoinSet};
use tokio_util::codec::{FramedRead, FramedWrite};
use tonic::{
    Request, Response, Status,
    transport::{Error, Server},
};

use super::service::PeerService;
use crate::{
    NodeSettings, StartError,
    network::{
        MESSAGE_BYTES_MAX,
        link::{SILENCE_MAX, asks::answering, end, frames},
        sockets::Dialer,
    },
    runtime::Runtime,
};

/// Reads the TLS files, if the settings name any.
pub fn read_tls(settings: &NodeSettings) -> Result<Option<BetweenMembers>, StartError> {
    Ok(settings.peer_tls.as_ref().map(|files| BetweenMembers::read(files, &settings.peer_address)).transpose()?)
}

/// Opens the port. Also returns the dialer that calls other members with the same TLS settings.
pub async fn open(address: SocketAddr, tls: Option<BetweenMembers>) -> Result<(Listener, Dialer), StartError> {
    let incoming = Incoming::bind(address).await.map_err(|error| StartError::Listen { address, error })?;
    let Some(BetweenMembers { acceptor, connector }) = tls else { return Ok((incoming, Dialer::default())) };
    Ok((incoming.with_tls(acceptor.also(ringfence_link::PROTOCOL)), Dialer { tls: Some(connector) }))
}

pub type Listener = Incoming;

/// Serves links and gRPC until `stop` resolves.
pub async fn run(listener: Listener, service: Arc<PeerService>, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let grpc = PeerServer::from_arc(service.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    Server::builder()
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .add_service(grpc)
        .serve_with_incoming_shutdown(Box::pin(beside_http(listener.sorted(), service)), stop)
        .await
}

/// Serves the incoming connections that are links, and returns the other connections for the gRPC
/// server. Dropping the returned stream closes the links.
fn beside_http(
    incoming: impl Stream<Item = io::Result<Connection>>,
    service: Arc<PeerService>,
) -> impl Stream<Item = io::Result<Connection>> {
    let mut links = JoinSet::new();
    incoming.filter_map(move |connection| {
        while links.try_join_next().is_some() {}
        future::ready(match connection {
            Ok(link) if link.is_link() => {
                links.spawn(serve(link, service.clone()));
                None
            }
            other => Some(other),
        })
    })
}

async fn serve(mut connection: Connection, service: Arc<PeerService>) {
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
        Some(Ask::Append(request)) => reply(service.append(Request::new(request)).await, Reply::Append),
        Some(Ask::Propose(request)) => reply(service.propose(Request::new(request)).await, Reply::Propose),
        Some(Ask::ReadIndex(request)) => reply(service.read_index(Request::new(request)).await, Reply::ReadIndex),
        None => Reply::End(end(&Status::unimplemented("the call comes from a newer version"))),
    };
    pb::LinkReply { call: ask.call, reply: Some(reply) }
}

fn reply<T>(answer: Result<Response<T>, Status>, reply: impl FnOnce(T) -> Reply) -> Reply {
    answer.map_or_else(|status| Reply::End(end(&status)), |answer| reply(answer.into_inner()))
}
