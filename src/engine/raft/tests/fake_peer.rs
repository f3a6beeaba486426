//! A peer port that serves one kind of call.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    sync::Arc,
    task::{Context, Poll},
};

use prost::Message;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::{Grpc, UnaryService},
    transport::{Server, server::TcpIncoming},
};

use crate::types::Addresses;

/// Starts a member that gives each call to `answer`, whichever method the call names.
pub fn fake_peer<Q, A>(answer: impl Fn(Q) -> A + Send + Sync + 'static) -> Addresses
where
    Q: Message + Default + 'static,
    A: Message + 'static,
{
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let peer = incoming.local_addr().unwrap().to_string();
    tokio::spawn(Server::builder().serve_with_incoming(Port(Arc::new(answer)), incoming));
    Addresses::new(String::new(), peer)
}

struct Port<Q, A>(Arc<dyn Fn(Q) -> A + Send + Sync>);

impl<Q, A> Clone for Port<Q, A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<Q: Message + Default + 'static, A: Message + 'static> Service<http::Request<Body>> for Port<Q, A> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method = Method(self.clone());
        Box::pin(async move { Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(method, request).await) })
    }
}

struct Method<Q, A>(Port<Q, A>);

impl<Q, A> UnaryService<Q> for Method<Q, A> {
    type Response = A;
    type Future = Ready<Result<Response<A>, Status>>;

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let Port(answer) = &self.0;
        ready(Ok(Response::new(answer(request.into_inner()))))
    }
}
