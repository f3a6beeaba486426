//! Serves Redis' lock libraries from the replicated state. Key `x` of database 0 is the key
//! `redis/0/x`, and a TTL is the key's expiry time.
//!
//! **A command**, an `EXEC` or a script is one *job*. The member runs it on an *overlay* over its
//! replica, which gives a *draft*: the reply, the keys that the job saw, and its changes. A draft
//! without changes is answered once the member has caught up. Any other becomes one transaction
//! that compares every key that the job saw. If a comparison fails, the job runs again.
//!
//! **Invariants.**
//!
//! - A job has no effect but its draft, so the member may run it any number of times.
//! - A job sees no key that its caller may not read, and every write passes `Service::write`.
//! - A job that reads the clock sees a timestamp from after its arrival.
//! - A key with a new owner has a new creation revision, which is its token.
//! - A connection closes rather than skip a message or guess a write's outcome.
//!
//! | files | job | |---|---|
//! | `request`, `reply`, `numbers`, `glob` | the protocol's syntax |
//! | `value`, `overlay`, `budget`, `commands`, `sandbox`, `job` | run a job, without any waiting |
//! | `turns`, `executor`, `failure` | make a job take effect |
//! | `scripts`, `subscribers`, `sentinel`, `shared` | the state that connections share |
//! | `socket`, `connection` | one connection |

mod budget;
mod commands;
mod connection;
mod executor;
mod failure;
pub mod fuzzing;
mod glob;
mod job;
mod limits;
mod numbers;
mod overlay;
mod reply;
mod request;
mod sandbox;
mod scripts;
mod sentinel;
mod shared;
mod socket;
mod subscribers;
#[cfg(test)]
mod tests;
mod turns;
mod value;

pub use connection::serve;
pub use shared::{Settings, Shared};
