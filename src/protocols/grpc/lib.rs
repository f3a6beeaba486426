//! The native gRPC protocol: the services of `ringfence.v1`, over HTTP/2 and over
//! [links](ringfence_link).
//!
//! Each gRPC service validates and converts a request, passes it to the
//! [`ringfence_service::Service`], and converts the answer. The gRPC services hold no state of
//! their own, and don't call each other. To add a call, declare it in `proto`, and implement it in
//! its service's file here. Logic that reads or changes the state belongs in a query or a command
//! of `ringfence-core`.
//!
//! Start with [`kv`], which shows how a write and a read are handled. Then read
//! [`convert_request`], [`convert`], [`errors`] and [`watch`]. [`transport`] connects the services
//! to the port.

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
mod frontend;
#[cfg(not(madsim))]
pub mod fuzzing;
mod hold;
mod key_history;
pub mod kv;
mod limits;
pub mod lock;
mod lock_history;
mod nodes;
pub mod pipeline;
#[cfg(test)]
mod reasons_tests;
pub mod session;
#[cfg(test)]
mod tests;
pub mod transport;
pub mod watch;
mod whole_reads;
