//! The program as a person runs it; and worlds as a library's user makes them: with their own
//! faults, with work alone, and with a known course. In a program of its own, since tests within
//! the library would have all of it compiled once more.

#[cfg(madsim)]
mod alone;
#[cfg(madsim)]
mod faults;
#[cfg(madsim)]
mod scenarios;
mod seeds;
#[cfg(madsim)]
mod work;
