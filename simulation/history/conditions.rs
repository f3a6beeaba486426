//! The condition of machines and links, for reports. Among the checkers, only those with time
//! bounds use it: the other guarantees hold under all these faults.

use super::{ClientId, Server, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Machine {
    Server(Server),
    Client(ClientId),
}

/// The condition of a machine or a link from some moment on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The machine runs, after a start or a pause.
    Up(Machine),
    /// The machine is off, or its process has ended.
    Down(Machine),
    /// The machine is paused.
    Paused(Machine),
    /// No message gets from the first machine to the second.
    Cut(Machine, Machine),
    /// Messages get from the first machine to the second again.
    Mended(Machine, Machine),
}

/// A change of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    pub at: Time,
    pub now: Condition,
}

impl Condition {
    /// Returns the two ends of the affected link, and true if the link is broken now. For the
    /// condition of a machine, both ends are that machine.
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
