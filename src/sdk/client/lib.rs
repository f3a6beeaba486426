//! The Ringfence client: fenced locks, leader elections, watches and keys, for tokio.
//!
//! **A lock.** [`Lock::run`] waits for it, runs your work, and releases it:
//!
//! ```no_run
//! use ringfence_client::{Client, Error};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     Client::from_environment()?.lock("orders").run(|lock| async move {
//!         lock.kv().put("last-order", "4711").await?; // Fails unless the lock is still held.
//!         println!("fencing token {}", lock.token()); // Pass it to resources outside Ringfence.
//!         Ok(())
//!     }).await
//! }
//! ```
//!
//! **A leader.** [`Candidate::while_leading`] runs your work in one instance of a service at a
//! time:
//!
//! ```no_run
//! use ringfence_client::{Client, WorkError};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), WorkError> {
//!     let candidate = Client::from_environment()?.election("scheduler").candidate();
//!     candidate.keep_going().until(tokio::signal::ctrl_c()).while_leading(|term| async move {
//!         loop { // A loss or an error ends this work, and the next term starts it again.
//!             term.kv().put("last-run", "done").await?;
//!             term.sleep(Duration::from_secs(5)).await?;
//!         }
//!     }).await?;
//!     Ok(())
//! }
//! ```
//!
//! | To | Start at |
//! |---|---|
//! | Connect | [`Client::from_environment`], [`Client::builder`] |
//! | Take a lock, a semaphore or several locks | [`Client::lock`], [`Client::lock_all`] |
//! | Lead | [`Election::candidate`], [`Client::latch`] |
//! | Follow the leader | [`Election::observe`] |
//! | Run a job once in a fleet | [`Client::once`] |
//! | Protect a database's transaction | [`fence`] |
//! | Read, write and watch keys | [`Client::kv`], [`Client::watch`], [`Client::open_session`] |
//!
//! # Guarantees
//!
//! - **Nothing is applied twice.** The client retries only where that is safe: reads; idempotent
//!   writes, such as claims; writes that certainly weren't applied; and writes through
//!   [`Session::kv`], whose sequence numbers let the cluster detect retries. A plain write whose
//!   response was lost fails with [`Error::Unknown`].
//! - **Leases end in the client first.** The client measures a session's TTL from the time at which
//!   it *sent* the last acknowledged renewal, and subtracts an allowance for clock drift.
//!   [`LockGuard::is_valid`] and [`LeaderLatch::has_leadership`] become false before the cluster
//!   could grant the lock or the leadership to another client, as long as clock rates differ by
//!   less than the allowance. If the clocks drift more, only a resource that checks the fencing
//!   token is safe.
//! - **A blocking call costs no lease**, because a thread renews them. A holder that hangs still
//!   loses its locks: see [`ClientBuilder::max_blocking`].
//! - **A watch neither loses nor repeats events**, even if connections break or members die: see
//!   [`Watcher`].
//! - **Dropping a handle releases its claims.** If you drop a guard, session, latch or waiting
//!   future, the client releases its claims in the background. To wait for the release, call
//!   `release` or `close` instead, or call `Client::flush` afterwards.
//! - **Every future is cancel safe**: dropping a future leaks nothing. A write that was already
//!   sent may still be applied.
//!
//! # Terms
//!
//! - A *session* is a lease that this program renews. When a session ends, its keys and claims are
//!   deleted.
//! - A *claim* is an entry in the queue of a lock or an election. The oldest claim is the owner.
//! - A claim's fencing *token* is a number that is greater than every token granted before.
//! - A *revision* numbers a change. One counter covers all keys.
//!
//! # The modules
//!
//! Each module depends only on the modules below it in this table:
//!
//! | module | what it does |
//! |---|---|
//! | `environment` | finds endpoints, certificates and credentials as the command line does |
//! | `fence` | holds the SQL that makes a database check tokens |
//! | `recipes` | implements locks, elections, and jobs that must succeed only once |
//! | `api` | wraps the cluster's calls for keys, watches, access, backups and members |
//! | `session` | defines the client and its sessions, and tracks and renews their leases |
//! | `call` | picks a member, classifies failures, and retries if that is safe |
//! | `wire` | connects to members, over links (Ringfence's own protocol) or over gRPC |
//!
//! Because `session` can't depend on `recipes`, each recipe adds its own methods to [`Client`]. For
//! example, `client.lock(…)` is defined beside [`Lock`]. `wire` passes protocol messages on
//! unchanged, and `api` converts them to public types.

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
pub use session::{Client, ClientBuilder, FenceClaim, LOCAL_ENDPOINTS, Loss, Session, SessionOptions};
pub use wire::{Credentials, TlsOptions};
