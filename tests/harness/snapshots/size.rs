//! The size of a run.

/// The number of clients that write during the measurement, each on its own connection.
pub const CLIENTS: usize = 16;
/// Bytes of a value.
pub const VALUE_BYTES: usize = 256;

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of keys, with [`VALUE_BYTES`] each.
    pub keys: usize,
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
        Self { keys: 1_000_000, rate: 500, snapshot_bytes: 6 << 20, times: 10 }
    }

    /// A quick trial. Each member writes a snapshot about every six seconds.
    #[must_use]
    pub fn small() -> Self {
        Self { keys: 20_000, rate: 500, snapshot_bytes: 1 << 20, times: 3 }
    }
}
