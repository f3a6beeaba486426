//! The Ringfence client: fenced locks, leader latches, watches, keys.
//!
//! ```no_run
//! # async fn example() -> ringfence_client::Result<()> {
//! use ringfence_client::{Client, LOCAL_ENDPOINTS, Op, Txn};
//!
//! let client = Client::connect(LOCAL_ENDPOINTS).await?;
//! let guard = client.lock("orders").acquire().await?;
//! let txn = Txn::new()
//!     .when_holds("orders", guard.token())
//!     .then(Op::put("orders/last", "4711"));
//! assert!(client.kv().txn(txn).await?.succeeded);
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - **Nothing is applied twice.** The client retries only where that is safe: reads; idempotent
//!   writes, such as claims; writes that certainly weren't applied; and writes through
//!   [`Session::kv`], whose sequence numbers let the cluster detect retries. A plain write whose
//!   response was lost fails with [`Error::Unknown`].
//! - **Leases end in the client first.** A session's lease counts from the moment its last
//!   acknowledged renewal was *sent*, less an allowance for clock drift. [`LockGuard::is_valid`]
//!   and [`LeaderLatch::has_leadership`] turn false before the cluster could grant the lock or the
//!   leadership to another client, as long as clock rates differ by less than the allowance. Beyond
//!   that, only a resource that checks the fencing token is safe.
//! - **A watch neither loses nor repeats events**, even if connections break or members die: see
//!   [`Watcher`].
//! - **Dropping releases.** A dropped guard, session, latch or waiting future releases its claims
//!   in the background. Each also has a call that waits for the release.
//! - **Every future is cancel safe**: dropping it leaks nothing. A write that was sent may still be
//!   applied.
//!
//! # Terms
//!
//! A *session* is a lease that this program renews; its keys and claims are deleted when it ends. A
//! *claim* is a place in the queue of a lock or an election, and the oldest claim is the owner. A
//! claim's fencing *token* is greater than every token granted before. A *revision* counts the
//! changes of all keys.
//!
//! # The modules
//!
//! Each module depends only on the modules below it:
//!
//! | module | what it does |
//! |---|---|
//! | `environment` | finds endpoints, certificates and credentials as the command line does |
//! | `fence` | holds the SQL that makes a database check tokens |
//! | `recipes` | coordination recipes: locks, elections, runs that succeed once |
//! | `api` | the cluster's calls: keys, watches, access, backups, members |
//! | `session` | the client and its sessions, whose leases it counts and renews |
//! | `call` | picks a member, classifies failures, and retries if that is safe |
//! | `wire` | connections to one member: links, and gRPC for what can't go on one |
//!
//! So each recipe adds its own methods to [`Client`]: `client.lock(…)` is defined beside [`Lock`].
//! `api` converts protocol messages to public types; `wire` passes them on unchanged.

#![warn(missing_docs)]

mod api;
mod call;
#[cfg(not(madsim))]
pub mod environment;
pub mod fence;
mod recipes;
mod session;
mod wire;

pub use api::*;
pub use call::{Error, Freshness, Result, RetryPolicy, Revision, SessionId, Token};
pub use recipes::*;
pub use session::{Client, ClientBuilder, LOCAL_ENDPOINTS, Loss, Session, SessionOptions};
pub use wire::{Credentials, TlsOptions};
