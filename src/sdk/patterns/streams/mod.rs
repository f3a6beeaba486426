//! Events with versions, and reactions that follow them exactly once.
//!
//! Invariants:
//!
//! - A stream's versions have no gaps. Retention deletes from the front, and never the last event.
//! - Events are ordered by the revision that created them, and within it by key.
//! - A consumer's reactions and its new position are one transaction under its lock.
//! - Retention deletes only from revisions that every consumer has finished, so an index within a
//!   revision keeps its meaning.
//!
//! Read `event` and `records` first, then `store` for appends and folds, and `upkeep` for
//! retention. `consumer` takes the lock, and `reactor` handles the events that `feed` delivers.

mod consumer;
mod event;
mod feed;
mod reactions;
mod reactor;
mod records;
mod store;
mod upkeep;

pub use consumer::Consumer;
pub use event::{Event, Expected, RecordedEvent};
pub use feed::Follower;
pub use reactions::{HandlerError, Outage, Reactions};
pub use records::{Parked, Position};
pub use store::Streams;
