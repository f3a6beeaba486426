//! The audit trail: one line for each action that an operator may have to trace later.
//!
//! Events have two sources. [`claims`] follows the applied log, and records what happened to locks.
//! [`requests`] records what callers asked of this member, with their names and traces: changes of
//! members, users, roles and settings, and refusals.
//!
//! Both put an [`Event`] into a bounded queue, and one thread writes the lines. So no request waits
//! for the disk. If the queue is full, events are dropped, and the trail says how many.

mod claims;
mod event;
#[cfg(not(madsim))]
mod line;
mod queue;
mod requests;
#[cfg(test)]
mod tests;
#[cfg(not(madsim))]
mod writer;

use std::path::PathBuf;

pub(crate) use self::requests::Audit;
#[cfg(not(madsim))]
pub use self::writer::AuditError;
pub use self::{claims::Claims, event::Event, queue::Trail};

/// Where the trail is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditLog {
    /// Standard error, among the logs.
    Stderr,
    /// A file to append to. Log rotation may move it away at any time.
    File(PathBuf),
}
