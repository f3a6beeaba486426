//! The cluster's members: what each says of itself, and changes of them.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesOrdered};
use ringfence_consensus::{Admin, AdminDone, AdminError, Leadership, Member, Membership};
use ringfence_proto::v1;
use tokio::time::{Instant, timeout};

use crate::{
    account::{Account, member},
    errors::ServiceError,
    limits::{ADMIN_TIMEOUT, STATUS_TIMEOUT},
    service::{Freshness, Service},
};

/// How long a change of the members is tried while surely nothing was done. A new leader takes no
/// change before its first entry is committed, and an election is over within a second or two.
const ADMIN_PATIENCE: Duration = Duration::from_secs(3);

/// How long is waited between two tries, unless the leader changes sooner.
const ADMIN_PAUSE: Duration = Duration::from_millis(50);

/// Proof that a caller may administer the cluster, from [`Members::right`].
pub struct AdminRight(Service);

/// The members, as this one knows them. Clones are the same.
#[derive(Clone)]
pub struct Members {
    node: Arc<dyn Membership>,
    account: Account,
}

impl Members {
    /// Those of this member's cluster.
    pub fn new(account: Account) -> Self {
        Self { node: account.node.clone(), account }
    }

    /// The cluster's members, as far as this member knows.
    pub fn all(&self) -> Vec<Member> {
        self.node.members()
    }

    /// The leader, as far as this member knows.
    pub fn leadership(&self) -> Leadership {
        self.node.leadership()
    }

    /// This member's status.
    pub fn own_status(&self) -> v1::MemberStatus {
        self.account.status()
    }

    /// The other members' statuses, or why they don't answer, in the order of their ids.
    pub fn other_statuses(&self) -> BoxFuture<'_, Vec<v1::MemberStatus>> {
        let own = self.node.status().id;
        let others = self.node.members().into_iter().filter(move |member| member.id != own);
        let asked: FuturesOrdered<_> = others.map(|other| self.ask(other)).collect();
        Box::pin(asked.collect())
    }

    async fn ask(&self, other: Member) -> v1::MemberStatus {
        let asked = timeout(STATUS_TIMEOUT, self.node.forward_status(other.id, STATUS_TIMEOUT)).await;
        let error = match asked {
            Ok(Ok(status)) => {
                return v1::MemberStatus { member: Some(member(other)), ..status };
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {} ms", STATUS_TIMEOUT.as_millis()),
        };
        v1::MemberStatus { member: Some(member(other)), error, ..v1::MemberStatus::default() }
    }

    /// Finds out whether the caller of this service may change them.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`], or why that can't be found out.
    pub async fn right(&self, service: &Service) -> Result<AdminRight, ServiceError> {
        // A member that has just started may not know the rules yet.
        if !self.account.readiness.is_caught_up() {
            service.fresh(Freshness::Linearizable).await?;
        }
        service.administer().await.map(|()| AdminRight(service.clone()))
    }

    /// Has the leader do it, wherever that is. Retries for a few seconds if the leader has changed
    /// or another change is under way.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub fn admin(&self, right: AdminRight, admin: Admin) -> BoxFuture<'_, Result<AdminDone, AdminError>> {
        Box::pin(async move {
            let done = self.administer(&admin).await;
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
