//! The calls and watches of users with logins, while other users and roles change.

use super::ids::{Server, Time};

/// One call, or the whole life of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visit {
    pub what: &'static str,
    pub server: Server,
    pub began: Time,
    pub ended: Time,
    /// The caller's login was valid at the start, and no change takes a right from it.
    pub keeps_rights: bool,
    pub fate: Fate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    Served,
    /// An outage or a compaction ended it.
    Interrupted,
    /// The server named the caller's login or rights, or a change of the rules.
    Refused(String),
    /// The server reported this refusal as an outage, so a client would try again for ever.
    Disguised(String),
    /// The watch stayed open, but never delivered this revision, which its server had applied.
    Silent(u64),
}
