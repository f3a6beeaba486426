//! The requests that a member serves for other members, besides raft's own messages.

use ringfence_core::{Refusal, Reply, Request};
use ringfence_proto::{
    peer::{CallerRecords, HoldSearch, LockRecords, Report},
    v1,
};

use crate::{ProposeError, ReadIndexError, Ticket};

/// Handles the writes and reads that followers forward to the leader, and other members' status
/// requests.
#[async_trait::async_trait]
pub trait Forwards: Send + Sync + 'static {
    /// Proposes forwarded requests, and returns one reply for each, in order. `traces` holds the
    /// waiting callers' `traceparent` headers. With a `ticket`, the follower asks for a
    /// [`crate::Placement`].
    ///
    /// # Errors
    /// As for [`crate::Consensus::propose`].
    async fn propose(
        &self,
        requests: Vec<Request>,
        traces: Vec<String>,
        ticket: Option<Ticket>,
    ) -> Result<Vec<Result<Reply, Refusal>>, ProposeError>;

    /// Returns a read index that a quorum has confirmed.
    ///
    /// # Errors
    /// The same as for [`crate::Consensus::read_index`].
    async fn read_index(&self) -> Result<u64, ReadIndexError>;

    /// Returns this member's status, as the public API's message. `Cluster.Status` passes that
    /// message on unchanged, so that no field is lost to a conversion when members run different
    /// versions.
    async fn status(&self) -> v1::MemberStatus;

    /// Receives another member's statistics for the operators' page, and returns this member's own
    /// statistics.
    fn exchange(&self, _from: u64, _report: Report) -> Report {
        Report::default()
    }

    /// Searches this member's lock history.
    async fn find_holds(&self, _search: HoldSearch) -> LockRecords {
        LockRecords::default()
    }

    /// Lists this member's busiest callers.
    async fn list_callers(&self, _order: v1::CallerOrder) -> CallerRecords {
        CallerRecords::default()
    }

    /// Notifies the service that the leader of `term` has begun to transfer its leadership.
    fn handover_began(&self, _term: u64) {}
}
