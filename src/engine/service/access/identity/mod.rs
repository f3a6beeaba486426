//! Authentication: finds the [`Principal`] for the credentials of a request or a connection.
//!
//! - A token from a password login identifies its user, until that user's password changes.
//! - A JWT from an external issuer identifies the token's subject.
//! - A client certificate identifies the name in the certificate.
//! - The machine token identifies an operator who can read this member's files.
//!
//! A token takes precedence over a certificate. Invalid credentials are refused only while rules
//! are enforced: see [`Principal::rejected`].

mod jwt;
mod logins;
mod machine;
mod passwords;
mod tokens;

use std::{collections::HashMap, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::access::{User, UserNamed};

pub use self::{
    jwt::{Issuer, JwtError},
    passwords::PASSWORD_BYTES_MAX,
};
use self::{logins::Logins, passwords::Password};
use super::{audit::Audit, authorization::Principal, issuer::JwtSettings};
use crate::{ServiceError, member::Member};

/// Maximum number of cached credentials. The cache avoids verifying a token on each request.
const CACHED_MAX: usize = 10_000;
/// Maximum lifetime of a token that a password login issues.
pub const TOKEN_LIFE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// Checks credentials, and caches their principals.
#[derive(Default)]
pub struct Identities {
    jwt: Option<Arc<Issuer>>,
    machine: Option<String>,
    cache: Mutex<HashMap<String, Principal>>,
    logins: Logins,
}

/// Validates an issuer's settings and keys.
///
/// # Errors
/// The settings or keys are invalid.
pub fn check(issuer: &JwtSettings) -> Result<(), JwtError> {
    Issuer::new(issuer).map(drop)
}

impl Identities {
    /// Creates the authenticator. It accepts JWTs from `jwt`, and writes a new machine token into
    /// `directory`.
    pub fn new(jwt: Option<Issuer>, directory: Option<&PathBuf>) -> Self {
        let machine = directory.and_then(|directory| match machine::write(directory) {
            Ok(token) => Some(token),
            Err(error) => {
                tracing::warn!(%error, "the machine token can't be written, so it can't be used to regain access");
                None
            }
        });
        Self { jwt: jwt.map(Arc::new), machine, ..Self::default() }
    }

    fn by_token(&self, token: &str) -> Principal {
        if let Some(cached) = self.cache.lock().get(token) {
            return cached.clone();
        }
        let principal = match &self.machine {
            Some(machine) if machine::is(machine, token) => Principal::of_the_machine(),
            _ if tokens::is_own(token) => tokens::principal(token),
            _ => match &self.jwt {
                // A rejection isn't cached, because the issuer's keys may change soon.
                Some(issuer) => match issuer.principal(token) {
                    Ok(principal) => principal,
                    Err(why) => return Principal::rejected(why),
                },
                None => return Principal::rejected("the token wasn't issued by this cluster"),
            },
        };
        self.remember(token, &principal);
        principal
    }

    fn by_certificate(&self, name: &str) -> Principal {
        // Tokens contain no spaces, so this cache key can't collide with a token.
        let shown = format!("certificate {name}");
        if let Some(cached) = self.cache.lock().get(&shown) {
            return cached.clone();
        }
        let principal = Principal::named(name);
        self.remember(&shown, &principal);
        principal
    }

    fn remember(&self, shown: &str, principal: &Principal) {
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(shown.to_owned(), principal.clone());
    }

    /// Returns the principal for these credentials. A token takes precedence over a certificate.
    pub(crate) fn identify(&self, token: Option<&str>, certificate: Option<&str>) -> Principal {
        match (token, certificate) {
            (Some(token), _) => self.by_token(token),
            (None, Some(name)) => self.by_certificate(name),
            (None, None) => Principal::default(),
        }
    }

    /// Checks a user's password, and returns a token that is valid for `life`.
    pub(crate) async fn login(
        &self,
        member: &Member,
        principal: &Principal,
        audit: &Audit,
        user: String,
        password: String,
        life: Duration,
    ) -> Result<String, ServiceError> {
        let (user, password) = self.check_password(member, principal, audit, user, password).await?;
        Ok(tokens::give(&user.name, life.min(TOKEN_LIFE_MAX), &password))
    }

    /// Checks a user's password, and returns a principal that is valid until the password changes.
    pub(crate) async fn connect(
        &self,
        member: &Member,
        audit: &Audit,
        user: String,
        password: String,
    ) -> Result<Principal, ServiceError> {
        let (user, _) = self.check_password(member, &Principal::default(), audit, user, password).await?;
        Ok(Principal::proven(user.name.clone(), u64::MAX, Box::new(move |record| user.password == record)))
    }

    async fn check_password(
        &self,
        member: &Member,
        principal: &Principal,
        audit: &Audit,
        user: String,
        password: String,
    ) -> Result<(Arc<User>, Arc<Password>), ServiceError> {
        // Treat an unknown user as a user with an empty name. This keeps the given name out of the
        // audit trail, where it doesn't belong because it may be a password typed into the wrong
        // field. It also makes the refusal take as long as for a wrong password.
        let nobody = |_| Arc::new(User { name: String::new(), password: Bytes::new(), roles: Vec::new() });
        let user = member.replica.read(&UserNamed(user)).unwrap_or_else(nobody);
        let Some(password) = self.logins.open(&user, password).await? else {
            let wrong = ServiceError::Unidentified("the user's name or the password is wrong".into());
            audit.record_refusal(&Principal::named(&*user.name).in_trace(principal.trace()), &wrong);
            return Err(wrong);
        };
        Ok((user, password))
    }

    /// Hashes a password into the record that the state stores.
    pub(crate) async fn password_record(&self, password: String) -> Result<Bytes, ServiceError> {
        Ok(self.logins.in_turn(move || passwords::record(&password)).await??)
    }
}
