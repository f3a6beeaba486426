//! Tests that members below feature level 5 can't elect a leader, which would raise the level past
//! them.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
};

use openraft::{
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::VoteRequest,
};
use ringfence_proto::peer as pb;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::{Grpc, UnaryService},
    transport::{Server, server::TcpIncoming},
};

use super::harness::*;
use crate::types::{Addresses, TypeConfig, Vote};

/// A peer port that grants every vote.
#[derive(Clone, Copy)]
struct Voter {
    disk: u64,
}

impl UnaryService<pb::VoteRequest> for Voter {
    type Response = pb::VoteResponse;
    type Future = Ready<Result<Response<pb::VoteResponse>, Status>>;

    fn call(&mut self, request: Request<pb::VoteRequest>) -> Self::Future {
        let vote = request.into_inner().vote;
        ready(Ok(Response::new(pb::VoteResponse { vote, granted: true, disk: self.disk, ..Default::default() })))
    }
}

/// Serves each call as a vote.
#[derive(Clone)]
struct Port(Voter);

impl Service<http::Request<Body>> for Port {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let voter = self.0;
        Box::pin(async move { Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(voter, request).await) })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_without_a_disk_id_does_not_count() {
    let mut network = network().await;
    network.participation.take_part().await.unwrap();
    for (disk, counts) in [(7, true), (0, false)] {
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let member =
            Addresses { client: String::new(), peer: incoming.local_addr().unwrap().to_string(), promote: false };
        tokio::spawn(Server::builder().serve_with_incoming(Port(Voter { disk }), incoming));
        let mut link = network.new_client(2, &member).await;
        let answer = link.vote(VoteRequest::<TypeConfig>::new(Vote::new(1, 1), None), RPCOption::new(PATIENCE)).await;
        assert_eq!(answer.as_ref().is_ok_and(|answer| answer.vote_granted), counts, "{answer:?}");
    }
}
