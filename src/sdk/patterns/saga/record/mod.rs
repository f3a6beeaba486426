//! The stored records of a run, and the transitions between them.
//!
//! | file | job |
//! |---|---|
//! | `state` | the public types that describe where a run is |
//! | `ask` | an operator's request |
//! | `stored` | the records' fields, their encoding and their size |
//! | `transitions` | how steps, failures and requests change a record |

mod ask;
mod state;
mod stored;
#[cfg(test)]
mod tests;
mod transitions;

pub(super) use ask::{Action, Ask};
pub use state::{Refusal, RunState, Stuck};
pub(super) use stored::{Ended, Record, STEP_NAME_BYTES_MAX, json};
