//! For each recent log index, keeps the state of the first replica that reached the index. The
//! other replicas are compared with that state.

use std::collections::BTreeMap;

use ringfence_core::{State, query::Memory};

/// Number of entries for which the first replica's state is kept. A replica that is further behind
/// gets a snapshot, or is compared by hashes alone.
const STATES_MAX: usize = 1000;
/// Maximum number of differences to record. Once two states differ, all later ones do too.
const DIFFERENCES_MAX: u32 = 3;

/// For each recent index, the first server that reached the index, and that server's state. Keeping
/// many states is cheap, since they share most of their memory.
#[derive(Default)]
pub(super) struct FirstStates {
    by_index: BTreeMap<u64, (u64, State)>,
    pub(super) differences: u32,
}

impl FirstStates {
    /// The memory that the newest state takes.
    pub(super) fn newest_bytes(&self) -> u64 {
        let memory = self.by_index.values().next_back().and_then(|(_, state)| state.read(&Memory).ok());
        memory.unwrap_or_default().total()
    }

    /// Returns the server that first reached this entry, and its state at that point. Returns
    /// `None` if this server is the first, or if enough differences are recorded already, since
    /// later differences follow from the first few.
    pub(super) fn first(&mut self, index: u64, server: u64, state: &State) -> Option<(u64, State)> {
        if self.differences >= DIFFERENCES_MAX {
            return None;
        }
        if let Some(first) = self.by_index.get(&index) {
            return Some(first.clone());
        }
        self.by_index.insert(index, (server, state.clone()));
        if self.by_index.len() > STATES_MAX {
            self.by_index.pop_first();
        }
        None
    }
}
