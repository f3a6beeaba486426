//! Opens connections and classifies their failures in the simulation. The simulation has no TLS,
//! and its gRPC carries messages instead of bytes.

use std::{future::Future, time::Duration};

use ringfence_link::Port;
use ringfence_probes::{
    callers::{self, Line},
    messages::{pass, server_at},
};
pub(crate) use tonic::transport::Channel;
use tonic::{Code, Request, Status, transport::Endpoint};

use super::{address::Address, credentials::Credentials, progress::Progress, traces::Traces};

/// The simulation has no TLS, so this type has no values.
#[derive(Clone, Debug)]
pub enum TlsOptions {}

/// Makes connections.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    connect_timeout: Duration,
}

impl Dialer {
    pub(crate) fn new(
        connect_timeout: Duration,
        _tls: Option<TlsOptions>,
        _credentials: Option<Credentials>,
        _traces: Traces,
    ) -> Result<Self, String> {
        Ok(Self { connect_timeout })
    }

    /// The simulation has no traces.
    pub(crate) fn traces(&self) -> Traces {
        Traces::default()
    }

    pub(crate) fn skips_discovery(&self) -> bool {
        false
    }

    pub(crate) fn scheme(&self) -> &'static str {
        "http"
    }

    pub(crate) fn credentials(&self) -> Option<Credentials> {
        None
    }

    pub(crate) fn channel(&self, endpoint: Endpoint, _progress: &Progress) -> Channel {
        endpoint.connect_timeout(self.connect_timeout).connect_lazy()
    }

    pub(crate) fn port(&self, address: &Address, answer_timeout: Duration, _progress: &Progress) -> Port {
        let connect_timeout = self.connect_timeout;
        Port { address: address.authority(), connect_timeout, answer_timeout, silence_max: None }
    }
}

/// The simulation has no names to look up.
#[derive(Debug)]
pub(super) struct Lookup;

impl Lookup {
    pub(super) fn begin(_address: &Address) -> Self {
        Self
    }

    pub(super) fn prefer_next_address(_address: &Address) {}

    pub(super) fn is_running(&self) -> bool {
        false
    }
}

/// Attached to a request, to tell the simulated member when the caller stops waiting for the
/// response.
pub(crate) struct Caller(Line);

impl Caller {
    pub(crate) fn sign<Q>(self, mut request: Request<Q>) -> Request<Q> {
        request.extensions_mut().insert(self.0);
        request
    }
}

/// Makes a short call to a member. The simulator may inject a fault into the call.
pub(crate) async fn send<Q, T, F>(to: &Address, request: Q, call: impl Fn(Q, Caller) -> F) -> Result<T, Status>
where
    Q: Clone,
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send + 'static,
{
    let server = server_at(to.as_str());
    let (waiting, line) = callers::Caller::to(server);
    let lost = Err(Status::unavailable("the message is lost"));
    let call = || call(request.clone(), Caller(line.clone()));
    waiting.waits_for(pass("call", server, false, lost, call)).await
}

/// Makes a call that may stay open for a long time.
pub(crate) async fn wait<T, F>(to: &Address, call: impl FnOnce(Caller) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    let (waiting, line) = callers::Caller::to(server_at(to.as_str()));
    waiting.waits_for(call(Caller(line))).await
}

/// Counts whether a call used a link or gRPC.
pub(crate) fn took(link: bool, [on_link, over_grpc]: [&'static str; 2]) {
    ringfence_probes::hit(if link { on_link } else { over_grpc });
}

/// Whether no connection could be made. The simulated transport's errors have no source, so this
/// matches their messages.
pub(super) fn is_unconnected(status: &Status) -> bool {
    status.code() == Code::Unavailable && matches!(status.message(), "connection refused" | "transport error")
}

pub(crate) fn is_untrusted(_status: &Status) -> bool {
    false
}

pub(crate) fn wants_tls(_status: &Status) -> bool {
    false
}
