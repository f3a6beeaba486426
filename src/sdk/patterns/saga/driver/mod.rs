//! Takes one run from record to record.
//!
//! `run` has the driver's loop and its writes. The other files handle one kind of turn each:
//! `requests` a start or an operator's request, `attempts` a call, and `waits` the end of a wait.

mod attempts;
mod requests;
mod run;
mod waits;

pub(super) use run::{Driver, Origin};
