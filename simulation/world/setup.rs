//! Configures a server for the main cluster, a twin cluster or a restored cluster.

use ringfence_server::config::Settings;

use super::addresses::{address, member};

/// Ports that no client or member knows. A server that listens on them is unreachable.
const UNKNOWN_CLIENT_PORT: u16 = 7701;
const UNKNOWN_PEER_PORT: u16 = 7711;
/// The name of a cluster that was restored from a backup.
pub(super) const RESTORED: &str = "restored";

/// The configuration with which a server starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setup {
    /// The server belongs to the world's cluster.
    #[default]
    Member,
    /// The server runs on a disk that was replaced. The members reach it, but clients don't. It
    /// ends when it learns of the replacement, and repairs itself only as a [`Setup::Member`].
    FormerDisk,
    /// The server has a member's configuration, but its disk isn't part of the cluster's history.
    Stranger,
    /// The server is the only founder of a second cluster with the same name. No member or client
    /// can reach it.
    HiddenTwin,
    /// The server runs a second cluster with the same name, at the peer address that the first
    /// cluster's members know.
    Twin {
        /// True if the first cluster's clients reach the server too.
        serves_clients: bool,
    },
    /// The server belongs to a cluster of another name, which was restored from a backup.
    Restored {
        /// True if the server has `join`, and false if it lists the world's first servers.
        joins: bool,
    },
}

impl Setup {
    /// Takes settings meant for a member of the world's cluster, and adjusts them for this setup.
    pub(super) fn adjust(self, settings: &mut Settings) {
        let id = settings.node.id;
        if matches!(self, Self::Member | Self::Stranger) {
            return;
        }
        settings.join = matches!(self, Self::FormerDisk | Self::Restored { joins: true });
        if !matches!(self, Self::Restored { .. }) {
            settings.members = vec![member(id)];
        }
        settings.node.self_repair &= self != Self::FormerDisk;
        settings.zookeeper.listen = None;
        settings.redis.listen = None;
        if matches!(self, Self::FormerDisk | Self::HiddenTwin | Self::Twin { serves_clients: false }) {
            settings.client_listen = address(id, UNKNOWN_CLIENT_PORT);
        }
        if self == Self::HiddenTwin {
            settings.node.peer_listen = address(id, UNKNOWN_PEER_PORT);
        }
    }
}
