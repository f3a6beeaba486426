//! The condition of machines and links, for reports. Only bounds on time depend on it: no other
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

impl Condition {
    /// The ends of the link that it concerns, or its machine twice, and whether that is broken now.
    #[must_use]
    pub fn subject(self) -> ([Machine; 2], bool) {
        match self {
            Self::Up(machine) => ([machine; 2], false),
            Self::Down(machine) | Self::Paused(machine) => ([machine; 2], true),
            Self::Cut(from, to) => ([from, to], true),
            Self::Mended(from, to) => ([from, to], false),
        }
    }
}
