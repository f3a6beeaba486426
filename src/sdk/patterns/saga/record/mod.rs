//! The stored records of a run, and the transitions between them.
//!
//! | file | job |
//! |---|---|
//! | `state` | defines the public types for a run's state |
//! | `ask` | defines an operator's request |
//! | `stored` | defines the records' fields, encoding and size |
//! | `transitions` | applies steps, failures and requests to a record |

mod ask;
mod state;
mod stored;
#[cfg(test)]
mod tests;
mod transitions;

pub(super) use ask::{Action, Ask};
pub use state::{Refusal, RunState, Stuck};
pub(super) use stored::{Ended, Record, STEP_NAME_BYTES_MAX, json};
