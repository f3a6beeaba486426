//! The size of a workload: its number of keys, value size and number of clients.

use ringfence_bench::workload;

/// The sizes of a workload.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub keys: u64,
    pub value: Vec<u8>,
    pub clients: usize,
    /// The number of clients that write the watched keys.
    pub writers: usize,
    /// Don't delete the written keys at the end.
    pub keep: bool,
}

impl Load {
    /// Returns the key with this number, modulo the number of keys.
    pub fn key(&self, number: u64) -> String {
        workload::key(workload::PREFIX, number, self.keys)
    }
}
