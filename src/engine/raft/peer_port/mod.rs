//! The port on which this member answers the others.

pub mod links;
pub mod listen;
pub mod service;
