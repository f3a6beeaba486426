//! The Ringfence server: its configuration, its startup and shutdown, and its ports.
//!
//! - `ringfence-core` is the deterministic state machine, which is the same on every member.
//! - `ringfence-raft` replicates the state and stores it on disk.
//! - `ringfence-service` serves requests.
//! - The crates in `src/protocols` implement the client protocols.
//!
//! [`server`] assembles these crates, so start reading there. `docs/architecture.md` has a diagram.
//!
//! The same source code runs in simulation under `--cfg madsim`. The simulation has no health
//! checks, gRPC reflection, HTTP, signals, socket limits or TLS. The code for those features is
//! confined to `ringfence-listen`, the protocols' transports, this crate's port modules and the
//! `ringfenced` binary.

#[cfg(not(madsim))]
mod callers;
mod client_port;
pub mod config;
#[cfg(not(madsim))]
pub mod fuzzing;
#[cfg(not(madsim))]
mod measured;
pub mod port;
mod redis_port;
pub mod server;
mod zookeeper_port;

pub use server::{Server, StartError};
