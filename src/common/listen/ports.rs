//! The kinds of ports, and how they share the process's open files.

use std::time::Duration;

use crate::limits::{
    CONNECTIONS_MAX, FILES_RESERVED, IDLE_TIMEOUT, MONITORING_CONNECTIONS_MAX, MONITORING_IDLE_TIMEOUT,
    PEER_CONNECTIONS_MAX,
};

/// A port's callers, which decide its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortKind {
    /// Clients of any protocol. A full port closes new connections, because the open ones have
    /// waits, watches and sessions.
    Clients,
    /// The other members. A full port closes its quietest connection, so that a monitor that leaks
    /// connections can't keep a member out.
    Peers,
    /// Health checks and scrapers. A full port closes its quietest connection, so that such a
    /// monitor can't fail another one's checks.
    Monitoring,
}

impl PortKind {
    /// Maximum number of connections, if the process may open this many files. Clients leave a
    /// reserve. The other kinds take at most half of it, and leave the rest to the disk and to the
    /// connections that the process opens itself.
    pub(crate) fn connections_max(self, files: usize) -> usize {
        let for_clients = CONNECTIONS_MAX.min(files.saturating_sub(FILES_RESERVED));
        let eighth = (files - for_clients) / 8;
        match self {
            Self::Clients => for_clients.max(1),
            Self::Peers => (3 * eighth).clamp(2, PEER_CONNECTIONS_MAX),
            Self::Monitoring => eighth.clamp(2, MONITORING_CONNECTIONS_MAX),
        }
    }

    /// How long a connection may carry no bytes. `None` if its protocol decides.
    pub(crate) fn idle_max(self, is_link: bool) -> Option<Duration> {
        match self {
            Self::Clients => None,
            // Followers keep silent links open for the next election.
            Self::Peers => (!is_link).then_some(IDLE_TIMEOUT),
            Self::Monitoring => Some(MONITORING_IDLE_TIMEOUT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ports_together_leave_half_of_the_reserve() {
        for files in [257, 1024, 4096, CONNECTIONS_MAX + FILES_RESERVED, 34_000, 65_536, usize::MAX] {
            let kinds = [PortKind::Clients, PortKind::Peers, PortKind::Monitoring];
            let taken: usize = kinds.iter().map(|kind| kind.connections_max(files)).sum();
            assert!(files - taken >= FILES_RESERVED / 2, "{taken} of {files}");
        }
    }
}
