//! Serves the requests that followers forward to this leader.

use std::sync::Arc;

use ringfence_consensus::{Forwards, ProposeError, ReadIndexError, Ticket};
use ringfence_core::{Refusal, Reply, Request};
use ringfence_proto::{
    peer::{CallerRecords, HoldSearch, LockRecords, Report},
    v1,
};

use crate::{
    cluster::status::AccountSlot,
    observe::timeline::History,
    proposer::{Proposer, WriteError},
    reader::{ReadError, Reader},
};

/// Handles requests from the peer port by passing them to this member's proposer and reader.
pub struct Forwarded {
    pub proposer: Proposer,
    pub reader: Reader,
    /// Provides this member's status when other members ask for it.
    pub account: AccountSlot,
    pub history: Arc<History>,
}

impl Forwarded {
    fn leader(&self) -> Option<u64> {
        self.proposer.consensus().get().and_then(|node| node.leadership().leader)
    }
}

#[ringfence_async_impl::async_impl]
impl Forwards for Forwarded {
    async fn propose(
        &self,
        requests: Vec<Request>,
        traces: Vec<String>,
        ticket: Option<Ticket>,
    ) -> Result<Vec<Result<Reply, Refusal>>, ProposeError> {
        self.proposer.propose_here(requests, &traces, ticket).await.map_err(|error| match error {
            WriteError::NoLeader
            | WriteError::Delayed
            | WriteError::PastDeadline
            | WriteError::Overloaded { .. }
            | WriteError::StateFull { .. } => ProposeError::NotLeader { leader: self.leader() },
            WriteError::Unknown => ProposeError::Unknown,
            WriteError::Stopping => ProposeError::Stopped,
        })
    }

    async fn read_index(&self) -> Result<u64, ReadIndexError> {
        self.reader.index_here().await.map_err(|error| match error {
            ReadError::NoLeader => ReadIndexError::NotLeader { leader: self.leader() },
            ReadError::Behind { .. } | ReadError::Overloaded { .. } => ReadIndexError::NoQuorum,
            ReadError::Stopping => ReadIndexError::Stopped,
        })
    }

    async fn status(&self) -> v1::MemberStatus {
        self.account.status()
    }

    fn exchange(&self, from: u64, report: Report) -> Report {
        self.history.exchange(from, &report)
    }

    async fn find_holds(&self, search: HoldSearch) -> LockRecords {
        let history = self.history.clone();
        ringfence_replica::blocking(move || history.find(&search)).await.unwrap_or_default()
    }

    async fn list_callers(&self, order: v1::CallerOrder) -> CallerRecords {
        let replica = &self.proposer.inner.replica;
        let records = self.history.callers.clone().records(replica.clone(), order).await;
        CallerRecords { old_passwords: Some(self.history.old_password_uses(replica)), ..records }
    }

    fn handover_began(&self, term: u64) {
        self.history.handover_began(term);
    }
}
