//! Builds a gRPC service for each request, from the caller's [`Service`]. The server attaches that
//! `Service` to the request.

use std::task::{Context, Poll};

use http::Request;
use ringfence_service::Service;
use tonic::{body::Body, server::NamedService};

use crate::frontend::Frontend;

/// Wraps a gRPC service, and builds a new instance of the service for each request.
#[derive(Clone)]
pub struct PerCaller<S, M> {
    make: M,
    /// The service for a request that has no `Service` attached.
    nobody: S,
}

impl<S, M: Fn(Frontend) -> S> PerCaller<S, M> {
    /// Creates the wrapper. `make` builds the gRPC service from a caller's `Service`.
    pub fn new(service: &Service, make: M) -> Self {
        Self { nobody: make(Frontend { service: service.clone() }), make }
    }
}

impl<S: NamedService, M> NamedService for PerCaller<S, M> {
    const NAME: &'static str = S::NAME;
}

impl<S: tower::Service<Request<Body>>, M: Fn(Frontend) -> S> tower::Service<Request<Body>> for PerCaller<S, M> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.nobody.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> S::Future {
        match request.extensions().get::<Service>().cloned() {
            Some(service) => (self.make)(Frontend { service }).call(request),
            None => self.nobody.call(request),
        }
    }
}
