//! The servers' readiness and alarms.

use super::{Server, Time};

/// A server's condition from a moment on. A server that is down or paused isn't ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The time at which this condition was first observed.
    pub at: Time,
    pub server: Server,
    /// The server reports that it is ready. The member of a second cluster never counts as ready.
    pub is_ready: bool,
    /// The server's alarms, each as the name of its kind and its message.
    pub alarms: Vec<(&'static str, String)>,
    /// Set if the server belongs to a second cluster, and yet follows a leader of the first. Holds
    /// that leader.
    pub follows_foreign: Option<Server>,
}
