//! Tests both kinds of links, over in-memory pipes and real sockets.

use futures::{FutureExt, SinkExt, StreamExt};
use ringfence_link::{Kind, Port, preface};
use ringfence_listen::limits::HANDSHAKE_TIMEOUT;
use ringfence_proto::{peer::link_answer::Answer, storage};
use tokio::{
    io::{DuplexStream, duplex},
    net::{TcpListener, TcpStream},
};
use tokio_util::codec::Framed;

use super::*;
use crate::network::pool::surely_not_sent;

fn sender(number: u64) -> Option<pb::Sender> {
    Some(pb::Sender { cluster: 1, node: number, to: 2, readmits: true, ..pb::Sender::default() })
}

fn request(number: u64) -> pb::AppendRequest {
    pb::AppendRequest { sender: sender(number), ..pb::AppendRequest::default() }
}

/// Returns the follower's end of a replication link.
fn member(wire: DuplexStream) -> Framed<DuplexStream, Frames<pb::LinkAnswer, pb::AppendRequest>> {
    Framed::new(wire, frames())
}

fn answered(answer: Answer) -> pb::LinkAnswer {
    pb::LinkAnswer { answer: Some(answer) }
}

#[tokio::test]
async fn a_replication_link_delivers_all_requests_and_closes_cleanly() {
    // The buffer is smaller than a message, so both sides must run concurrently.
    let (leader, follower) = duplex(8);
    let mut follower = member(follower);
    let requests = futures::stream::iter((0..100).map(request));
    let following = tokio::spawn(async move {
        for number in 0..100 {
            assert_eq!(follower.next().await.unwrap().unwrap(), request(number));
            follower.send(answered(Answer::Response(pb::AppendResponse::default()))).await.unwrap();
        }
        assert!(follower.next().await.is_none(), "the leader said that no more come");
    });
    let answers: Vec<_> = log::carry(leader, requests).collect().await;
    assert!(answers.len() == 100 && answers.iter().all(Result::is_ok));
    following.await.unwrap();
}

#[tokio::test]
async fn a_replication_link_stays_open_until_its_last_answer() {
    let (leader, follower) = duplex(1024);
    let mut follower = member(follower);
    let mut answers = Box::pin(log::carry(leader, futures::stream::iter([request(1)])));
    assert!(answers.next().now_or_never().is_none());
    assert_eq!(follower.next().await.unwrap().unwrap(), request(1));
    assert!(follower.next().now_or_never().is_none(), "the leader closed its side");
    follower.send(answered(Answer::Response(pb::AppendResponse::default()))).await.unwrap();
    assert_eq!(answers.count().await, 1);
}

#[tokio::test]
async fn a_replication_link_delivers_its_final_status_unchanged() {
    let (leader, follower) = duplex(1024);
    let mut follower = member(follower);
    let full = Status::resource_exhausted("the member's disk is full");
    follower.send(answered(Answer::End(end(&full)))).await.unwrap();
    let answers = log::carry(leader, futures::stream::pending());
    let answers: Vec<_> = std::pin::pin!(answers).take(1).collect().await;
    let said = answers[0].as_ref().unwrap_err();
    assert_eq!((said.code(), said.message()), (full.code(), full.message()));
}

fn read(number: u64) -> pb::ReadIndexRequest {
    pb::ReadIndexRequest { sender: sender(number), ..Default::default() }
}

/// The side of a call link that receives the calls.
type Called = Framed<TcpStream, Frames<pb::LinkReply, pb::LinkAsk>>;

async fn taken(listener: &TcpListener) -> Called {
    let (mut stream, _) = listener.accept().await.unwrap();
    assert_eq!(preface::agree(&mut stream, &[Kind::Asks]).await.unwrap(), Some(Kind::Asks));
    Framed::new(stream, frames())
}

/// Builds a reply that echoes the number in the call.
fn echo_reply(ask: &pb::LinkAsk) -> pb::LinkReply {
    let Some(pb::link_ask::Ask::ReadIndex(request)) = &ask.ask else { panic!("{ask:?}") };
    let index = pb::read_index_response::Result::Index(request.sender.unwrap().node);
    let answer = pb::ReadIndexResponse { result: Some(index), uncommitted: None };
    pb::LinkReply { call: ask.call, reply: Some(pb::link_reply::Reply::ReadIndex(answer)) }
}

fn plain(address: &str) -> Port {
    let (connect_timeout, answer_timeout) = (HANDSHAKE_TIMEOUT, HANDSHAKE_TIMEOUT);
    Port {
        address: address.to_owned(),
        tls: None,
        connect_timeout,
        answer_timeout,
        silence_max: Some(crate::network::timeouts::SILENCE_MAX),
    }
}

/// Returns a listener that plays a member's port, and a client for that port.
async fn port() -> (TcpListener, asks::CallLink) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, asks::CallLink::new(plain(&address)))
}

async fn ask(mut call_client: asks::CallLink, number: u64) -> Result<u64, Status> {
    let answer = call_client.read_index(tonic::Request::new(read(number))).await?.into_inner();
    let Some(pb::read_index_response::Result::Index(index)) = answer.result else { panic!("{answer:?}") };
    Ok(index)
}

#[tokio::test]
async fn replies_reach_their_callers_in_any_order() {
    let (listener, call_client) = port().await;
    let asked: Vec<_> = (0..100).map(|number| tokio::spawn(ask(call_client.clone(), number))).collect();
    let mut called = taken(&listener).await;
    let mut asks = Vec::new();
    while asks.len() < asked.len() {
        asks.push(called.next().await.unwrap().unwrap());
    }
    for ask in asks.iter().rev() {
        called.send(echo_reply(ask)).await.unwrap();
    }
    for (number, asked) in (0..).zip(asked) {
        assert_eq!(asked.await.unwrap().unwrap(), number);
    }
}

#[tokio::test]
async fn a_broken_link_fails_open_calls_and_the_next_call_reconnects() {
    let (listener, call_client) = port().await;
    let asked = tokio::spawn(ask(call_client.clone(), 7));
    let mut called = taken(&listener).await;
    called.next().await.unwrap().unwrap();
    drop(called);
    let broken = asked.await.unwrap().unwrap_err();
    assert!(broken.code() == Code::Unavailable && !surely_not_sent(&broken), "it may be done: {broken:?}");

    let asked = tokio::spawn(ask(call_client, 8));
    let mut called = taken(&listener).await;
    let call = called.next().await.unwrap().unwrap();
    called.send(echo_reply(&call)).await.unwrap();
    assert_eq!(asked.await.unwrap().unwrap(), 8);
}

#[tokio::test]
async fn callers_share_one_connection_attempt_even_if_some_give_up() {
    let (listener, call_client) = port().await;
    // These callers give up before the member answers the handshake.
    for number in 0..10 {
        let given_up = std::pin::pin!(ask(call_client.clone(), number));
        assert!(futures::poll!(given_up).is_pending());
    }
    let mut called = taken(&listener).await;
    let asked = tokio::spawn(ask(call_client.clone(), 7));
    let call = called.next().await.unwrap().unwrap();
    called.send(echo_reply(&call)).await.unwrap();
    assert_eq!(asked.await.unwrap().unwrap(), 7);
    assert!(listener.accept().now_or_never().is_none(), "one connection");
}

#[tokio::test]
async fn a_failed_call_keeps_its_status_and_an_oversized_call_fails_alone() {
    let (listener, mut call_client) = port().await;
    let asked = tokio::spawn(ask(call_client.clone(), 7));
    let mut called = taken(&listener).await;
    let call = called.next().await.unwrap().unwrap();

    let proclaim = storage::Proclaim { value: vec![0; MESSAGE_BYTES_MAX].into(), ..Default::default() };
    let request =
        storage::Request { command: Some(storage::request::Command::Proclaim(proclaim)), ..Default::default() };
    let large = pb::ProposeRequest { requests: vec![request], ..Default::default() };
    assert_eq!(call_client.propose(tonic::Request::new(large)).await.unwrap_err().code(), Code::OutOfRange);

    let other = Status::failed_precondition("this is node 2, and the request is for node 3");
    let reply = Some(pb::link_reply::Reply::End(end(&other)));
    called.send(pb::LinkReply { call: call.call, reply }).await.unwrap();
    let failed = asked.await.unwrap().unwrap_err();
    assert_eq!((failed.code(), failed.message()), (other.code(), other.message()));
}

#[tokio::test]
async fn a_member_reads_no_more_calls_than_it_may_have_open() {
    let (here, there) = duplex(1024);
    let (begun, mut beginnings) = tokio::sync::mpsc::unbounded_channel();
    let answering = tokio::spawn(asks::answering(there, move |ask: pb::LinkAsk| {
        let (open, may_end) = tokio::sync::oneshot::channel::<()>();
        begun.send(open).unwrap();
        async move {
            let _ = may_end.await;
            echo_reply(&ask)
        }
        .boxed()
    }));
    let here: Framed<_, Frames<pb::LinkAsk, pb::LinkReply>> = Framed::new(here, frames());
    let (mut asks, mut replies) = here.split();
    let call_client = tokio::spawn(async move {
        for call in 0..2 * asks::OPEN_MAX as u64 {
            let ask = pb::LinkAsk { call, ask: Some(pb::link_ask::Ask::ReadIndex(read(call))) };
            asks.send(ask).await.unwrap();
        }
        asks
    });
    let mut open = Vec::new();
    while open.len() < asks::OPEN_MAX {
        open.push(beginnings.recv().await.unwrap());
    }
    let idle = async || {
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
    };
    idle().await;
    assert!(beginnings.try_recv().is_err() && replies.next().now_or_never().is_none());
    // Each answered call frees a slot for another.
    drop(open.remove(0));
    assert_eq!(replies.next().await.unwrap().unwrap().call, 0);
    open.push(beginnings.recv().await.unwrap());
    idle().await;
    assert!(beginnings.try_recv().is_err());
    answering.abort();
    call_client.abort();
}

#[tokio::test]
async fn only_a_refused_connection_proves_that_nothing_was_sent() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let port = tokio::spawn(async move {
        let (closed, _) = listener.accept().await.unwrap();
        drop(closed);
    });
    let dialled = async || Status::from(ringfence_link::dial(&plain(&address), Kind::Asks).await.err().unwrap());
    let closed = dialled().await;
    assert!(closed.code() == Code::Unavailable && !surely_not_sent(&closed));
    port.await.unwrap();
    let refused = dialled().await;
    assert!(refused.code() == Code::Unavailable && surely_not_sent(&refused));
}
