//! For each recent log index, keeps the state of the first replica that reached the index. The
//! other replicas are compared with that state.

use std::{
    collections::{BTreeMap, HashMap},
    mem::{Discriminant, discriminant},
    sync::Arc,
};

use ringfence_core::{
    Outcome, Refusal, Reply, State,
    query::{Memory, Stats, StatsAnswer},
};

/// Number of entries for which the first replica's state is kept. A replica that is further behind
/// gets a snapshot, or is compared by hashes alone.
const STATES_MAX: usize = 1000;
/// Maximum number of differences to record. Once two states differ, all later ones do too.
const DIFFERENCES_MAX: u32 = 3;
const RARE_MAX: u32 = 6;

/// All that one server has replicated at one index.
pub(super) struct Replicated {
    pub(super) server: u64,
    pub(super) state: State,
    /// The voters, the learners and their addresses.
    pub(super) members: Arc<str>,
    /// The entry's replies and events; `None` after a snapshot.
    pub(super) outcome: Option<Outcome>,
}

/// Keeping many states is cheap, since they share most of their memory.
#[derive(Default)]
pub(super) struct FirstStates {
    by_index: BTreeMap<u64, Arc<Replicated>>,
    /// How often each kind of reply or refusal has occurred.
    replies: HashMap<Result<Discriminant<Reply>, Discriminant<Refusal>>, u32>,
    pub(super) differences: u32,
}

impl FirstStates {
    /// The memory that the newest state takes.
    pub(super) fn newest_bytes(&self) -> u64 {
        let memory = self.by_index.values().next_back().and_then(|first| first.state.read(&Memory).ok());
        memory.unwrap_or_default().total()
    }

    pub(super) fn newest_stats(&self) -> StatsAnswer {
        self.by_index.values().next_back().and_then(|first| first.state.read(&Stats).ok()).unwrap_or_default()
    }

    /// Counts an entry's replies. Returns true if one is of a kind that is still rare in this
    /// world.
    pub(super) fn has_rare_reply(&mut self, outcome: &Outcome) -> bool {
        let mut is_rare = false;
        for reply in &outcome.replies {
            let times = self.replies.entry(reply.as_ref().map(discriminant).map_err(discriminant)).or_default();
            *times += 1;
            is_rare |= *times <= RARE_MAX;
        }
        is_rare
    }

    /// Returns what the first server had at this index. Returns `None` if `own` is the first, or if
    /// enough differences are recorded already, since later differences follow from the first few.
    pub(super) fn first(&mut self, index: u64, own: &Arc<Replicated>) -> Option<Arc<Replicated>> {
        if self.differences >= DIFFERENCES_MAX {
            return None;
        }
        if let Some(first) = self.by_index.get(&index) {
            return Some(first.clone());
        }
        self.by_index.insert(index, own.clone());
        if self.by_index.len() > STATES_MAX {
            self.by_index.pop_first();
        }
        None
    }
}
