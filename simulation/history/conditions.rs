//! Records whether machines are up and links work. Reports show these conditions. The only checkers
//! that read them are those with time bounds, because all other guarantees must hold regardless of
//! such faults.

use super::{ClientId, Server, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Machine {
    Server(Server),
    Client(ClientId),
}

/// The condition that a machine or a link has entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The machine is running: it has started, or has resumed after a pause.
    Up(Machine),
    /// The machine is off, or its process has ended.
    Down(Machine),
    Paused(Machine),
    /// Messages from the first machine don't reach the second machine.
    Cut(Machine, Machine),
    /// Messages from the first machine reach the second machine again.
    Mended(Machine, Machine),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    pub at: Time,
    pub now: Condition,
}

impl Condition {
    /// Returns the machines at the two ends of the affected link, and whether that link is now
    /// broken. If the condition concerns a single machine, that machine is returned as both ends.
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
