//! The client, and its sessions: proofs of being alive, which it renews in the background.
//!
//! A [`Client`] has two tasks. The [`Renewer`](renewer) keeps all its sessions alive on one stream;
//! a [`Lease`](lease) counts how long each surely is. The other one does what was dropped and has
//! to be given up in the cluster ([`Cleanup`]).

mod cleanup;
mod client;
mod handle;
mod lease;
mod opening;
mod renewer;

pub(crate) use cleanup::{Cleanup, CleanupGuard};
pub use client::{Client, ClientBuilder, LOCAL_ENDPOINTS};
pub(crate) use handle::WriteNumber;
pub use handle::{Session, SessionOptions};
pub use lease::Loss;
pub(crate) use opening::FirstClaims;
