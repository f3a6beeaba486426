//! The interface between the simulation and the code of servers and clients.
//!
//! Only builds with `--cfg madsim` link these probes into a server or client.
//!
//! - [`bugs`]: planted bugs, which prove that the checkers can find such bugs.
//! - [`marks`]: coverage counters for rare states that a large run of seeds must reach.
//! - [`hooks`]: reports of internal events, which the simulation may answer with a fault.
//!
//! All state is per thread, since each simulated world has its own thread.

pub mod bugs;
#[cfg(madsim)]
pub mod callers;
#[cfg(madsim)]
pub mod delays;
pub mod effects;
pub mod hooks;
pub mod marks;
#[cfg(madsim)]
pub mod messages;
#[cfg(madsim)]
pub mod seeded;
#[cfg(madsim)]
pub mod tcp;
pub mod unsure;
pub mod voters;

pub use bugs::{Bug, on};
pub use marks::hit;
