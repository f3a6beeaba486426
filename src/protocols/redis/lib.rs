//! Serves Redis' lock libraries from the replicated state. Key `x` of database 0 is stored as the
//! key `redis/0/x`, and a Redis TTL is stored as the key's expiry time.
//!
//! **Jobs.** A command, an `EXEC` or a script is one *job*. The member runs the job on an
//! *overlay*, which collects writes without changing the replica. The jobs of a pipeline, or those
//! that wait for the same key, run one after another in a *batch*. The result is a *draft*: the
//! replies, the keys that the jobs read, and their changes. If the draft has no changes, the
//! member replies once it has caught up with the cluster. A draft with changes becomes one
//! transaction, which checks that every key that the jobs read is unchanged. If that check fails,
//! the jobs run again.
//!
//! **Invariants.**
//!
//! - Running a job only produces a draft, so the member may run a job any number of times.
//! - A job sees only keys that its caller may read, and every write goes through `Service::write`.
//! - A job that reads the clock sees a timestamp from after the job arrived.
//! - So does a job that meets a key whose time is probably up.
//! - When a lock's key gets a new owner, the key gets a new creation revision, which is the owner's
//!   fencing token.
//! - A connection closes rather than skip a message or guess a write's outcome.
//!
//! | files | purpose |
//! |---|---|
//! | `request`, `reply`, `numbers`, `glob` | parse and encode the protocol |
//! | `value`, `changes`, `overlay`, `budget`, `commands`, `sandbox`, `job` | run one job |
//! | `upkeep`, `batch`, `draft` | turn jobs into a transaction |
//! | `executor`, `failure` | make jobs take effect |
//! | `scripts`, `subscribers`, `waiters`, `sentinel`, `shared` | hold what connections share |
//! | `socket`, `connection` | serve one connection |

mod batch;
mod budget;
mod changes;
mod commands;
mod connection;
mod draft;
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
mod upkeep;
mod value;
mod waiters;

pub use connection::serve;
pub use shared::{Settings, Shared};
