//! Tests of the program, of worlds with and without faults, and of the scenarios. They are a
//! separate target, because tests inside the library would compile all of it again.

#[cfg(madsim)]
mod alone;
#[cfg(madsim)]
mod faults;
#[cfg(madsim)]
mod scenarios;
mod seeds;
#[cfg(madsim)]
mod work;
