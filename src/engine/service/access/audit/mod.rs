//! The audit trail: one line for each action that an operator may have to trace later.
//!
//! Events have two sources. [`claims`] follows the applied log, and records what happened to locks.
//! [`requests`] records requests to this member: backups, those that change members, users, roles
//! or settings, and those that are refused. Each such event names the caller and the trace.
//!
//! Both sources put an [`Event`] into a bounded queue, and one thread writes the lines. So no
//! request waits for the disk. If the queue is full, events are dropped, and the trail says how
//! many.

mod claims;
mod event;
mod line;
mod queue;
mod requests;
#[cfg(test)]
mod tests;
mod writer;

use std::path::PathBuf;

pub(crate) use self::requests::Audit;
pub use self::writer::AuditError;
pub use self::{claims::Claims, event::Event, queue::Trail};

/// Where the trail is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditLog {
    /// Standard error, mixed with the server's log messages.
    Stderr,
    /// A file to append to. Log rotation may move it away at any time.
    File(PathBuf),
}
