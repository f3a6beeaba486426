//! Opens real connections to the other members: gRPC and links, with or without TLS. The simulation
//! replaces this file with `simulated.rs`.

use std::{error::Error, io, time::Duration};

use ringfence_link::Port;
use ringfence_tls::{ConnectFailure, Connector, TLS_ALONE, lookup};
use tonic::{Status, transport::Channel};

use super::{
    lane::{Lane, endpoint},
    timeouts::{BULK_KEEP_ALIVE_TIMEOUT, CONNECT_TIMEOUT, KEEP_ALIVE, SILENCE_MAX, TLS_CONNECT_TIMEOUT},
};

#[derive(Default)]
pub struct Dialer {
    pub tls: Option<Connector>,
}

impl Dialer {
    pub fn connect(&self, address: &str, lane: Lane) -> Result<Channel, Status> {
        let endpoint = endpoint(address)?
            .connect_timeout(self.connect_timeout())
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(if lane == Lane::Bulk { BULK_KEEP_ALIVE_TIMEOUT } else { KEEP_ALIVE })
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20);
        Ok(match &self.tls {
            Some(connector) => endpoint.connect_with_connector_lazy(connector.clone()),
            None => endpoint.connect_with_connector_lazy(lookup::plain_connector(CONNECT_TIMEOUT)),
        })
    }

    /// Returns the settings for a link to this address.
    pub fn port(&self, address: &str) -> Port {
        Port {
            address: address.to_owned(),
            tls: self.tls.clone(),
            connect_timeout: self.connect_timeout(),
            answer_timeout: self.connect_timeout(),
            silence_max: Some(SILENCE_MAX),
        }
    }

    fn connect_timeout(&self) -> Duration {
        if self.tls.is_some() { TLS_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT }
    }
}

/// Connects to a port, and returns the error if that fails.
pub async fn knock(address: &str) -> Option<io::Error> {
    lookup::connect(address).await.err()
}

/// Whether a server answered, but TLS doesn't match: only one side uses it, or the certificate
/// isn't trusted.
pub fn is_tls_mismatch(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(ConnectFailure::Untrusted(_))) || error.to_string().contains(TLS_ALONE)
}

/// Explains a failure to connect with TLS, given the sources of a status. A status that the member
/// itself returned has none, so it never matches.
pub fn tls_failure(sources: &[&(dyn Error + 'static)], explain: fn(&io::Error) -> String) -> Option<String> {
    match sources.iter().find_map(|error| error.downcast_ref::<ConnectFailure>()) {
        Some(ConnectFailure::Untrusted(why) | ConnectFailure::Broken(why)) => Some(why.clone()),
        Some(ConnectFailure::Unreachable(error)) => Some(explain(error)),
        None => sources.iter().any(|error| error.to_string().contains(TLS_ALONE)).then(|| {
            format!("{TLS_ALONE}, and this node has none for members: set peer_tls_cert, peer_tls_key and peer_tls_ca, or name the right port")
        }),
    }
}
