//! The servers' readiness and alarms.

use super::{Server, Time};

/// A server's readiness and alarms, valid from the time `at` until the next record. A server that
/// is down or paused isn't ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The time at which this condition was first observed.
    pub at: Time,
    pub server: Server,
    /// The server reports that it is ready. A member of a second cluster never counts as ready.
    pub is_ready: bool,
    /// The server's alarms, each as the name of its kind and its message.
    pub alarms: Vec<(&'static str, String)>,
    /// The leader that this server follows, if the server belongs to a second cluster but the
    /// leader belongs to the first.
    pub follows_foreign: Option<Server>,
}
