//! Streams of versioned events, and consumers whose reactions to each event are stored exactly
//! once.
//!
//! Invariants:
//!
//! - A stream's versions have no gaps. Retention deletes a stream's oldest events first, and never
//!   deletes its last event.
//! - Events are ordered by the revision that created them, and by key within one revision.
//! - A consumer stores its reactions and its new position in one transaction, under its lock.
//! - Retention deletes an event only after every consumer has handled that event's whole revision.
//!   So a position's index within a revision always refers to the same event.
//! - Retention records each stream's last deleted events, so that a `follower` notices a gap.
//!
//! Read `event` and `records` first, then `store` for appends and folds, and `upkeep` for
//! retention. `consumer` takes the lock, and `reactor` handles the events that `feed` delivers.
//! `positions` lets operators see and move consumers.

mod consumer;
mod event;
mod feed;
mod follower;
mod positions;
mod reactions;
mod reactor;
mod records;
mod store;
mod upkeep;

pub use consumer::Consumer;
pub use event::{Event, Expected, RecordedEvent};
pub use follower::Follower;
pub use positions::Lag;
pub use reactions::{HandlerError, Outage, Reactions};
pub use records::{Parked, Position};
pub use store::Streams;
