//! What this member's node does for the service.

use std::time::Duration;

use async_trait::async_trait;
use ringfence_core::{Entry, Refusal, Reply, Request};
use ringfence_proto::{peer::Report, v1};

use crate::{
    Admin, AdminDone, AdminError, ForwardError, Leadership, Member, NodeStatus, ProposeError, Proposed, ReadIndexError,
};

/// A log that a majority agrees on.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Puts an entry into the log and waits until it is applied here. Only on the leader. Dropping
    /// the future doesn't take the entry back.
    ///
    /// # Errors
    /// See [`ProposeError`], which says whether the entry may be applied all the same.
    async fn propose(&self, entry: Entry) -> Result<Proposed, ProposeError>;

    /// An index such that a read after it is applied sees everything acknowledged before this call.
    /// Only on the leader; a quorum is asked. Cancel safe.
    ///
    /// # Errors
    /// See [`ReadIndexError`].
    async fn read_index(&self) -> Result<u64, ReadIndexError>;

    /// Has another member propose these requests, in these traces; see
    /// [`crate::Forwards::propose`].
    ///
    /// # Errors
    /// See [`ForwardError`], which says whether they may be done all the same.
    async fn forward_propose(
        &self,
        to: u64,
        requests: Vec<Request>,
        traces: Vec<String>,
        deadline: Duration,
    ) -> Result<Vec<Result<Reply, Refusal>>, ForwardError>;

    /// Asks another member for a read index; see [`crate::Forwards::read_index`]. Cancel safe.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn forward_read_index(&self, to: u64, deadline: Duration) -> Result<u64, ForwardError>;

    /// The leader, as far as this member knows now. It doesn't itself if its disk is full or
    /// stalls, or no majority answers it.
    fn leadership(&self) -> Leadership;

    /// Waits until that differs from what was seen; for ever, if this member stops. Cancel safe.
    async fn leadership_changed(&self, seen: &Leadership) -> Leadership;

    /// This member doesn't take part: the cluster isn't founded, or the member lost its disk.
    fn is_apart(&self) -> bool {
        false
    }

    /// Waits until this member takes part, if that may come in a moment. Cancel safe.
    ///
    /// # Errors
    /// What the member waits for, in a sentence.
    async fn takes_part(&self) -> Result<(), String> {
        Ok(())
    }

    /// This member's state differs from the leader's, so it gets no read index.
    fn differs(&self) -> bool {
        false
    }

    /// Waits until this member can't learn what is committed. Cancel safe.
    async fn held_up(&self) {
        std::future::pending().await
    }
}

/// The cluster's members, as this one knows them.
#[async_trait]
pub trait Membership: Consensus {
    /// Figures about this member's part.
    fn status(&self) -> NodeStatus;

    /// The members, voters and learners.
    fn members(&self) -> Vec<Member>;

    /// The members that this one's settings list. With an empty disk it knows no others.
    fn founders(&self) -> Vec<Member>;

    /// The newest [feature level](ringfence_core::levels) that this member understands.
    fn level(&self) -> u32;

    /// Changes the members, or who leads. Only on the leader.
    ///
    /// # Errors
    /// See [`AdminError`], which says whether it may be done all the same.
    async fn admin(&self, admin: Admin) -> Result<AdminDone, AdminError>;

    /// Has another member do [`Membership::admin`].
    ///
    /// # Errors
    /// See [`AdminError`].
    async fn forward_admin(&self, to: u64, admin: Admin, deadline: Duration) -> Result<AdminDone, AdminError>;

    /// Asks another member for its account of itself; see [`crate::Forwards::status`]. Cancel safe.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn forward_status(&self, to: u64, deadline: Duration) -> Result<v1::MemberStatus, ForwardError>;

    /// Exchanges reports with another member; see [`crate::Forwards::exchange`]. Cancel safe.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn exchange(&self, to: u64, report: Report, deadline: Duration) -> Result<Report, ForwardError>;

    /// The other member that was last heard as leader, and the time since.
    fn leader_heard(&self) -> Option<(u64, Duration)>;
}
