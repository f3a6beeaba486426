//! How fresh a read must be.

use ringfence_proto::v1;

use super::ids::Revision;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Freshness {
    /// Sees every write that was acknowledged before the read was sent. Costs a round among the
    /// members.
    #[default]
    Linearizable,
    /// What the member that is asked has applied, which may be old, but at least this revision (0:
    /// whatever it has). Costs one local look-up.
    Stale {
        /// The member waits until it has applied this.
        min_revision: Revision,
    },
}

impl Freshness {
    /// As requests have it: the consistency, and the least revision.
    pub(crate) fn consistency(self) -> (i32, Revision) {
        match self {
            Freshness::Linearizable => (v1::Consistency::Linearizable.into(), 0),
            Freshness::Stale { min_revision } => (v1::Consistency::Stale.into(), min_revision),
        }
    }
}
