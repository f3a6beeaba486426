//! Unary gRPC calls: one request and one response.

use std::{collections::HashMap, future::Future};

use futures::future::BoxFuture;
use http::Request;
use tonic::{Status, metadata::MetadataMap};

pub use super::answer::{Message, Outcome};
use super::request::RequestBody;

/// The header that names a request's compression.
pub(super) const ENCODING: &str = "grpc-encoding";

/// The handler of one unary method.
pub type Method<C> = Box<dyn Fn(C, Request<RequestBody>) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// A table of unary handlers, by gRPC path. Each handler gets a context `C`: the service,
/// restricted to the caller's rights.
pub struct Unary<C>(HashMap<&'static str, Method<C>>);

impl<C> Default for Unary<C> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<C: Send + 'static> Unary<C> {
    /// Adds a method. Any metadata that its handler sets on a response isn't sent.
    #[must_use]
    pub fn with<M, A, F>(
        mut self,
        path: &'static str,
        method: impl Fn(C, tonic::Request<M>) -> F + Copy + Send + Sync + 'static,
    ) -> Self
    where
        M: prost::Message + Default + 'static,
        A: prost::Message + 'static,
        F: Future<Output = Result<tonic::Response<A>, Status>> + Send + 'static,
    {
        let answer = move |context, request: Request<RequestBody>| -> BoxFuture<'static, Outcome> {
            Box::pin(async move {
                let (head, body) = request.into_parts();
                let message = M::decode(body.message()?).map_err(|error| Status::internal(error.to_string()))?;
                let metadata = MetadataMap::from_headers(head.headers);
                let request = tonic::Request::from_parts(metadata, head.extensions, message);
                Message::of(method(context, request).await?)
            })
        };
        self.0.insert(path, Box::new(answer));
        self
    }

    /// The paths of all methods.
    pub fn paths(&self) -> impl Iterator<Item = &'static str> {
        self.0.keys().copied()
    }

    /// Whether the table has a method with this path.
    pub fn has(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// Looks up a request's method. Returns `None` for an unknown compression, which the router
    /// refuses.
    pub fn method(&self, request: &Request<RequestBody>) -> Option<&Method<C>> {
        let method = self.0.get(request.uri().path())?;
        request.headers().get(ENCODING).is_none_or(|encoding| encoding == "identity").then_some(method)
    }
}
