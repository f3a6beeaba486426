//! Reports of a run, as text, JSON and HTML.
//!
//! - [`figures`]: the statistics of one world, and their sum over many worlds.
//! - [`text`]: the final report, for people to read.
//! - [`short`]: the report of a few seeds.
//! - [`jsonl`]: the full report, for programs to parse.
//! - [`api`]: the parts of the public API that the workload used.
//! - [`events`]: a history as a list of events.
//! - [`failure`]: a violation, with the events before it.
//! - [`html`]: time lines and charts.
//! - [`words`]: short descriptions of calls and answers.

pub mod api;
pub mod events;
pub mod failure;
pub mod figures;
pub mod html;
pub mod jsonl;
mod other_calls;
mod partitioned;
pub mod short;
pub mod text;
mod transactions;
pub mod words;

#[cfg(test)]
mod sample;
#[cfg(test)]
mod tests;

pub use failure::{failure_details, failure_text};
pub use figures::{Broken, Endings, Figures, Run, Totals};
pub use partitioned::Partitioned;

use crate::history::{SECOND, Time};

/// Converts simulated time to seconds.
#[must_use]
pub fn seconds(time: Time) -> f64 {
    time as f64 / SECOND as f64
}
