//! Limits the time for a whole dial, including the lookup of its name.
//!
//! tonic's `connect_timeout` would do that too, but its error isn't a `ConnectError`. The client
//! couldn't tell it from a connection that broke after the request was sent.

use std::{
    io,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use tokio::time::timeout;
use tonic::{
    codegen::{Service, StdError},
    transport::Uri,
};

pub(super) struct Timed<C> {
    pub(super) connector: C,
    pub(super) limit: Duration,
}

impl<C> Service<Uri> for Timed<C>
where
    C: Service<Uri, Error: Into<StdError>, Future: Send + 'static>,
{
    type Response = C::Response;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<C::Response, StdError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.connector.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let dialled = timeout(self.limit, self.connector.call(uri)).map(|dialled| match dialled {
            Ok(dialled) => dialled.map_err(Into::into),
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        });
        dialled.boxed()
    }
}
