//! etcd's v3 API over gRPC, on the client port. It serves the same state as every other protocol.
//!
//! A lease is a session, and a key is a key. etcd clients take a lock with a transaction that
//! creates a key under the lock's name, bound to their lease, if its create revision is 0. That key
//! joins the name's queue. So clients of both APIs queue together, and a lock key's create revision
//! is its fencing token.
//!
//! [`Frontend`] gives each request its [`Service`](ringfence_service::Service), and each response
//! its header. Each of etcd's services has its own module. [`errors`] has etcd's codes and texts,
//! which clients compare. [`transport`] connects the services to the port.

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

// Earlier releases exported `Frontend` under this name.
#[doc(hidden)]
pub use frontend::Frontend as Door;
