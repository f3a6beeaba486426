//! Configures a server for the main cluster, a twin cluster or a restored cluster.

use ringfence_server::config::Settings;

use super::addresses::{address, member};

/// No client or member connects to these ports.
const UNKNOWN_CLIENT_PORT: u16 = 7701;
const UNKNOWN_PEER_PORT: u16 = 7711;
/// The name of a cluster that was restored from a backup.
pub(super) const RESTORED: &str = "restored";

/// The configuration with which a server starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setup {
    /// It belongs to the world's cluster.
    #[default]
    Member,
    /// It is the only founder of an unreachable cluster of the same name.
    HiddenTwin,
    /// The same, but the first cluster's members reach it.
    Twin {
        /// The first cluster's clients reach it too.
        serves_clients: bool,
    },
    /// It belongs to a cluster of another name, which was restored from a backup.
    Restored {
        /// It joins that cluster, and isn't its first member.
        joins: bool,
    },
}

impl Setup {
    /// Changes the settings of a member of the world's cluster to this configuration.
    pub(super) fn adjust(self, settings: &mut Settings) {
        let id = settings.node.id;
        if self == Self::Member {
            return;
        }
        settings.join = self == Self::Restored { joins: true };
        settings.members = vec![member(id)];
        settings.zookeeper.listen = None;
        settings.redis.listen = None;
        if matches!(self, Self::HiddenTwin | Self::Twin { serves_clients: false }) {
            settings.client_listen = address(id, UNKNOWN_CLIENT_PORT);
        }
        if self == Self::HiddenTwin {
            settings.node.peer_listen = address(id, UNKNOWN_PEER_PORT);
        }
    }
}
