//! Patterns for building resilient systems that span a fleet of machines. They use only the
//! client's public API.
//!
//! - A [`View`] is a typed copy of the keys under a prefix, and knows which revision it shows.
//! - [`Shards`] divides work into numbered shares, and gives each share one live owner.
//! - A [`Saga`] runs a list of steps. If a worker dies, another worker continues the run. If a step
//!   refuses, the steps are undone in reverse order.
//! - A [`Service`] registers an instance and its health, so that callers can find the instance.
//! - An [`Upstream`] balances calls over instances, with a circuit breaker and fleet-wide limits.
//! - [`Streams`] stores versioned events, and records the reactions to each event exactly once.
//!
//! A pattern stores its records as JSON, in keys that begin with the pattern's name and a `~`, such
//! as `shop/order~saga/new/4711`. A role for `shop/*` therefore covers the records too. A record
//! that must disappear when its process dies is stored as a claim, never as a plain key bound to a
//! session. The reason is that a cluster whose state is full still accepts claims.
//!
//! The crate also runs in the simulation, so it uses no randomness, and never depends on the order
//! of a hash map. Only sagas read the wall clock, for their waits and histories.

#![warn(missing_docs)]

mod contact;
mod error;
mod names;
mod pages;
mod saga;
mod service;
mod shards;
mod streams;
mod task;
mod upstream;
mod view;

pub use error::{Error, Result};
pub use names::{check_id, check_name};
pub use saga::{
    Asked, HistoryEntry, OnTimeout, Outcome, Refusal, Report, Run, RunInfo, RunState, Runs, Saga, Step, StepError,
    Stuck, Wait, WaitKind, Worker, WorkerLoad, current_traceparent,
};
pub use service::{Health, Instance, Registration, Service, check_address};
pub use shards::{Resting, ShardWorker, Shards, ShardsInfo, Share, ShareOwner, share_of};
pub use streams::{
    Consumer, Event, Expected, Follower, HandlerError, Lag, Outage, Parked, Position, Reactions, RecordedEvent, Streams,
};
pub use upstream::{Address, Breaker, CallError, Force, Permit, Upstream, UpstreamBuilder, UpstreamStatus};
pub use view::View;

/// Compiles the examples in the manual.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../../../docs/patterns/view.md")]
    struct View;
    #[doc = include_str!("../../../docs/patterns/shards.md")]
    struct Shards;
    #[doc = include_str!("../../../docs/patterns/sagas.md")]
    struct Sagas;
    #[doc = include_str!("../../../docs/patterns/upstreams.md")]
    struct Upstreams;
    #[doc = include_str!("../../../docs/patterns/streams.md")]
    struct Streams;
}
