//! The door for etcd's clients: etcd's v3 API over gRPC, on the client port, over the same state
//! that every other door leads to.
//!
//! A lease is a session, a key is a key, and what clients do to take a lock (a key under its name,
//! bound to their lease, made in a transaction that compares its creation with 0) joins the queue
//! of that name. So clients of both APIs queue together, and the revision that creates a lock's key
//! is its fencing token.
//!
//! [`Door`] gives each request its [`Service`](ringfence_service::Service), and answers their
//! headers. A file has the calls of one of etcd's services; [`errors`] has its codes and texts,
//! which clients compare. [`transport`] is what lies between them and the port.

#[cfg(not(madsim))]
mod auth;
#[cfg(not(madsim))]
mod beside;
mod cluster;
mod door;
mod election;
pub mod errors;
#[cfg(not(madsim))]
pub mod fuzzing;
#[cfg(not(madsim))]
pub mod gateway;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod queue;
pub mod transport;
mod watch;

pub use door::{Door, Identity};
pub use ringfence_etcd_proto as proto;
