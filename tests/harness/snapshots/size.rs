//! The size of a run.

/// The number of clients that write during the measurement, each on its own connection.
pub const CLIENTS: usize = 16;

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of keys.
    pub keys: usize,
    /// The size of each value.
    pub value_bytes: usize,
    /// The total write rate of all clients, per second.
    pub rate: u32,
    /// A snapshot is due after this many bytes of log.
    pub snapshot_bytes: u32,
    /// The number of periods with a snapshot to measure. Overlapping snapshots form one period.
    pub times: usize,
}

impl Size {
    /// The full size. Each member writes a snapshot about every half minute.
    #[must_use]
    pub fn whole() -> Self {
        Self { keys: 1_000_000, value_bytes: 256, rate: 500, snapshot_bytes: 6 << 20, times: 10 }
    }

    /// A quick trial. Each member writes a snapshot about every 30 seconds.
    #[must_use]
    pub fn small() -> Self {
        // Unoptimised servers on a busy machine must keep up, and leave gaps between snapshots.
        Self { keys: 20_000, value_bytes: 256, rate: 100, snapshot_bytes: 1 << 20, times: 3 }
    }

    /// Few keys and much log. Each member purges the default 64 MiB about every 16 seconds.
    #[must_use]
    pub fn purges() -> Self {
        Self { keys: 1000, value_bytes: 4096, rate: 1000, snapshot_bytes: 64 << 20, times: 60 }
    }
}
