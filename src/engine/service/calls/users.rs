//! The calls of [`Service`] that read or change users, roles and rules.

use futures::future::BoxFuture;
use ringfence_core::{
    Command, Refusal, Reply,
    access::{Access, AccessAnswer, AccessChange, UserNamed},
};

use super::write_path::last_reply;
use crate::{
    Header, Service, ServiceError,
    access::authorization::{self, Audience, Need, Origin, Principal},
    errors::Result,
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The caller's name; empty for an anonymous caller.
    pub principal: String,
    /// The caller has the machine token, and so may do everything.
    pub has_the_machine: bool,
    pub roles: Vec<String>,
    /// Whether the caller's roles let it administer the cluster.
    pub admin: bool,
    pub enforced: bool,
}

impl Service {
    /// Returns the caller's identity and roles.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the caller's credentials are invalid, even while rules
    /// aren't enforced. Also fails if the read fails.
    pub async fn standing(&self) -> Result<Standing> {
        self.member().catch_up().await?;
        self.local_standing()
    }

    /// Returns the caller's identity and roles from the locally applied rules. Unlike
    /// [`Service::standing`], it doesn't catch up with the cluster first.
    pub fn local_standing(&self) -> Result<Standing> {
        let (replica, principal) = (&self.member().replica, self.principal());
        principal.check(replica)?;
        let user = replica.read(&UserNamed(principal.name().to_owned()));
        Ok(Standing {
            principal: principal.name().to_owned(),
            has_the_machine: principal.has_the_machine(),
            roles: user.map(|user| user.roles.clone()).unwrap_or_default(),
            admin: principal.is_admin(replica),
            enforced: replica.rules().enforced,
        })
    }

    /// Returns the caller's own user and roles, and no others. This needs no permission.
    pub async fn own_access(&self) -> Result<(AccessAnswer, Header)> {
        let own = self.standing().await?;
        let (mut access, header) = self.member().read(&Access)?;
        access.users.retain(|user| user.name == own.principal);
        access.roles.retain(|role| own.roles.contains(&role.name));
        access.quotas.retain(|role, _| own.roles.contains(role));
        Ok((access, header))
    }

    /// Resolves when rules are enforced, and the caller's user no longer has the password that the
    /// caller logged in with.
    pub fn password_ended(&self) -> BoxFuture<'static, ()> {
        let (replica, principal) = (self.member().replica.clone(), self.principal().clone());
        let mut rules_changed = self.member().hub.rules();
        Box::pin(async move {
            while !(replica.rules().enforced && principal.has_lost_password(&replica)) {
                rules_changed.raised().await;
            }
        })
    }

    /// Whether rules are enforced. A member that has just started may have to ask the leader.
    pub async fn enforces_rules(&self) -> Result<bool> {
        if !self.member().replica.rules().enforced {
            self.member().catch_up().await?;
        }
        Ok(self.member().replica.rules().enforced)
    }

    /// Whether the rules give a user these permissions, regardless of whether the rules are
    /// enforced.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`] if the caller asks about another user and isn't an admin.
    pub async fn may(&self, user: String, needs: Vec<Need>) -> Result<bool> {
        self.member().catch_up().await?;
        if user != self.principal().name() {
            self.check_locally(&Need::Admin)?;
        }
        Ok(Principal::named(user).authorize(&self.member().replica, &needs).is_ok())
    }

    /// Changes users, roles or rules, and returns the rules' new revision. The `change` closure
    /// receives the current users and roles. It is called again if another caller modifies the
    /// users or roles meanwhile.
    ///
    /// # Errors
    /// A refusal if the change is invalid; [`ServiceError::Forbidden`] unless the caller is an
    /// admin.
    pub async fn change_access(
        &self,
        change: impl Fn(&AccessAnswer) -> Result<AccessChange, Refusal> + Send + Sync,
    ) -> Result<u64> {
        self.change_rules(vec![Need::Admin], &change).await
    }

    /// Turns enforcement on or off. An admin who has logged in may turn it on through any port,
    /// because those very rules let it in.
    pub async fn enforce_rules(&self, enforced: bool) -> Result<u64> {
        self.member().catch_up().await?;
        let (replica, mut service) = (&self.member().replica, self.clone());
        let caller = self.principal();
        if enforced && !caller.name().is_empty() && caller.authorize(replica, &[Need::Admin]).is_ok() {
            service.principal = caller.clone().at(Origin { outside: Audience::Everybody, ..caller.origin() });
        }
        service.change_access(|_| Ok(AccessChange::Enforce(enforced))).await
    }

    /// Turns enforcement on, acting as the user `admin`. This serves protocols whose clients can't
    /// log in before rules are enforced. If rules are already enforced, the caller acts as itself.
    pub async fn enforce_rules_as(&self, admin: &str) -> Result<u64> {
        let principal = if self.enforces_rules().await? { self.principal().clone() } else { Principal::named(admin) };
        self.administer().await?;
        self.for_principal(principal).enforce_rules(true).await
    }

    pub(super) fn change_rules<'a>(&'a self, needs: Vec<Need>, change: &'a Change<'a>) -> BoxFuture<'a, Result<u64>> {
        let (member, principal) = (self.member(), self.principal());
        Box::pin(async move {
            member.catch_up().await?;
            let mut attempts = 0;
            loop {
                let access = member.replica.read(&Access)?;
                self.check_locally(&needs)?;
                let mut request = self.accept(Command::ChangeAccess(change(&access)?).into()).await?;
                request.by = authorization::caller(member, principal, &request.command, access.revision);
                let events = self.audit().prepare(principal, std::slice::from_ref(&request));
                let replies = member.proposer.propose_for(principal.name(), principal.trace(), vec![request]).await;
                let replies = replies.map_err(ServiceError::from);
                let reply = replies.clone().and_then(last_reply);
                if !self.should_retry(&reply, &mut attempts).await? {
                    self.audit().record_writes(principal, events, &replies);
                    let Reply::AccessChanged { revision } = reply? else { return Err(ServiceError::UnexpectedReply) };
                    return Ok(revision);
                }
            }
        })
    }
}

pub(super) type Change<'a> = dyn Fn(&AccessAnswer) -> Result<AccessChange, Refusal> + Send + Sync + 'a;
