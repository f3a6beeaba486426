//! Tests of the simulator's command line, of runs with and without faults, and of the scenarios.
//! They are a separate cargo target, because unit tests would make cargo compile the whole library
//! a second time.

#[cfg(madsim)]
mod faults;
#[cfg(madsim)]
mod scenarios;
mod seeds;
#[cfg(madsim)]
mod work;
