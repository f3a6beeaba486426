//! What a member does for other members, beyond the log.

use ringfence_core::{Refusal, Reply, Request};
use ringfence_proto::{peer::Report, v1};

use crate::{ProposeError, ReadIndexError};

/// Writes and reads that another member forwards here because this one leads, and what members tell
/// each other of themselves.
#[async_trait::async_trait]
pub trait Forwards: Send + Sync + 'static {
    /// Proposes these requests as this node's own. One reply for each, in order. `traces` are those
    /// of whoever waits, as `traceparent` headers have them.
    ///
    /// # Errors
    /// As [`crate::Consensus::propose`].
    async fn propose(
        &self,
        requests: Vec<Request>,
        traces: Vec<String>,
    ) -> Result<Vec<Result<Reply, Refusal>>, ProposeError>;

    /// A quorum-confirmed read index.
    ///
    /// # Errors
    /// As [`crate::Consensus::read_index`].
    async fn read_index(&self) -> Result<u64, ReadIndexError>;

    /// This member's account of itself. The message is the record that members exchange, so that
    /// nothing is lost between versions; `Cluster.Status` shows it as it is.
    async fn status(&self) -> v1::MemberStatus;

    /// Takes another member's figures for the operators' page, and returns this member's.
    fn exchange(&self, _from: u64, _report: Report) -> Report {
        Report::default()
    }

    /// Notes that the leader of `term` has begun to hand over.
    fn handover_began(&self, _term: u64) {}
}
