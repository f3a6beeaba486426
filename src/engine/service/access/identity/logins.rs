//! Limits concurrent password checks, and caches recent successful ones.
//!
//! Argon2id takes a CPU for tens of milliseconds, to slow down guessing. After a restart hundreds
//! of clients log in at once, mostly as the same user. So once a password is verified, a member
//! caches the signing key derived from it for a few minutes. The cache key is a MAC of the password
//! and the user's whole record. The secret behind the MAC never leaves this process.
//!
//! - Changing the password or the roles changes the MAC, so the old cache entry is never found
//!   again. The same holds for a deleted user, who has no record.
//! - Wrong passwords and unknown users aren't cached, and always take the full time.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ring::{
    hmac::{self, HMAC_SHA256},
    rand::SystemRandom,
};
use ringfence_core::access::User;
use ringfence_machine::threads;
use tokio::{sync::Semaphore, time::sleep};

use super::passwords::{PASSWORD_BYTES_MAX, Password};
use crate::{
    limits::RETRY_AFTER_MS,
    reader::{ReadError, in_turn},
};

/// The minimum and maximum for the number of concurrent password checks. Each check takes a CPU and
/// 19 MiB.
const TRIED_MIN: usize = 2;
const TRIED_MAX: usize = 4;
/// Maximum number of queued logins. The last login in a full queue waits about a minute.
const WAITING_MAX: usize = 4096;
/// How long a verified password stays cached.
const REMEMBERED_FOR: Duration = Duration::from_secs(5 * 60);
/// Maximum number of cached passwords. When the cache is full, the oldest entry is evicted.
const REMEMBERED_MAX: usize = 4096;

/// Checks passwords, with a concurrency limit and a cache.
pub(crate) struct Logins {
    turns: Arc<Semaphore>,
    places: Semaphore,
    /// The MAC key. `None` if the system provides no random numbers, which disables the cache.
    key: Option<hmac::Key>,
    remembered: Arc<Mutex<HashMap<Mac, Remembered>>>,
}

type Mac = [u8; 32];

struct Remembered {
    password: Arc<Password>,
    since: Instant,
}

impl Default for Logins {
    fn default() -> Self {
        Self {
            turns: Arc::new(Semaphore::new(threads::count().clamp(TRIED_MIN, TRIED_MAX))),
            places: Semaphore::new(WAITING_MAX),
            key: hmac::Key::generate(HMAC_SHA256, &SystemRandom::new()).ok(),
            remembered: Arc::default(),
        }
    }
}

impl Logins {
    /// Verifies a user's password, and returns `None` if the password is wrong. Waits if too many
    /// checks are already running. Cancel safe.
    pub async fn open(&self, user: &User, password: String) -> Result<Option<Arc<Password>>, ReadError> {
        // Reject the password without hashing: no stored password is this long.
        if password.len() > PASSWORD_BYTES_MAX {
            return Ok(None);
        }
        let mac = self.mac(user, &password);
        if let Some(cached) = self.cached(mac.as_ref()) {
            return Ok(Some(cached));
        }
        let overloaded = ReadError::Overloaded { retry_after_ms: RETRY_AFTER_MS };
        let _place = self.places.try_acquire().map_err(|_| overloaded)?;
        let turn = self.turns.clone().acquire_owned().await;
        // Another login of the same user may have filled the cache meanwhile.
        if let Some(cached) = self.cached(mac.as_ref()) {
            return Ok(Some(cached));
        }
        let record = user.password.clone();
        let opened = in_turn(turn, move || Password::open(&password, &record)).await?.map(Arc::new);
        if let (Some(mac), Some(password)) = (mac, &opened) {
            self.remember(mac, password.clone());
        }
        Ok(opened)
    }

    /// Whether [`Logins::open`] would accept this password without hashing it.
    pub fn remembers(&self, user: &User, password: &str) -> bool {
        self.cached(self.mac(user, password).as_ref()).is_some()
    }

    /// Runs other work that is as expensive as a password check, under the same limit.
    pub async fn in_turn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, ReadError> {
        in_turn(self.turns.clone().acquire_owned().await, work).await
    }

    /// The MAC of the password and the user's whole record. Each part is prefixed with its length.
    fn mac(&self, user: &User, password: &str) -> Option<Mac> {
        let mut context = hmac::Context::with_key(self.key.as_ref()?);
        let User { name, password: record, roles } = user;
        let roles = roles.iter().map(|role| role.as_bytes());
        for part in [password.as_bytes(), name.as_bytes(), record].into_iter().chain(roles) {
            context.update(&part.len().to_be_bytes());
            context.update(part);
        }
        context.sign().as_ref().try_into().ok()
    }

    /// Looks a MAC up in the cache. The lookup's timing reveals nothing about passwords, because an
    /// attacker can't compute or choose a MAC without the secret key.
    fn cached(&self, mac: Option<&Mac>) -> Option<Arc<Password>> {
        let remembered = self.remembered.lock();
        let cached = remembered.get(mac?).filter(|cached| cached.since.elapsed() < REMEMBERED_FOR);
        cached.map(|cached| cached.password.clone())
    }

    fn remember(&self, mac: Mac, password: Arc<Password>) {
        let mut remembered = self.remembered.lock();
        if remembered.is_empty() {
            ringfence_replica::spawn(forget(self.remembered.clone()));
        }
        if remembered.len() >= REMEMBERED_MAX
            && let Some(oldest) = remembered.iter().min_by_key(|(_, cached)| cached.since).map(|(mac, _)| *mac)
        {
            remembered.remove(&oldest);
        }
        remembered.insert(mac, Remembered { password, since: Instant::now() });
    }
}

/// Periodically evicts expired entries. Returns when the cache is empty.
async fn forget(remembered: Arc<Mutex<HashMap<Mac, Remembered>>>) {
    loop {
        sleep(REMEMBERED_FOR / 5).await;
        let mut remembered = remembered.lock();
        remembered.retain(|_, cached| cached.since.elapsed() < REMEMBERED_FOR);
        if remembered.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::access::identity::passwords::record;

    #[tokio::test]
    async fn a_right_password_is_remembered_until_its_user_changes() {
        let logins = Logins::default();
        let user =
            User { name: "alice".to_owned(), password: record("secret").unwrap(), roles: vec!["app".to_owned()] };
        let is_cached = |user: &User, password| logins.remembers(user, password);
        assert!(logins.open(&user, "Secret".to_owned()).await.unwrap().is_none());
        assert!(!is_cached(&user, "Secret") && !is_cached(&user, "secret"), "a wrong password isn't cached");
        assert!(logins.open(&user, "secret".to_owned()).await.unwrap().is_some());
        assert!(is_cached(&user, "secret") && !is_cached(&user, "Secret"));
        let password = record("secret").unwrap();
        for changed in [
            User { name: "bob".to_owned(), ..user.clone() },
            User { password, ..user.clone() },
            User { roles: Vec::new(), ..user.clone() },
            User { roles: vec!["app".to_owned(), "more".to_owned()], ..user.clone() },
        ] {
            assert!(!is_cached(&changed, "secret"), "{changed:?}");
        }
        let old = logins.remembered.lock().values().next().map(|cached| cached.password.clone()).unwrap();
        for number in 0..=REMEMBERED_MAX {
            let mut mac = [0; 32];
            mac[..8].copy_from_slice(&number.to_be_bytes());
            logins.remember(mac, old.clone());
        }
        assert_eq!(logins.remembered.lock().len(), REMEMBERED_MAX);
        assert!(!is_cached(&user, "secret"), "the oldest login was evicted");
    }

    #[tokio::test]
    async fn concurrent_logins_with_one_password_share_the_first_checks() {
        let logins = Logins::default();
        let user = User { name: "alice".to_owned(), password: record("secret").unwrap(), roles: Vec::new() };
        let all = (0..500).map(|_| logins.open(&user, "secret".to_owned()));
        let opened = futures::future::try_join_all(all).await.unwrap();
        let tried: HashSet<_> = opened.iter().map(|password| Arc::as_ptr(password.as_ref().unwrap())).collect();
        assert!(tried.len() <= TRIED_MAX, "{} of them were tried", tried.len());
    }
}
