//! The servers' readiness and alarms, and faults that the guarantees don't cover.

use super::{Server, Time};

/// A server's condition from a moment on. A server that is down or paused isn't ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The time of its first observation.
    pub at: Time,
    pub server: Server,
    /// The server reports that it is ready. The member of a second cluster never counts as ready.
    pub is_ready: bool,
    /// Its alarms: the name of each kind, and the message.
    pub alarms: Vec<(&'static str, String)>,
    /// It belongs to a second cluster, and yet follows this leader of the first.
    pub follows_foreign: Option<Server>,
}
