//! The keys and names that a benchmark uses.

use ringfence_bench::workload;

/// The settings that all clients of a run share.
#[derive(Clone)]
pub struct Dataset {
    pub prefix: String,
    pub keys: u64,
    pub value: Vec<u8>,
    pub clients: u64,
}

impl Dataset {
    /// Returns the key with this number.
    pub fn key(&self, number: u64) -> String {
        workload::key(&self.prefix, number, self.keys)
    }

    /// Returns a lock's name. Each workload uses a different name, because a lock has only one
    /// mode.
    pub fn name(&self, what: &str) -> String {
        format!("{}{what}", self.prefix)
    }
}
