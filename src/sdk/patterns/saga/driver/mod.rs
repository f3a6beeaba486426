//! The driver, which advances one run and stores each new record.
//!
//! `run` has the driver's loop and its writes. The other files each handle one kind of work:
//! `requests` a start or an operator's request, `attempts` a call of a step, and `waits` the end of
//! a wait.

mod attempts;
mod requests;
mod run;
mod waits;

pub(super) use run::{Driver, Origin};
