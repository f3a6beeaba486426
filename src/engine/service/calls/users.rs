//! The calls of [`Service`] that log users in, and that read or change users, roles and rules.

#[cfg(not(madsim))]
use std::time::Duration;

use futures::future::BoxFuture;
use ringfence_core::{
    Command, Refusal, Reply,
    access::{Access, AccessAnswer, AccessChange, UserNamed},
};

use super::write_path::last_reply;
use crate::{
    Header, Service, ServiceError,
    access::authorization::{self, Need, Principal},
};

/// A caller's identity and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The caller's name; empty for an anonymous caller.
    pub principal: String,
    /// The caller has the machine token, and so may do everything.
    pub has_the_machine: bool,
    /// The names of the caller's roles.
    pub roles: Vec<String>,
    /// Whether the caller's roles let it administer the cluster.
    pub admin: bool,
    /// Whether the cluster enforces access rules.
    pub enforced: bool,
}

impl Service {
    /// Returns the caller's identity and roles.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the caller's credentials are invalid, even while rules
    /// aren't enforced. Also fails if the read fails.
    pub async fn standing(&self) -> Result<Standing, ServiceError> {
        self.member().catch_up().await?;
        self.local_standing()
    }

    /// Returns the caller's identity and roles from the locally applied rules. Unlike
    /// [`Service::standing`], it doesn't catch up with the cluster first.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`].
    pub fn local_standing(&self) -> Result<Standing, ServiceError> {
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
    ///
    /// # Errors
    /// As [`Service::standing`].
    pub async fn own_access(&self) -> Result<(AccessAnswer, Header), ServiceError> {
        let own = self.standing().await?;
        let (mut access, header) = self.member().headers.read(&Access)?;
        access.users.retain(|user| user.name == own.principal);
        access.roles.retain(|role| own.roles.contains(&role.name));
        Ok((access, header))
    }

    /// Whether rules are enforced. A member that has just started may have to ask the leader.
    ///
    /// # Errors
    /// A read error.
    pub async fn enforces_rules(&self) -> Result<bool, ServiceError> {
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
    pub async fn may(&self, user: String, needs: Vec<Need>) -> Result<bool, ServiceError> {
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
    ) -> Result<u64, ServiceError> {
        self.change_rules(vec![Need::Admin], &change).await
    }

    /// Turns enforcement on, acting as the user `admin`. This serves protocols whose clients can't
    /// log in before rules are enforced. If rules are already enforced, the caller acts as itself.
    ///
    /// # Errors
    /// As [`Service::change_access`].
    pub async fn enforce_rules_as(&self, admin: &str) -> Result<u64, ServiceError> {
        let principal = if self.enforces_rules().await? { self.principal().clone() } else { Principal::named(admin) };
        self.for_principal(principal).change_access(|_| Ok(AccessChange::Enforce(true))).await
    }

    fn change_rules<'a>(
        &'a self,
        needs: Vec<Need>,
        change: &'a Change<'a>,
    ) -> BoxFuture<'a, Result<u64, ServiceError>> {
        let (member, principal) = (self.member(), self.principal());
        Box::pin(async move {
            member.catch_up().await?;
            let mut attempts = 0;
            loop {
                let access = member.replica.read(&Access)?;
                self.check_locally(&needs)?;
                let mut request = self.accept(Command::ChangeAccess(change(&access)?).into()).await?;
                request.by = authorization::caller(principal, &request.command, access.revision);
                let event = self.audit().prepare(principal, &request.command);
                let replies = member.proposer.propose_for(principal.name(), principal.trace(), vec![request]).await;
                let reply = replies.map_err(ServiceError::from).and_then(last_reply);
                if !self.should_retry(&reply, &mut attempts).await? {
                    self.audit().record_write(principal, event, &reply);
                    let Reply::AccessChanged { revision } = reply? else { return Err(ServiceError::UnexpectedReply) };
                    return Ok(revision);
                }
            }
        })
    }

    /// Checks a user's password, and returns a token that is valid for `life`.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; or a read error.
    #[cfg(not(madsim))]
    pub async fn login(&self, user: String, password: String, life: Duration) -> Result<String, ServiceError> {
        self.member().catch_up().await?;
        self.identities().login(self.member(), self.principal(), self.audit(), user, password, life).await
    }

    /// Logs in like [`Service::login`], but checks the password against the local state if no
    /// leader answers. The local state may still have an old password, but the resulting token is
    /// then rejected by every member that has applied the password change.
    ///
    /// # Errors
    /// As [`Service::login`].
    #[cfg(not(madsim))]
    pub async fn login_even_without_leader(
        &self,
        user: String,
        password: String,
        life: Duration,
    ) -> Result<String, ServiceError> {
        /// How long to wait for a leader: longer than an election, but short enough for an
        /// interactive login.
        const LEADER_PATIENCE: Duration = Duration::from_secs(2);
        self.taking_part().await?;
        let _ = tokio::time::timeout(LEADER_PATIENCE, self.member().catch_up()).await;
        self.identities().login(self.member(), self.principal(), self.audit(), user, password, life).await
    }

    /// Changes a user's password, and returns the rules' new revision. The caller must give the
    /// current password, so that a stolen token isn't enough to lock the user out.
    ///
    /// # Errors
    /// As [`Service::login`] and [`Service::password_record`].
    #[cfg(not(madsim))]
    pub async fn change_password(&self, user: String, present: String, new: String) -> Result<u64, ServiceError> {
        /// How long the change may take after the current password was checked.
        const CHANGE_LIFE: Duration = Duration::from_secs(60);
        let token = self.login(user.clone(), present, CHANGE_LIFE).await?;
        let own = self.for_principal(self.identities().identify(Some(&token), None).in_trace(self.principal().trace()));
        let password = self.password_record(new).await?;
        let change = |access: &AccessAnswer| {
            let found = access.users.iter().find(|known| known.name == user);
            let mut changed = found.ok_or_else(|| Refusal::UserUnknown(user.clone()))?.as_ref().clone();
            changed.password = password.clone();
            Ok(AccessChange::PutUser(changed))
        };
        own.change_rules(Vec::new(), &change).await
    }

    /// Hashes a password into the record that the state stores. Neither the password nor a login
    /// token can be derived from the record.
    ///
    /// # Errors
    /// The password is empty or too long, or this member is stopping.
    #[cfg(not(madsim))]
    pub async fn password_record(&self, password: String) -> Result<bytes::Bytes, ServiceError> {
        self.identities().password_record(password).await
    }

    /// Checks a user's password, and returns a `Service` that acts as that user. The login is valid
    /// until the password changes. The simulation has no passwords, so there every password is
    /// accepted.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; or a read error.
    pub async fn log_in(&self, user: String, password: String) -> Result<Self, ServiceError> {
        self.member().catch_up().await?;
        #[cfg(madsim)]
        let (principal, _) = (Principal::named(user), password);
        #[cfg(not(madsim))]
        let principal = self.identities().connect(self.member(), self.audit(), user, password).await?;
        Ok(self.for_principal(principal))
    }

    /// Checks that the caller has a permission. Before refusing, catches up with the cluster and
    /// checks again. A refusal is recorded in the audit trail.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`], [`ServiceError::Unidentified`], or a read error.
    pub async fn require(&self, need: &Need) -> Result<(), ServiceError> {
        self.audited(self.member().confirm(|| authorization::check(self.member(), self.principal(), need)).await)
    }
}

type Change<'a> = dyn Fn(&AccessAnswer) -> Result<AccessChange, Refusal> + Send + Sync + 'a;
