//! The client and its sessions.
//!
//! A [`Client`] has two background tasks. The [`Renewer`](renewer) keeps all sessions alive on one
//! stream, and a [`Lease`](lease) tracks how long each session is certainly alive. The other task
//! closes dropped sessions and releases dropped claims ([`Cleanup`]). Both run on the `thread`,
//! apart from the application's runtime. `writers` numbers plain writes, and `single_write`
//! identifies a command's only write.

mod cleanup;
mod client;
mod commands;
mod fence;
mod handle;
mod lease;
mod limit;
mod loss;
mod numbers;
mod opening;
mod renewer;
mod reserve;
mod schedule;
mod single_write;
#[cfg(not(madsim))]
mod thread;
mod windows;
mod writers;

pub(crate) use cleanup::{Cleanup, CleanupGuard};
pub use client::{Client, ClientBuilder, LOCAL_ENDPOINTS};
pub(crate) use fence::Fence;
pub use fence::FenceClaim;
pub use handle::{Session, SessionOptions};
pub(crate) use limit::HoldLimits;
pub use loss::Loss;
pub(crate) use opening::FirstClaims;
pub(crate) use single_write::ReplySize;
