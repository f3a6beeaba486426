//! How fresh a read must be.

use ringfence_proto::v1;

use super::ids::Revision;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Freshness {
    /// Sees every write that was acknowledged before the read was sent. Costs a round trip to a
    /// quorum.
    #[default]
    Linearizable,
    /// Reads the member's locally applied state, which may be out of date, but has reached at least
    /// `min_revision` (0 means no minimum). Costs one local lookup.
    Stale {
        /// The member waits until it has applied this revision.
        min_revision: Revision,
    },
}

impl Freshness {
    /// Returns the wire fields: the consistency and the minimum revision.
    pub(crate) fn consistency(self) -> (i32, Revision) {
        match self {
            Freshness::Linearizable => (v1::Consistency::Linearizable.into(), 0),
            Freshness::Stale { min_revision } => (v1::Consistency::Stale.into(), min_revision),
        }
    }
}
