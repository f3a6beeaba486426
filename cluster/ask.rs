//! Queries a node's status over its gRPC API.

use std::{path::Path, time::Duration};

use ringfence_proto::v1::{ClusterStatusRequest, ClusterStatusResponse, cluster_client::ClusterClient};
use ringfence_tls::{Connector, Group, Source};
use tonic::transport::Endpoint;

use crate::{
    certs,
    error::ClusterError,
    node::Node,
    settings::{CLIENT_TLS_CA, CLIENT_TLS_CERT},
};

/// Timeouts for connecting to a running node, and for its response.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Asks this node for the status of all members. If `local` is true, asks only for the node's own
/// status.
///
/// # Errors
/// [`ClusterError::Rpc`] if the node doesn't answer in time, or refuses the request.
pub(crate) async fn status(node: &Node, local: bool) -> Result<ClusterStatusResponse, ClusterError> {
    let failed = |message: String| ClusterError::Rpc { id: node.id(), message };
    let endpoint = Endpoint::from_shared(node.endpoint())
        .map_err(|error| failed(error.to_string()))?
        .connect_timeout(CONNECT_LIMIT)
        .timeout(ANSWER_LIMIT);
    // The kernel accepts connections even for a paused node, so the handshake needs a timeout too.
    let asked = async {
        let connected = match connector(node)? {
            Some(connector) => endpoint.connect_with_connector(connector).await,
            None => endpoint.connect().await,
        };
        let channel = connected.map_err(|error| failed(chain(&error)))?;
        let answer = ClusterClient::new(channel).status(ClusterStatusRequest { local }).await;
        answer.map(tonic::Response::into_inner).map_err(|status| failed(status.message().to_owned()))
    };
    tokio::time::timeout(CONNECT_LIMIT + ANSWER_LIMIT, asked)
        .await
        .unwrap_or_else(|_| Err(failed("no answer in time".to_owned())))
}

/// Builds the TLS connector for a node that has TLS. The client's certificate is in the same
/// directory as the CA file given in the node's settings.
fn connector(node: &Node) -> Result<Option<Connector>, ClusterError> {
    let file = |key: &str| node.settings().other.get(key).and_then(toml::Value::as_str).map(Path::new);
    if file(CLIENT_TLS_CERT).is_none() {
        return Ok(None);
    }
    let Some(ca) = file(CLIENT_TLS_CA) else { return Ok(None) };
    let own = certs::of_name(ca.parent().unwrap_or(Path::new(".")), "client");
    let there = own.cert.exists();
    let identity = there.then_some((Source::File(own.cert), Source::File(own.key)));
    let group = Group { identity, ca: Some(Source::File(ca.to_owned())), member: None };
    let connector = Connector::new(group, None);
    connector.map(Some).map_err(|error| ClusterError::Certificates { message: error.to_string() })
}

/// Formats an error with its causes, because tonic's own message says little.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
