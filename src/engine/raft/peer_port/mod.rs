//! The port on which this member answers the others.

#[cfg(not(madsim))]
pub mod links;
pub mod listen;
pub mod service;
