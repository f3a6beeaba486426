//! The state, which combines all parts of this crate. `apply.rs` changes it, and queries read it.
//!
//! Invariants beyond those of its parts:
//!
//! - The clock and the level never go back.
//! - Every live key that is a claim is in its name's queue under its token, and the reverse.
//! - Every key that is bound to a session is among that session's keys, and the reverse.

use crate::access::Rules;
use crate::ends::Ends;
use crate::keyspace::Keyspace;
use crate::queues::Queues;
use crate::refusal::Refusal;
use crate::sessions::Sessions;
use crate::spill::{SpillBatch, SpillLimits, SpilledBatch};
use crate::tree::records::Records;

/// The replicated state. Cloning is cheap: the maps share structure.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The state's clock in milliseconds. Only the entries' timestamps advance it.
    pub(crate) clock_ms: u64,
    /// The last number given to a sequential put. All prefixes share this counter: a counter must
    /// never go back, even when all keys of its prefix are gone, so counters per prefix could never
    /// be freed.
    pub(crate) sequential: u64,
    /// Running hash over everything applied.
    pub(crate) hash: u64,
    /// See [`crate::levels`].
    pub(crate) level: u32,
    /// Distinguishes this cluster from others of the same name; 0 until its leader has chosen a
    /// random id.
    pub(crate) instance: u64,
    pub(crate) keyspace: Keyspace,
    pub(crate) sessions: Sessions,
    pub(crate) queues: Queues,
    pub(crate) rules: Rules,
    pub(crate) ends: Ends,
    pub(crate) nodes: Records,
}

impl State {
    /// The cluster's instance id; 0 until its leader has chosen one.
    pub fn instance(&self) -> u64 {
        self.instance
    }

    /// The running hash over everything applied. It is equal on all replicas at equal indexes.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Answers a query.
    ///
    /// # Errors
    /// See [`Query`].
    pub fn read<Q: Query>(&self, query: &Q) -> Result<Q::Answer, Refusal> {
        query.answer(self)
    }

    /// Gathers versions to spill, in the order in which they were replaced. `None` if no new
    /// revision is within the limits.
    pub fn replaced(&self, limits: &SpillLimits) -> Option<SpillBatch> {
        self.keyspace.replaced(limits)
    }

    /// Drops up to `versions_max` versions of the batch from memory, and returns whether more
    /// remain. Takes a few microseconds per version.
    pub fn spill(&mut self, batch: &mut SpilledBatch, versions_max: usize) -> bool {
        self.keyspace.spill(batch, versions_max)
    }
}

/// A read-only query of the state.
pub trait Query {
    /// The type of the answer.
    type Answer;
    /// Answers the query. Only [`State::read`] calls this.
    ///
    /// # Errors
    /// A [`Refusal`], for example for a bad range, a compacted or future revision, or an unknown
    /// session.
    fn answer(&self, state: &State) -> Result<Self::Answer, Refusal>;
}
