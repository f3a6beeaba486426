//! The condition of machines and links, for reports. Only a bound on time depends on it: no other
//! promise has an exception for faults.

use super::{ClientId, Server, Time};

/// A machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Machine {
    /// A server's.
    Server(Server),
    /// A client's.
    Client(ClientId),
}

/// The condition of a machine or a link from some moment on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It runs: after a start, or after a pause.
    Up(Machine),
    /// It is off, or its process has ended.
    Down(Machine),
    /// It stands still.
    Paused(Machine),
    /// Nothing gets from the one to the other.
    Cut(Machine, Machine),
    /// Messages get from the one to the other again.
    Mended(Machine, Machine),
}

/// A change of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// When.
    pub at: Time,
    /// The new condition.
    pub now: Condition,
}
