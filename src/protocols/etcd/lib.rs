//! etcd's v3 API over gRPC, on the client port. It serves the same state as every other protocol.
//!
//! An etcd lease is a Ringfence session, and an etcd key is a Ringfence key. etcd clients take a
//! lock with a transaction: if their key under the lock's name doesn't exist yet, the transaction
//! creates it, bound to their lease. Ringfence turns that key into a claim in the lock's queue. So
//! etcd clients and native clients wait in the same queue, and a lock key's create revision is its
//! fencing token.
//!
//! [`Frontend`] provides the [`Service`](ringfence_service::Service) for each request, and the
//! header for each response. It implements etcd's services, each in its own module; only
//! `Maintenance` has further state. [`errors`] has etcd's status codes and messages, which clients
//! match on. [`transport`] connects the services to the port.

#[cfg(not(madsim))]
mod auth;
mod cluster;
mod election;
pub mod errors;
mod frontend;
#[cfg(not(madsim))]
pub mod fuzzing;
#[cfg(not(madsim))]
pub mod gateway;
mod kv;
#[cfg(not(madsim))]
mod large_message;
mod lease;
mod lock;
mod maintenance;
mod queue;
pub mod transport;
mod version;
mod watch;

pub use frontend::{Frontend, Identity};
pub use ringfence_etcd_proto as proto;
