//! The kinds of connections to a member.

use tonic::{Status, transport::Endpoint};

/// The kind of traffic on a connection. Each lane has its own connection, so that snapshots don't
/// delay replication, and replication doesn't delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Carries heartbeats, vote requests and leadership transfers.
    Urgent,
    Log,
    Bulk,
    /// Carries forwarded requests and status calls.
    Forward,
    /// Carries large pings, which block their connection if the network drops them.
    Survey,
}

pub fn endpoint(address: &str) -> Result<Endpoint, Status> {
    Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::unavailable(format!("{address} is not an address: {error}")))
}
