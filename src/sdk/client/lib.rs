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
//! # What it promises
//!
//! - **Nothing is done twice.** A call is repeated only where that is safe: reads; writes that are
//!   the same done twice, such as claims; writes that surely weren't done; and writes through
//!   [`Session::kv`], which carry a number by which the cluster detects retries. A plain write
//!   whose answer was lost is [`Error::Unknown`], never repeated.
//! - **Leases end in the client first.** A session's lease is counted from the moment its
//!   last acknowledged renewal was *sent*, less an allowance for clocks' drift.
//!   [`LockGuard::is_valid`] and [`LeaderLatch::has_leadership`] end before the cluster could give
//!   the lock or the leadership to somebody else, as long as clocks' rates differ by less than the
//!   allowance. Beyond that the fencing token protects what the lock protects.
//! - **A watch misses nothing and doubles nothing**, over broken connections and dead members: see
//!   [`Watcher`].
//! - **Dropping releases.** A guard, a session, a latch, or the future of a wait that is
//!   dropped releases what it had in the background; each also has a call that says when that is
//!   done.
//! - **Every future is cancel safe** in that dropping it leaks nothing. A write that was sent may
//!   still be done.
//!
//! # Words
//!
//! A *session* is this program's proof of being alive; keys and claims bound to it go when it ends.
//! A *claim* is a place in the queue of a lock or of an election; the oldest owns it. Its *token*
//! is greater than every token granted before. A *revision* counts the changes of all keys.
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
#[cfg(madsim)]
mod mistakes;
mod recipes;
mod session;
mod wire;

pub use api::*;
pub use call::{Error, Freshness, Result, RetryPolicy, Revision, SessionId, Token};
pub use recipes::*;
pub use session::{Client, ClientBuilder, LOCAL_ENDPOINTS, Loss, Session, SessionOptions};
pub use wire::{Credentials, TlsOptions};
