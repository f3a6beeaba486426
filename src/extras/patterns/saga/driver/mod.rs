//! The driver, which advances one run and stores each new record.
//!
//! `run` has the driver's loop and its writes. `requests` handles start requests and operators'
//! requests. `attempts` calls the steps. `waits` handles the steps that wait.

mod attempts;
#[cfg(madsim)]
mod mistakes;
mod requests;
mod run;
mod waits;

pub(super) use run::{Driver, Origin};
