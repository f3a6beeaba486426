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
        authorization::{Need, Principal},
        identity::{TOKEN_LIFE_MAX, passwords, tokens},
    },
    errors::Result,
    telemetry::trace::Trace,
};

/// Returns a user as it should be, from the present users and roles.
pub type EditUser<'a> = dyn Fn(&AccessAnswer) -> Result<User, Refusal> + Send + Sync + 'a;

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
        let unchanged = |access: &AccessAnswer| {
            let found = access.users.iter().find(|known| known.name == user);
            found.map(|found| User::clone(found)).ok_or_else(|| Refusal::UserUnknown(user.clone()))
        };
        own.put_password(Vec::new(), &user, new, &unchanged).await
    }

    /// Makes this a user's only password, and returns the rules' new revision. `edit` returns the
    /// user's other fields. If the user has this password already, the logins with it go on.
    ///
    /// # Errors
    /// As [`Service::change_access`] and [`Service::password_record`].
    pub async fn set_password(&self, user: &str, password: String, edit: &EditUser<'_>) -> Result<u64> {
        self.member().catch_up().await?;
        self.administer().await?;
        self.put_password(vec![Need::Admin], user, password, edit).await
    }

    async fn put_password(&self, needs: Vec<Need>, user: &str, password: String, edit: &EditUser<'_>) -> Result<u64> {
        let passwords = || self.member().replica.read(&PasswordsOf(user)).unwrap_or_default();
        // Logins belong to a record, and a new record has a new salt.
        let record = match self.find_password(user, &password).await? {
            Some((known, _)) => known.password,
            None => self.password_record(user, password).await?,
        };
        let put = |access: &AccessAnswer| Ok(AccessChange::PutUser(User { password: record.clone(), ..edit(access)? }));
        let revision = self.change_rules(needs.clone(), &put).await?;
        // A put keeps the old password if the present one stays.
        self.member().catch_up().await?;
        match &passwords()[..] {
            [present, _] if *present == record => {
                self.change_rules(needs, &|_| Ok(AccessChange::RetirePassword(user.to_owned()))).await
            }
            _ => Ok(revision),
        }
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
        let password = self.password_record(&user, password).await?;
        self.change_access(|_| Ok(AccessChange::AddPassword { user: user.clone(), password: password.clone() })).await
    }

    /// Hashes a password into the record that the state stores. Neither the password nor a login
    /// token can be derived from the record.
    ///
    /// # Errors
    /// The user is the anonymous one, the password is empty or too long, or this member is
    /// stopping.
    pub async fn password_record(&self, user: &str, password: String) -> Result<Bytes> {
        // A script's unset variable would otherwise give an admin's roles to every stranger.
        if user.is_empty() {
            let why = "the empty name is the anonymous user. Its roles serve every caller, so it can't have a password";
            return Err(Refusal::InvalidArgument(why.to_owned()).into());
        }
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
        let member = self.member();
        if let Some((user, password)) = self.find_password(&user, &password).await? {
            member.history.passwords.note(&member.replica, &user.name, user.password.clone());
            return Ok((user, password));
        }
        // An unknown name stays out of the audit trail, because it may be a password that was typed
        // into the wrong field.
        let name = member.replica.read(&UserNamed(user)).map(|user| user.name.clone()).unwrap_or_default();
        let wrong = ServiceError::Unidentified("the user's name or the password is wrong".into());
        let caller = Principal::named(name).at(self.principal().origin()).in_trace(trace);
        self.audit().record_refusal(&caller, &wrong);
        Err(wrong)
    }

    /// Like `check_password`, but a wrong password is neither an error nor audited.
    async fn find_password(&self, user: &str, password: &str) -> Result<Option<(User, Arc<passwords::Password>)>> {
        // An unknown user gets an empty record, so that it takes as long as a wrong password.
        let nobody = |_| Arc::new(User { name: String::new(), password: Bytes::new(), roles: Vec::new() });
        let records = self.member().replica.read(&PasswordsOf(user)).unwrap_or_else(|_| vec![Bytes::new()]);
        let user = self.member().replica.read(&UserNamed(user.to_owned())).unwrap_or_else(nobody);
        let mut tried = records.into_iter().map(|password| User { password, ..User::clone(&user) }).collect::<Vec<_>>();
        // The instances that still have the old password needn't pay for a wrong guess at the new.
        tried.sort_by_cached_key(|user| !self.identities().logins.remembers(user, password));
        for user in tried {
            if let Some(password) = self.identities().logins.open(&user, password.to_owned()).await? {
                return Ok(Some((user, password)));
            }
        }
        Ok(None)
    }
}
