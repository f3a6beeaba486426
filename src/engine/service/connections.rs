//! Calls for protocols in which a connection logs in once, such as Redis.

use crate::{
    authorization::{self, Need},
    errors::ServiceError,
    service::Service,
};

impl Service {
    /// Checks a user's password, and returns a `Service` that acts as that user. The login is valid
    /// until the password changes. The simulation has no passwords, so there every password is
    /// accepted.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; or a read error.
    pub async fn log_in(&self, user: String, password: String) -> Result<Self, ServiceError> {
        self.member().catch_up().await?;
        #[cfg(madsim)]
        let (principal, _) = (authorization::Principal::named(user), password);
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
