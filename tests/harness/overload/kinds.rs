//! The kinds of load, and their sizes.

use std::time::Duration;

/// A kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Idle connections.
    IdleConnections,
    /// Watches whose clients never read.
    SilentWatchers,
    /// More concurrent writes than the server's queue holds.
    Flood,
    /// Reads of all keys, in a loop.
    RangeLoop,
    /// Many sessions, each with one key, that all expire at the same moment.
    ExpiryStorm,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 5] =
        [Self::IdleConnections, Self::SilentWatchers, Self::Flood, Self::RangeLoop, Self::ExpiryStorm];

    /// The load's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::IdleConnections => "idle-connections",
            Self::SilentWatchers => "silent-watchers",
            Self::Flood => "flood",
            Self::RangeLoop => "range-loop",
            Self::ExpiryStorm => "expiry-storm",
        }
    }
}

/// The size of a load.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of connections, watchers, concurrent writes, keys or sessions.
    pub count: usize,
    /// How long the load lasts after its setup. An expiry storm lasts until all sessions have
    /// expired.
    pub lasts: Duration,
    /// The TTL of the sessions that expire.
    pub ttl: Duration,
}

impl Size {
    /// The full size, which a cluster must withstand.
    #[must_use]
    pub fn whole(kind: Kind) -> Self {
        let count = match kind {
            Kind::IdleConnections => 10_000,
            Kind::SilentWatchers => 2_000,
            Kind::Flood => 20_000,
            Kind::RangeLoop | Kind::ExpiryStorm => 100_000,
        };
        Self { count, lasts: Duration::from_secs(20), ttl: Duration::from_secs(90) }
    }

    /// A size that is small enough for a test that runs in parallel with other tests.
    #[must_use]
    pub fn small(kind: Kind) -> Self {
        let count = match kind {
            Kind::IdleConnections | Kind::ExpiryStorm => 500,
            Kind::SilentWatchers => 50,
            Kind::Flood => 2_000,
            Kind::RangeLoop => 3_000,
        };
        Self { count, lasts: Duration::from_secs(3), ttl: Duration::from_secs(5) }
    }
}
