//! The cluster's members: their statuses, and membership changes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join_all},
    stream::FuturesOrdered,
};
use ringfence_consensus::{Admin, AdminDone, AdminError, ForwardError, Leadership, Member, Membership};
use ringfence_proto::{
    peer::{CallerRecords, HoldSearch, LockRecords},
    v1,
};
use tokio::time::{Instant, timeout};

use super::{
    readiness::NotReady,
    status::{Account, id_of, member},
};
use crate::{
    calls::service::{Freshness, Service},
    errors::ServiceError,
    limits::{ADMIN_TIMEOUT, STATUS_TIMEOUT},
    proposer::Patience,
};

/// How long to keep retrying a membership change. Only attempts that certainly had no effect are
/// retried. An election takes a second or two, and a new leader accepts no change until its first
/// entry is committed.
const ADMIN_PATIENCE: Duration = Duration::from_secs(3);

/// The pause between two attempts, unless the leader changes sooner.
const ADMIN_PAUSE: Duration = Duration::from_millis(50);

/// How long a search waits for a member that hasn't answered lately, so that the page stays quick.
const SILENT_PATIENCE: Duration = Duration::from_millis(200);

/// Proof that a caller may administer the cluster. [`Members::right`] returns it.
pub struct AdminRight(Service);

/// This member's view of the cluster's members. Clones share their state.
#[derive(Clone)]
pub struct Members {
    node: Arc<dyn Membership>,
    account: Account,
}

impl Members {
    pub fn new(account: Account) -> Self {
        Self { node: account.node.clone(), account }
    }

    pub fn cluster_name(&self) -> &str {
        &self.account.cluster_name
    }

    /// The cluster's members, as far as this member knows.
    pub fn all(&self) -> Vec<Member> {
        self.node.members()
    }

    /// The leader, as far as this member knows.
    pub fn leadership(&self) -> Leadership {
        self.node.leadership()
    }

    /// Waits until the leadership differs from `seen`. Cancel safe.
    pub async fn leadership_changed(&self, seen: &Leadership) -> Leadership {
        self.node.leadership_changed(seen).await
    }

    /// Whether this member has no leader, and an election won't soon give it one. If so, a protocol
    /// should refuse those clients that would rather try another member than wait.
    pub fn is_leaderless(&self) -> bool {
        let seen = self.node.leadership();
        if seen.leader.is_some() {
            return false;
        }
        let status = self.node.status();
        seen.cut_off || status.disk_full || status.disk_stalled || !self.account.readiness.is_caught_up()
    }

    /// Whether this member has been [leaderless](Self::is_leaderless) beyond this patience, or ever
    /// since its start.
    pub fn is_leaderless_beyond(&self, patience: Patience) -> bool {
        self.is_leaderless() && (patience.left(self.node.outage()).is_none() || !self.account.readiness.is_caught_up())
    }

    /// Checks that this member is [ready](crate::cluster::readiness).
    pub fn check_ready(&self) -> Result<(), NotReady> {
        self.account.readiness.check()
    }

    pub fn own_status(&self) -> v1::MemberStatus {
        self.account.status()
    }

    /// Returns the other members' statuses, sorted by id. For a member that doesn't answer, the
    /// status holds the error.
    pub fn other_statuses(&self) -> BoxFuture<'_, Vec<v1::MemberStatus>> {
        self.ask_others(self.node.members())
    }

    /// Returns the members' statuses from the table of peers, without asking. Leaves out a member
    /// that is being asked for the first time.
    pub fn recent_statuses(&self) -> Vec<v1::MemberStatus> {
        let mut peers = self.node.peers();
        let recent = |other: Member| peers.remove(&other.id).map(|answer| status_of(other, answer));
        self.node.members().into_iter().filter_map(recent).chain([self.own_status()]).collect()
    }

    /// Says, by node id, when each member that answers last checked its files.
    pub fn file_checks(&self) -> BTreeMap<u64, v1::FileChecks> {
        self.node.file_checks()
    }

    /// Returns the `leader_priority` of each member that answers, by node id.
    pub fn leader_priorities(&self) -> BTreeMap<u64, u32> {
        self.node.leader_priorities()
    }

    /// Returns all members' statuses, sorted by id. A member with an empty disk has no list of
    /// members, so it asks the founding members in its settings instead.
    pub async fn statuses(&self) -> Vec<v1::MemberStatus> {
        // Take this member's first, or it would seem ahead by the wait for a silent member.
        let (own, members) = (self.own_status(), self.node.members());
        let mut statuses = self.ask_others(if members.is_empty() { self.node.founders() } else { members }).await;
        statuses.push(own);
        statuses.sort_by_key(id_of);
        statuses
    }

    fn ask_others(&self, members: Vec<Member>) -> BoxFuture<'_, Vec<v1::MemberStatus>> {
        let own = self.node.status().id;
        let others = members.into_iter().filter(move |member| member.id != own);
        let ask = move |other: Member| async move {
            let answer = self.node.forward_status(other.id, STATUS_TIMEOUT).await;
            status_of(other, answer.map_err(|error| error.to_string()))
        };
        Box::pin(others.map(ask).collect::<FuturesOrdered<_>>().collect())
    }

    /// Searches the other members' lock histories. A member that doesn't answer has `None`.
    pub(crate) async fn find_holds(&self, search: &HoldSearch) -> Vec<(u64, Option<LockRecords>)> {
        self.ask_each(|id, patience| self.node.find_holds(id, search.clone(), patience)).await
    }

    /// Asks the other members for their busiest callers. A member that doesn't answer has `None`,
    /// and one whose version counts no callers has `Some(None)`.
    pub(crate) async fn list_callers(&self, order: v1::CallerOrder) -> Vec<(u64, Option<Option<CallerRecords>>)> {
        self.ask_each(|id, patience| self.node.list_callers(id, order, patience)).await
    }

    /// Asks all other members at once. `ask` gets a member's id, and the time to wait for it.
    async fn ask_each<'a, T>(
        &self,
        ask: impl Fn(u64, Duration) -> BoxFuture<'a, Result<T, ForwardError>>,
    ) -> Vec<(u64, Option<T>)> {
        let own = self.node.status().id;
        let peers = self.node.peers();
        let ask = |id| {
            let is_silent = peers.get(&id).is_some_and(Result::is_err);
            ask(id, if is_silent { SILENT_PATIENCE } else { STATUS_TIMEOUT }).map(move |answer| (id, answer.ok()))
        };
        let asked: Vec<_> = self.all().iter().map(|member| member.id).filter(|id| *id != own).map(ask).collect();
        join_all(asked).await
    }

    /// Checks that the service's caller may change the membership.
    pub async fn right(&self, service: &Service) -> Result<AdminRight, ServiceError> {
        // A member that has just started may not know the rules yet.
        if !self.account.readiness.is_caught_up() {
            service.fresh(Freshness::Linearizable).await?;
        }
        service.administer().await.map(|()| AdminRight(service.clone()))
    }

    /// Runs an admin request on the leader, forwarding it if necessary. Retries for a few seconds
    /// if the leader has changed or another change is under way.
    pub fn admin(&self, right: AdminRight, admin: Admin) -> BoxFuture<'_, Result<AdminDone, AdminError>> {
        Box::pin(async move {
            let done = self.administer(&admin).await;
            if done.is_ok() {
                log_change(&admin, right.0.principal().name());
            }
            right.0.audit().record_admin(right.0.principal(), &admin, &done);
            done
        })
    }

    async fn administer(&self, admin: &Admin) -> Result<AdminDone, AdminError> {
        let give_up = Instant::now() + ADMIN_PATIENCE;
        let mut hint = None;
        loop {
            let seen = self.node.leadership();
            let done = if seen.is_me {
                self.node.admin(admin.clone()).await
            } else if let Some(leader) = hint.take().or(seen.leader) {
                self.node.forward_admin(leader, admin.clone(), ADMIN_TIMEOUT).await
            } else {
                Err(AdminError::NotLeader { leader: None })
            };
            let error = match done {
                Err(error @ (AdminError::NotLeader { .. } | AdminError::Busy)) => error,
                done => return done,
            };
            if Instant::now() >= give_up {
                return Err(error);
            }
            if let AdminError::NotLeader { leader } = error {
                hint = leader.filter(|id| *id != self.node.status().id);
            }
            let _ = timeout(ADMIN_PAUSE, self.node.leadership_changed(&seen)).await;
        }
    }
}

fn log_change(admin: &Admin, user: &str) {
    match admin {
        Admin::AddLearner(member) => tracing::info!(member = member.id, user, "an operator added a learner"),
        Admin::Promote { id, .. } => tracing::info!(member = id, user, "an operator promoted a learner"),
        Admin::Remove { id, .. } => tracing::info!(member = id, user, "an operator removed a member"),
        // Both leaders log a hand-over.
        Admin::TransferLeader { .. } => {}
    }
}

fn status_of(other: Member, answer: Result<v1::MemberStatus, String>) -> v1::MemberStatus {
    let status = answer.unwrap_or_else(|error| v1::MemberStatus { error, ..v1::MemberStatus::default() });
    v1::MemberStatus { member: Some(member(other)), ..status }
}
