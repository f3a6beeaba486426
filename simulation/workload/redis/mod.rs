//! Clients that speak Redis' protocol to the real servers.
//!
//! Lockers use a string, a hash, or a sorted set with deadlines from `TIME`. Other workers race on
//! one key, publish and subscribe. All move between servers, and rest at the same times. The log is
//! then idle, so the state's clock falls behind true time.

mod client;
mod keys;
mod liveness;
mod locks;
pub mod marks;
mod messages;
mod wire;

pub(super) use keys::racer;
pub use liveness::liveness;
pub(super) use locks::{Recipe, locker};
pub(super) use messages::{publisher, subscriber};
