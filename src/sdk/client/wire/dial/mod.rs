//! Opens sockets and TLS connections to members, and classifies their failures.
//!
//! In simulation, `simulated.rs` replaces this module and exports the same names.

mod timed;
mod tls;

use std::{error::Error, future::Future, net::IpAddr, time::Duration};

use ringfence_link::Port;
use ringfence_tls::{ConnectFailure, Connector, TLS_ALONE, Wrapping, lookup};
use tokio::task::JoinHandle;
use tonic::{
    Request, Status,
    metadata::MetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{self, Endpoint},
};

use super::{address::Address, credentials::Credentials, failure::sources, progress::Progress, traces::Traces};

use timed::Timed;
pub use tls::TlsOptions;

/// A gRPC connection that adds the client's credentials to each call.
pub(crate) type Channel = InterceptedService<transport::Channel, Signature>;

/// Adds the client's token and trace context to a request, if they are set. It also tells the
/// member that this client retries by itself.
#[derive(Clone, Debug)]
pub(crate) struct Signature(Option<Credentials>, Traces);

impl Interceptor for Signature {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(ringfence_proto::IMPATIENT, MetadataValue::from_static("true"));
        if let Some(authorization) = self.0.as_ref().and_then(Credentials::authorization) {
            request.metadata_mut().insert("authorization", authorization);
        }
        let trace = self.1.current();
        if let Some(trace) = trace.parse().ok().filter(|_| !trace.is_empty()) {
            request.metadata_mut().insert("traceparent", trace);
        }
        Ok(request)
    }
}

/// Opens connections, either all with TLS or all without.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    connect_timeout: Duration,
    tls: Option<Connector>,
    credentials: Option<Credentials>,
    traces: Traces,
}

impl Dialer {
    /// Creates a dialer. The error says what is wrong with the TLS options.
    pub(crate) fn new(
        connect_timeout: Duration,
        tls: Option<TlsOptions>,
        credentials: Option<Credentials>,
        traces: Traces,
    ) -> Result<Self, String> {
        let tls = tls.map(TlsOptions::connector).transpose()?;
        Ok(Self { connect_timeout, tls, credentials, traces })
    }

    /// The source of the calls' trace context.
    pub(crate) fn traces(&self) -> Traces {
        self.traces.clone()
    }

    /// Whether the client must use only the configured endpoints, because other members reject its
    /// machine token.
    pub(crate) fn skips_discovery(&self) -> bool {
        self.credentials.as_ref().is_some_and(Credentials::is_machine_token)
    }

    /// The scheme of the members' addresses.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    pub(crate) fn credentials(&self) -> Option<Credentials> {
        self.credentials.clone()
    }

    /// Creates a gRPC channel, which connects on first use and reconnects after a failure.
    pub(crate) fn channel(&self, endpoint: Endpoint, progress: &Progress) -> Channel {
        let progress = progress.clone();
        let channel = match self.connector(&progress) {
            Some(connector) => {
                endpoint.connect_with_connector_lazy(Wrapping { connector, wrap: move |wire| progress.meter(wire) })
            }
            None => endpoint.connect_with_connector_lazy(Wrapping {
                connector: Timed {
                    connector: lookup::plain_connector(self.connect_timeout),
                    limit: self.connect_timeout,
                },
                wrap: move |wire| progress.meter(wire),
            }),
        };
        InterceptedService::new(channel, Signature(self.credentials.clone(), self.traces.clone()))
    }

    /// The settings for dialling a link to this address.
    pub(crate) fn port(&self, address: &Address, answer_timeout: Duration, progress: &Progress) -> Port {
        let steps = if self.tls.is_some() { 2 } else { 1 };
        Port {
            address: address.authority(),
            tls: self.connector(progress),
            connect_timeout: self.connect_timeout.saturating_mul(steps),
            answer_timeout,
            // No silence limit here: the link's watchdog pings the member instead.
            silence_max: None,
        }
    }

    fn connector(&self, progress: &Progress) -> Option<Connector> {
        let progress = progress.clone();
        Some(self.tls.clone()?.stepwise(self.connect_timeout, move || progress.note()))
    }
}

/// The first lookup of a member's name, which runs ahead of any connection.
#[derive(Debug)]
pub(super) struct Lookup(Option<JoinHandle<()>>);

impl Lookup {
    pub(super) fn begin(address: &Address) -> Self {
        let name = address.uri().host().filter(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err());
        Self(name.map(str::to_owned).map(|name| tokio::spawn(async move { lookup::prepare(&name).await })))
    }

    pub(super) fn prefer_next_address(address: &Address) {
        lookup::prefer_next_address(address.uri().host().unwrap_or_default());
    }

    pub(super) fn is_running(&self) -> bool {
        self.0.as_ref().is_some_and(|task| !task.is_finished())
    }
}

/// A stand-in for the simulation's `Caller`, which tells the member when the caller stops waiting.
/// A real connection reports that by itself, so this version does nothing.
pub(crate) struct Caller;

impl Caller {
    pub(crate) fn sign<Q>(self, request: Request<Q>) -> Request<Q> {
        request
    }
}

/// Makes a short call to a member. The simulation's version of this function may lose or delay the
/// request.
pub(crate) async fn send<Q, T, F>(_to: &Address, request: Q, call: impl Fn(Q, Caller) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    call(request, Caller).await
}

/// Makes a call that may stay open for a long time.
pub(crate) async fn wait<T, F>(_to: &Address, call: impl FnOnce(Caller) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    call(Caller).await
}

/// Whether no connection could be made for the request.
pub(super) fn is_unconnected(status: &Status) -> bool {
    sources(status).any(|error| error.is::<tonic::ConnectError>())
}

/// Whether a TLS failure prevented the connection.
pub(crate) fn is_untrusted(status: &Status) -> bool {
    let failure = sources(status).find_map(|error| error.downcast_ref());
    matches!(failure, Some(ConnectFailure::Untrusted(_)))
}

/// Whether the server rejected the connection because it requires TLS. If so, the server processed
/// no request from this connection.
pub(crate) fn wants_tls(status: &Status) -> bool {
    // A status that a member sent has no `source` error, so this matches only transport errors.
    sources(status).last().is_some_and(|error: &dyn Error| error.to_string().contains(TLS_ALONE))
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::{PutRequest, kv_client::KvClient};
    use tokio::net::TcpSocket;

    use super::*;

    /// The paused clock skips to the timeout while another thread looks the name up.
    #[tokio::test(start_paused = true)]
    async fn a_request_whose_dial_by_name_timed_out_was_not_sent() {
        let unheard = TcpSocket::new_v4().unwrap();
        unheard.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint =
            Endpoint::try_from(format!("http://localhost:{}", unheard.local_addr().unwrap().port())).unwrap();
        let dialer = Dialer::new(Duration::from_millis(1), None, None, Traces::default()).unwrap();
        for _ in 0..20 {
            let mut kv = KvClient::new(dialer.channel(endpoint.clone(), &Progress::default()));
            let status = kv.put(PutRequest::default()).await.unwrap_err();
            assert!(is_unconnected(&status), "{status:?}");
        }
    }
}
