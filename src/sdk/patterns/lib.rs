//! Patterns of resilient systems for a whole fleet, built on the public API of the client.
//!
//! | type | purpose |
//! |---|---|
//! | [`View`] | a typed copy of a prefix that knows its revision |
//! | [`Shards`] | numbered shares of work, each with one live owner |
//! | [`Saga`] | steps that continue where a dead worker stopped, and are undone in reverse |
//! | [`Service`] | an instance that callers can find, with its health |
//! | [`Upstream`] | balanced calls, with a circuit breaker and limits for the whole fleet |
//! | [`Streams`] | events with versions, and reactions that follow exactly once |
//!
//! A pattern stores its records as JSON beside its name, behind a `~`: `shop/order~saga/new/4711`.
//! A role for `shop/*` therefore covers them. A record that must end with its process is a claim,
//! never a key bound to a session, because a cluster whose state is full still accepts claims.
//!
//! The crate also runs in the simulation, so it uses no randomness or hash map order. Only the
//! waits and histories of sagas read the wall clock.

#![warn(missing_docs)]

mod contact;
mod error;
mod names;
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
    Consumer, Event, Expected, Follower, HandlerError, Outage, Parked, Position, Reactions, RecordedEvent, Streams,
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
