//! Calls for protocols in which a connection logs in once, such as Redis'.

use crate::{
    authorization::{self, Need},
    errors::ServiceError,
    service::Service,
};

impl Service {
    /// Checks a user's password, and returns that user's service. The login is valid until the
    /// password changes. The simulation has no passwords, and accepts any.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; an error of a read.
    pub async fn log_in(&self, user: String, password: String) -> Result<Self, ServiceError> {
        self.member().catch_up().await?;
        #[cfg(madsim)]
        let (principal, _) = (authorization::Principal::named(user), password);
        #[cfg(not(madsim))]
        let principal = self.identities().connect(self.member(), self.audit(), user, password).await?;
        Ok(self.for_principal(principal))
    }

    /// Checks a permission. Catches up with the cluster before it refuses, and records the refusal.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`], [`ServiceError::Unidentified`], or an error of a read.
    pub async fn require(&self, need: &Need) -> Result<(), ServiceError> {
        self.audited(self.member().confirm(|| authorization::check(self.member(), self.principal(), need)).await)
    }
}
