//! The workload's environment: the simulated world, or real processes. This module has the few
//! things that differ between the two environments.

#[cfg(not(madsim))]
mod real;
#[cfg(madsim)]
mod simulated;

#[cfg(not(madsim))]
pub use real::{JoinHandle, Processes, Testbed};
#[cfg(madsim)]
pub use simulated::{JoinHandle, Testbed};

#[cfg(not(madsim))]
pub(crate) use real::{abandon, forgettable, marked, record_last_renewal};
#[cfg(madsim)]
pub(crate) use simulated::{abandon, forgettable, marked, record_last_renewal};
