//! Listens on ports, handles TLS, and detects each connection's protocol.
//!
//! [`Incoming`] yields a port's connections, up to a limit. [`http`] serves the client port's
//! connections in turns, so that busy connections don't delay quiet ones. The protocol crates
//! handle the requests on the client port, and the raft crate handles those on the peer port.

#[cfg(madsim)]
pub mod attended;
#[cfg(not(madsim))]
pub mod body;
#[cfg(not(madsim))]
mod budget;
mod caller;
#[cfg(not(madsim))]
mod connection;
#[cfg(not(madsim))]
mod handshakes;
#[cfg(not(madsim))]
pub mod http;
mod idle;
#[cfg(not(madsim))]
mod incoming;
#[cfg(not(madsim))]
mod last_heard;
pub mod limits;
#[cfg(not(madsim))]
mod line;
#[cfg(not(madsim))]
pub mod messages;
#[cfg(not(madsim))]
pub mod open_files;
#[cfg(not(madsim))]
mod ports;
#[cfg(not(madsim))]
mod seats;
#[cfg(madsim)]
mod simulated;
#[cfg(all(test, not(madsim)))]
mod tests;
mod tls;
#[cfg(not(madsim))]
mod turns;
#[cfg(not(madsim))]
mod unpack;
#[cfg(not(madsim))]
pub mod width;

pub use caller::describe_caller;
#[cfg(not(madsim))]
pub use connection::{CertificateName, Connection};
pub use idle::IdleTimer;
#[cfg(not(madsim))]
pub use incoming::{Incoming, bind};
#[cfg(not(madsim))]
pub use line::Line;
#[cfg(not(madsim))]
pub use ports::PortKind;
#[cfg(madsim)]
pub use simulated::{CertificateName, Connection, Incoming};
#[cfg(not(madsim))]
pub use tls::BetweenMembers;
pub use tls::TlsFiles;

/// Builds the response for a stream. Simulated gRPC encodes no messages.
#[cfg(madsim)]
pub mod messages {
    /// See the real `respond`.
    pub fn respond<T>(messages: T) -> tonic::Response<T> {
        tonic::Response::new(messages)
    }
}
