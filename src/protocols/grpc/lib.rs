//! The door for gRPC: the services of `ringfence.v1`, over HTTP/2 and over [links](ringfence_link).
//!
//! A service checks and converts what it is asked, gives it to the [`ringfence_service::Service`],
//! and converts the answer. It holds no state of its own, and services don't talk to each other. To
//! add a call, add it to `proto`, and to the file of its service here; if the state must learn
//! something for it, that is a command or a query of `ringfence-core`.
//!
//! Read [`kv`] for a write and a read from the door on, then [`convert_request`] and [`convert`],
//! [`errors`], and [`watch`]. [`transport`] is what lies between them and the port.

#[cfg(not(madsim))]
pub mod access;
mod admin_errors;
pub mod answer_size;
pub mod backup;
pub mod cluster;
pub mod convert;
pub mod convert_request;
pub mod election;
pub mod errors;
#[cfg(not(madsim))]
pub mod inlets;
pub mod kv;
mod limits;
pub mod lock;
mod nodes;
pub mod pipeline;
#[cfg(test)]
mod reasons_tests;
pub mod session;
#[cfg(test)]
mod tests;
pub mod transport;
pub mod watch;
