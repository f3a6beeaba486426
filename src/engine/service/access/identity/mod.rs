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
pub(crate) mod passwords;
pub(crate) mod tokens;

use std::{
    collections::HashMap,
    io,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_machine::folder::Folder;

use self::logins::Logins;
pub use self::{
    jwt::{Issuer, JwtError},
    passwords::PASSWORD_BYTES_MAX,
};
use super::{
    authorization::{Principal, Rejection},
    issuer::JwtSettings,
};

/// Maximum number of cached credentials. The cache avoids verifying a token on each request.
const CACHED_MAX: usize = 10_000;
/// Maximum lifetime of a token that a password login issues.
pub const TOKEN_LIFE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// Checks credentials, and caches their principals.
#[derive(Default)]
pub struct Identities {
    jwt: Option<Arc<Issuer>>,
    machine: Arc<OnceLock<String>>,
    cache: Mutex<HashMap<String, Principal>>,
    pub(crate) logins: Logins,
}

/// Validates an issuer's settings and keys.
pub fn check(issuer: &JwtSettings) -> Result<(), JwtError> {
    Issuer::new(issuer).map(drop)
}

impl Identities {
    /// Creates the authenticator, which accepts JWTs from `jwt`.
    pub fn new(jwt: Option<Issuer>) -> Self {
        Self { jwt: jwt.map(Arc::new), ..Self::default() }
    }

    /// Returns a blocking call that writes a new machine token into a directory. This authenticator
    /// accepts the token from then on. Later calls write the same token again if its file is gone.
    pub fn machine_token_writer(&self, path: &Path) -> io::Result<impl Fn() -> io::Result<()> + Clone + Send + use<>> {
        // The directory is held open, because another volume may be mounted on its path later.
        let directory = Arc::new(Folder::open(path)?);
        let accepted = self.machine.clone();
        Ok(move || match accepted.get() {
            Some(token) if machine::is_missing(&directory)? => machine::write(&directory, token),
            Some(_) => Ok(()),
            None => {
                let token = machine::new();
                machine::write(&directory, &token).map(|()| drop(accepted.set(token)))
            }
        })
    }

    /// Returns the principal for these credentials. A token takes precedence over a certificate.
    pub(crate) fn identify(&self, token: Option<&str>, certificate: Option<&str>) -> Principal {
        let found = match (token, certificate) {
            (Some(token), _) => self.cached(token, || self.by_token(token)),
            // Tokens contain no spaces, so this cache key can't collide with a token.
            (None, Some(name)) => self.cached(&format!("certificate {name}"), || Ok(Principal::named(name))),
            (None, None) => Ok(Principal::default()),
        };
        found.unwrap_or_else(Principal::rejected)
    }

    fn by_token(&self, token: &str) -> Result<Principal, Rejection> {
        match self.machine.get() {
            Some(machine) if machine::is(machine, token) => Ok(Principal::of_the_machine()),
            _ if token.starts_with(machine::BEGINNING) => {
                Err("a machine token counts only at its own member, until that restarts: name that member alone in \
                     --endpoints"
                    .into())
            }
            _ if tokens::is_own(token) => {
                Ok(tokens::principal(token).unwrap_or_else(|| Principal::rejected("the token is damaged")))
            }
            _ => self.jwt.as_ref().ok_or("the token wasn't issued by this cluster")?.principal(token),
        }
    }

    /// A rejection isn't cached, because the issuer's keys may change soon.
    fn cached(&self, shown: &str, find: impl FnOnce() -> Result<Principal, Rejection>) -> Result<Principal, Rejection> {
        if let Some(cached) = self.cache.lock().get(shown) {
            return Ok(cached.clone());
        }
        let principal = find()?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(shown.to_owned(), principal.clone());
        Ok(principal)
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _};

    use super::*;

    #[test]
    fn only_the_token_in_the_members_own_file_is_the_machines() {
        let (directory, identities) = (tempfile::tempdir().unwrap(), Identities::default());
        fs::write(directory.path().join(".machine-token.new"), "left by a crash").unwrap();
        let folder = Folder::open(directory.path()).unwrap();
        let of_last_start = machine::new();
        machine::write(&folder, &of_last_start).unwrap();
        let write_token = identities.machine_token_writer(directory.path()).unwrap();
        write_token().unwrap();
        let file = directory.path().join(".machine-token");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o077, 0);
        let token = fs::read_to_string(&file).unwrap();
        fs::write(&file, "").unwrap();
        write_token().unwrap();
        assert_eq!(fs::read_to_string(file).unwrap(), token);
        assert!(identities.identify(Some(token.trim()), Some("alice")).has_the_machine());

        let why = |token: &str| identities.by_token(token).unwrap_err();
        assert!(why(&of_last_start).contains("only at its own member"));
        assert!(why("guessed").contains("wasn't issued by this cluster"));
    }

    #[test]
    fn a_login_names_its_user_before_a_certificate_does() {
        let identities = Identities::default();
        assert_eq!(identities.identify(None, Some("alice")).name(), "alice");
        let password = passwords::Password::open("secret", &passwords::record("secret").unwrap()).unwrap();
        let token = tokens::give("bob", TOKEN_LIFE_MAX, &password);
        assert_eq!(identities.identify(Some(&token), Some("alice")).name(), "bob");
    }
}
