//! The stored records of a run, and the transitions between them.
//!
//! | file | job |
//! |---|---|
//! | `ask` | defines an operator's request |
//! | `stored` | defines the records' fields, encoding and size |
//! | `event` | defines what can happen to a run |
//! | `transitions` | computes a run's next record from an event, in one pure function |

mod ask;
mod event;
#[cfg(test)]
mod random_tests;
mod stored;
#[cfg(test)]
mod tests;
mod transitions;

pub(super) use super::state::{Refusal, RunState, Stuck};
pub(super) use ask::{Action, Ask};
pub(super) use event::{Answer, Event, Facts};
pub(super) use stored::{Ended, Record, json};
