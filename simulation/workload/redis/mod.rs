//! Clients that speak Redis' protocol to the real servers.
//!
//! Some workers build locks from a string, a hash, or a sorted set with deadlines from `TIME`.
//! Other workers race on one key, pipeline scripts over several keys, or publish and subscribe to
//! messages. All workers move between servers, and pause at the same times. During those pauses
//! nothing is appended to the log, so the state machine's clock falls behind true time.

pub(super) mod client;
mod keys;
mod liveness;
mod locks;
pub mod marks;
mod messages;
mod tallies;
mod wire;

pub(super) use keys::racer;
pub use liveness::liveness;
pub(super) use locks::{Recipe, locker};
pub(super) use messages::{publisher, subscriber};
pub(super) use tallies::tallier;
