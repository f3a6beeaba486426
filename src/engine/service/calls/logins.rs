//! The calls of [`Service`] that check or change passwords.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_core::{
    Refusal,
    access::{AccessAnswer, AccessChange, PasswordsOf, User, UserNamed},
};

use crate::{
    Service, ServiceError,
    access::{
        authorization::Principal,
        identity::{TOKEN_LIFE_MAX, passwords, tokens},
    },
    errors::Result,
    telemetry::trace::Trace,
};

impl Service {
    /// Checks a user's password, and returns a token that is valid for `life`.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; or a read error.
    pub async fn login(&self, user: String, password: String, life: Duration) -> Result<String> {
        self.member().catch_up().await?;
        self.give_token(user, password, life).await
    }

    /// Logs in like [`Service::login`], but checks the password against the local state if no
    /// leader answers. The local state may still have an old password, but the resulting token is
    /// then rejected by every member that has applied the password change.
    pub async fn login_even_without_leader(&self, user: String, password: String, life: Duration) -> Result<String> {
        self.try_to_catch_up().await?;
        self.give_token(user, password, life).await
    }

    /// Like [`Service::login_even_without_leader`], for clients that can ask another member.
    /// Without a leader, a wrong password isn't final, because this member may lack a change.
    pub async fn login_or_refer(&self, user: String, password: String, life: Duration) -> Result<String> {
        const UNCONFIRMED: &str = "this member has no leader, and by its own data the name or the password is wrong";
        let is_current = self.try_to_catch_up().await?;
        match self.give_token(user, password, life).await {
            Err(ServiceError::Unidentified(_)) if !is_current => Err(ServiceError::Apart(UNCONFIRMED.to_owned())),
            answer => answer,
        }
    }

    /// Changes a user's password, and returns the rules' new revision. The caller must give the
    /// current password, so that a stolen token isn't enough to lock the user out.
    pub async fn change_password(&self, user: String, present: String, new: String) -> Result<u64> {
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

    /// Gives a user a new password, and keeps the present one valid until it is retired. Returns
    /// the rules' revision. A repeat of this call changes nothing.
    ///
    /// # Errors
    /// A refusal if this is the user's only password already, or if the user has two others.
    pub async fn add_password(&self, user: String, password: String) -> Result<u64> {
        self.member().catch_up().await?;
        self.administer().await?;
        let present = self.member().replica.read(&UserNamed(user.clone()))?;
        if self.identities().logins.open(&present, password.clone()).await?.is_some() {
            if self.member().replica.read(&PasswordsOf(&user))?.len() == 1 {
                let why = format!("this is already the only password of {user}, so nothing was added");
                return Err(Refusal::InvalidArgument(why).into());
            }
            return Ok(self.member().replica.rules().rules);
        }
        let password = self.password_record(password).await?;
        self.change_access(|_| Ok(AccessChange::AddPassword { user: user.clone(), password: password.clone() })).await
    }

    /// Hashes a password into the record that the state stores. Neither the password nor a login
    /// token can be derived from the record.
    ///
    /// # Errors
    /// The password is empty or too long, or this member is stopping.
    pub async fn password_record(&self, password: String) -> Result<Bytes> {
        Ok(self.identities().logins.in_turn(move || passwords::record(&password)).await??)
    }

    /// Checks a user's password, and returns a `Service` that acts as that user. The login is valid
    /// until the password changes.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`] if the name or the password is wrong; or a read error.
    pub async fn log_in(&self, user: String, password: String) -> Result<Self> {
        self.member().catch_up().await?;
        let (user, _) = self.check_password(user, password, None).await?;
        let principal = Principal::proven(user.name.clone(), u64::MAX, Box::new(move |record| user.password == record));
        Ok(self.for_principal(principal).with_own_meter())
    }

    async fn give_token(&self, user: String, password: String, life: Duration) -> Result<String> {
        let (user, password) = self.check_password(user, password, self.principal().trace()).await?;
        Ok(tokens::give(&user.name, life.min(TOKEN_LIFE_MAX), &password))
    }

    /// Returns the user, with the record that the password fits.
    async fn check_password(
        &self,
        user: String,
        password: String,
        trace: Option<Trace>,
    ) -> Result<(User, Arc<passwords::Password>)> {
        // Treat an unknown user as a user with an empty name. This keeps the given name out of the
        // audit trail, where it doesn't belong because it may be a password typed into the wrong
        // field. It also makes the refusal take as long as for a wrong password.
        let nobody = |_| Arc::new(User { name: String::new(), password: Bytes::new(), roles: Vec::new() });
        let records = self.member().replica.read(&PasswordsOf(&user)).unwrap_or_else(|_| vec![Bytes::new()]);
        let user = self.member().replica.read(&UserNamed(user)).unwrap_or_else(nobody);
        let mut tried = records.into_iter().map(|password| User { password, ..User::clone(&user) }).collect::<Vec<_>>();
        // The instances that still have the old password needn't pay for a wrong guess at the new.
        tried.sort_by_cached_key(|user| !self.identities().logins.remembers(user, &password));
        for user in tried {
            if let Some(password) = self.identities().logins.open(&user, password.clone()).await? {
                return Ok((user, password));
            }
        }
        let wrong = ServiceError::Unidentified("the user's name or the password is wrong".into());
        let caller = Principal::named(&*user.name).at(self.principal().origin()).in_trace(trace);
        self.audit().record_refusal(&caller, &wrong);
        Err(wrong)
    }
}
