//! A port: who connects, with or without TLS, and which protocol each connection speaks.
//!
//! [`Incoming`] gives the connections of either port as they come, counted and bounded. [`http`]
//! serves those of the client port, so that busy ones don't hold up the others. What is said on
//! them is the doors' matter, and the peer port's is raft's.

#[cfg(madsim)]
pub mod attended;
#[cfg(not(madsim))]
pub mod http;
#[cfg(not(madsim))]
mod incoming;
pub mod limits;
#[cfg(not(madsim))]
pub mod open_files;
#[cfg(madsim)]
mod simulated;
mod tls;

#[cfg(not(madsim))]
pub use incoming::{CertificateName, Connection, Incoming};
#[cfg(madsim)]
pub use simulated::{CertificateName, Connection, Incoming};
#[cfg(not(madsim))]
pub use tls::BetweenMembers;
pub use tls::TlsFiles;
