//! What servers say of their own condition, and faults that the guarantees don't cover.

use super::{Recorder, Server, Time};

/// A server's condition from a moment on. A server that is down or paused isn't ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// When it was first seen.
    pub at: Time,
    /// The server.
    pub server: Server,
    /// It says that it is ready. The member of a second cluster never counts as ready.
    pub is_ready: bool,
    /// Its alarms: the name of each kind, and the message.
    pub alarms: Vec<(&'static str, String)>,
    /// It belongs to a second cluster, and yet follows this leader of the first.
    pub follows_foreign: Option<Server>,
}

impl Recorder {
    /// Records a server's condition now, if it has changed.
    pub fn health(&self, mut health: Health) {
        let now = self.now();
        self.add(|history| {
            let last = history.health.iter().rfind(|last| last.server == health.server);
            health.at = last.map_or(0, |last| last.at);
            if last != Some(&health) {
                history.health.push(Health { at: now, ..health });
            }
        });
    }

    /// Records that a fault has broken the assumptions of the guarantees.
    pub fn break_assumptions(&self) {
        self.add(|history| history.is_beyond_assumptions = true);
    }
}
