//! Lets a caller observe the byte streams that tonic opens.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use http::Uri;
use hyper_util::rt::TokioIo;
use tower_service::Service;

/// A connector for tonic's `connect_with_connector` that wraps each stream of another connector.
pub struct Wrapping<C, F> {
    /// Opens the streams.
    pub connector: C,
    /// Wraps one stream.
    pub wrap: F,
}

impl<C, F, Inner, Outer> Service<Uri> for Wrapping<C, F>
where
    C: Service<Uri, Response = TokioIo<Inner>, Future: Send + 'static>,
    F: Fn(Inner) -> Outer + Clone + Send + 'static,
{
    type Response = TokioIo<Outer>;
    type Error = C::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, C::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.connector.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (opened, wrap) = (self.connector.call(uri), self.wrap.clone());
        Box::pin(async move { opened.await.map(|stream| TokioIo::new(wrap(stream.into_inner()))) })
    }
}
