//! The state, which combines all parts of this crate. `apply.rs` changes the state, and queries
//! read it.
//!
//! Each part has its own invariants. These invariants apply to the state as a whole:
//!
//! - The clock and the level never decrease.
//! - The claims in the queues are exactly the live keys that are flagged as claims. Each claim is
//!   in the queue for its name, under its token.
//! - A session's key list holds exactly the keys that are bound to that session.

use crate::access::Rules;
use crate::claims::queues::Queues;
use crate::keyspace::Keyspace;
use crate::keyspace::spill::{SpillBatch, SpillLimits, SpilledBatch};
use crate::refusal::Refusal;
use crate::sessions::Sessions;
use crate::sessions::ends::Ends;
use crate::sessions::holders::Holders;
use crate::sessions::single_writes::SingleWrites;
use crate::tree::records::Records;

/// The replicated state. Cloning is cheap: the maps share structure.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The state's clock in milliseconds. Only the entries' timestamps advance it.
    pub(crate) clock_ms: u64,
    /// The last counter value that a sequential put used. All prefixes share this one counter. A
    /// counter per prefix could never be freed, because it must not restart even after all keys
    /// with that prefix are deleted.
    pub(crate) sequential: u64,
    /// Running hash over everything applied.
    pub(crate) hash: u64,
    /// See [`crate::levels`].
    pub(crate) level: u32,
    /// A random id that distinguishes this cluster from other clusters with the same name; 0 until
    /// the leader has chosen the id.
    pub(crate) instance: u64,
    pub(crate) keyspace: Keyspace,
    pub(crate) sessions: Sessions,
    pub(crate) single_writes: SingleWrites,
    pub(crate) holders: Holders,
    pub(crate) queues: Queues,
    pub(crate) rules: Rules,
    pub(crate) ends: Ends,
    pub(crate) nodes: Records,
}

impl State {
    /// The cluster's instance id; 0 until the leader has chosen the id.
    pub fn instance(&self) -> u64 {
        self.instance
    }

    /// The running hash over everything applied. Replicas that have applied the log up to the same
    /// index have the same hash.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Names a part in which two replicas differ, including indexes that no snapshot has. Of the
    /// keys, it compares only the revisions, because each member spills history at its own pace.
    #[cfg(madsim)]
    pub fn differing_part(&self, other: &Self) -> Option<&'static str> {
        let Self {
            clock_ms,
            sequential,
            hash,
            level,
            instance,
            keyspace,
            sessions,
            single_writes,
            holders,
            queues,
            rules,
            ends,
            nodes,
        } = self;
        let parts = [
            ("clocks", *clock_ms == other.clock_ms),
            ("sequential numbers", *sequential == other.sequential),
            ("feature levels", *level == other.level),
            ("instance ids", *instance == other.instance),
            ("revisions", keyspace.revision == other.keyspace.revision),
            ("compacted revisions", keyspace.compacted == other.keyspace.compacted),
            ("sessions", *sessions == other.sessions),
            ("writes without a session", *single_writes == other.single_writes),
            ("records of holders", *holders == other.holders),
            ("queues", *queues == other.queues),
            ("access rules", *rules == other.rules),
            ("expiry times", *ends == other.ends),
            ("nodes", *nodes == other.nodes),
            ("hashes", *hash == other.hash),
        ];
        parts.into_iter().find(|(_, is_equal)| !is_equal).map(|(part, _)| part)
    }

    /// Answers a query.
    ///
    /// # Errors
    /// See [`Query`].
    pub fn read<Q: Query>(&self, query: &Q) -> Result<Q::Answer, Refusal> {
        query.answer(self)
    }

    /// Gathers versions to spill, in the order in which they were replaced. Returns `None` if all
    /// revisions within `limits` have already been handled.
    pub fn replaced(&self, limits: &SpillLimits) -> Option<SpillBatch> {
        self.keyspace.replaced(limits)
    }

    /// Drops up to `versions_max` of the batch's versions from memory, and returns whether the
    /// batch has more versions to drop. Takes a few microseconds per version.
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
