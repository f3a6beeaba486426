//! The Ringfence server: its configuration, its start and stop, and its ports.
//!
//! The state itself is `ringfence-core`: pure, and the same on every member. `ringfence-raft`
//! replicates it and keeps it on disk. `ringfence-service` serves requests, and the crates in
//! `src/protocols` speak the protocols. [`server`] assembles these parts, and is the place to start
//! reading; `docs/architecture.md` has the picture.
//!
//! The same sources run in simulation under `--cfg madsim`. The parts that the simulation lacks
//! (health, reflection, HTTP, signals, limits on sockets, TLS) are confined to `ringfence-listen`,
//! the protocols' transports, the ports and the program.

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

// Earlier releases exported these names.
#[cfg(not(madsim))]
#[doc(hidden)]
pub use fuzzing as inlets;
