//! The state, which combines all parts of this crate, and its two entry points.
//!
//! Invariants beyond those of its parts:
//!
//! - The clock and the level never go back.
//! - Every live key that is a claim is in its name's queue under its token, and the reverse.
//! - Every key that is bound to a session is among that session's keys, and the reverse.

use crate::access::Rules;
use crate::command::Entry;
use crate::ends::Ends;
use crate::keyspace::Keyspace;
use crate::outcome::Outcome;
use crate::queues::Queues;
use crate::refusal::Refusal;
use crate::sessions::Sessions;
use crate::step::Step;
use crate::tree::records::Records;

/// The replicated state. Cloning is cheap: the maps share structure.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The state's clock in milliseconds. Only the entries' timestamps advance it.
    pub(crate) clock_ms: u64,
    /// The last number given to a sequential put, under any prefix. It must never go back, even
    /// when all keys of a prefix are gone, so per-prefix counters could never be freed.
    pub(crate) sequential: u64,
    /// Running hash over everything applied.
    pub(crate) hash: u64,
    /// See [`crate::levels`].
    pub(crate) level: u32,
    /// Distinguishes this cluster from others of the same name; 0 until its leader has drawn an id.
    pub(crate) instance: u64,
    pub(crate) keyspace: Keyspace,
    pub(crate) sessions: Sessions,
    pub(crate) queues: Queues,
    pub(crate) rules: Rules,
    pub(crate) ends: Ends,
    pub(crate) nodes: Records,
}

impl State {
    /// Applies one entry: advances the clock, expires sessions and keys, then runs the requests in
    /// order. The outcome and the new state depend only on the old state and the entry.
    pub fn apply(&mut self, entry: &Entry) -> Outcome {
        let mut step = Step::new(self, entry.wall_ms);
        step.advance(entry.clock_ms);
        step.expire();
        for request in &entry.requests {
            step.request(request);
        }
        step.finish()
    }

    /// The cluster's instance id; 0 until its leader has drawn one.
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
