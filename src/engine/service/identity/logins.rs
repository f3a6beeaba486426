//! Logins by password: their turns, and the passwords that were right a moment ago.
//!
//! Argon2id takes a processor for some hundredths of a second, so that nobody can try many
//! passwords. After a restart hundreds of clients log in at once, mostly with the password of one
//! user. So a member remembers for some minutes that a password was right. It keeps the key that
//! signs the user's tokens, and finds it by a MAC of the password and of all that the state has of
//! the user. The key of the MAC is in this process alone.
//!
//! - A user whose password or roles have changed has another MAC, and a deleted one has none: what
//!   was remembered isn't found any more.
//! - Wrong passwords aren't remembered. They take as long as before, as do unknown users.

use std::{
    collections::HashMap,
    num::NonZero,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ring::{
    hmac::{self, HMAC_SHA256},
    rand::SystemRandom,
};
use ringfence_core::access::User;
use ringfence_replica::blocking;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

use super::passwords::{PASSWORD_BYTES_MAX, Password};
use crate::{limits::RETRY_AFTER_MS, reader::ReadError};

/// Passwords that are tried at a time: each takes a processor and 19 MiB.
const TRIED_MIN: usize = 2;
const TRIED_MAX: usize = 4;
/// Logins that may wait for that. The last one waits for about a minute.
const WAITING_MAX: usize = 4096;
/// How long a password is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(5 * 60);
/// Passwords that are remembered. Then the oldest one is forgotten.
const REMEMBERED_MAX: usize = 4096;

/// See the module.
pub(super) struct Logins {
    turns: Arc<Semaphore>,
    places: Semaphore,
    /// `None` if the system has no random numbers. Then nothing is remembered.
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
        let processors = thread::available_parallelism().map_or(TRIED_MIN, NonZero::get);
        Self {
            turns: Arc::new(Semaphore::new(processors.clamp(TRIED_MIN, TRIED_MAX))),
            places: Semaphore::new(WAITING_MAX),
            key: hmac::Key::generate(HMAC_SHA256, &SystemRandom::new()).ok(),
            remembered: Arc::default(),
        }
    }
}

impl Logins {
    /// The user's password, if this is it. Waits for its turn. Cancel safe.
    ///
    /// # Errors
    /// [`ReadError::Overloaded`], [`ReadError::Stopping`].
    pub async fn open(&self, user: &User, password: String) -> Result<Option<Arc<Password>>, ReadError> {
        // No record is of such a one.
        if password.len() > PASSWORD_BYTES_MAX {
            return Ok(None);
        }
        let mac = self.mac(user, &password);
        if let Some(known) = self.known(mac.as_ref()) {
            return Ok(Some(known));
        }
        let overloaded = ReadError::Overloaded { retry_after_ms: RETRY_AFTER_MS };
        let _place = self.places.try_acquire().map_err(|_| overloaded)?;
        let turn = self.turn().await?;
        // Another client of the same user had its turn meanwhile.
        if let Some(known) = self.known(mac.as_ref()) {
            return Ok(Some(known));
        }
        let record = user.password.clone();
        let opened = in_turn(turn, move || Password::open(&password, &record)).await?.map(Arc::new);
        if let (Some(mac), Some(password)) = (mac, &opened) {
            self.remember(mac, password.clone());
        }
        Ok(opened)
    }

    /// Does other work that takes as much as trying a password, in its turn.
    ///
    /// # Errors
    /// [`ReadError::Stopping`].
    pub async fn in_turn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, ReadError> {
        in_turn(self.turn().await?, work).await
    }

    async fn turn(&self) -> Result<OwnedSemaphorePermit, ReadError> {
        self.turns.clone().acquire_owned().await.map_err(|_| ReadError::Stopping)
    }

    /// Of the password with the user's whole record, each part after its length.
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

    /// How long this takes says nothing about passwords: without the key nobody can choose a MAC.
    fn known(&self, mac: Option<&Mac>) -> Option<Arc<Password>> {
        let remembered = self.remembered.lock();
        let known = remembered.get(mac?).filter(|known| known.since.elapsed() < REMEMBERED_FOR);
        known.map(|known| known.password.clone())
    }

    fn remember(&self, mac: Mac, password: Arc<Password>) {
        let mut remembered = self.remembered.lock();
        if remembered.is_empty() {
            tokio::spawn(forget(self.remembered.clone()));
        }
        if remembered.len() >= REMEMBERED_MAX
            && let Some(oldest) = remembered.iter().min_by_key(|(_, known)| known.since).map(|(mac, _)| *mac)
        {
            remembered.remove(&oldest);
        }
        remembered.insert(mac, Remembered { password, since: Instant::now() });
    }
}

/// The turn lasts as long as the work, also if its caller has gone.
async fn in_turn<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ReadError> {
    let work = move || {
        let done = work();
        drop(turn);
        done
    };
    blocking(work).await.map_err(|_| ReadError::Stopping)
}

/// Forgets what is old, until nothing is left.
async fn forget(remembered: Arc<Mutex<HashMap<Mac, Remembered>>>) {
    loop {
        sleep(REMEMBERED_FOR / 5).await;
        let mut remembered = remembered.lock();
        remembered.retain(|_, known| known.since.elapsed() < REMEMBERED_FOR);
        if remembered.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::identity::passwords::record;

    #[tokio::test]
    async fn a_right_password_is_remembered_until_its_user_changes() {
        let logins = Logins::default();
        let user =
            User { name: "alice".to_owned(), password: record("secret").unwrap(), roles: vec!["app".to_owned()] };
        let is_known = |user: &User, password| logins.known(logins.mac(user, password).as_ref()).is_some();
        assert!(logins.open(&user, "Secret".to_owned()).await.unwrap().is_none());
        assert!(!is_known(&user, "Secret") && !is_known(&user, "secret"), "a wrong one isn't");
        assert!(logins.open(&user, "secret".to_owned()).await.unwrap().is_some());
        assert!(is_known(&user, "secret") && !is_known(&user, "Secret"));
        let password = record("secret").unwrap();
        for changed in [
            User { name: "bob".to_owned(), ..user.clone() },
            User { password, ..user.clone() },
            User { roles: Vec::new(), ..user.clone() },
            User { roles: vec!["app".to_owned(), "more".to_owned()], ..user.clone() },
        ] {
            assert!(!is_known(&changed, "secret"), "{changed:?}");
        }
        let old = logins.remembered.lock().values().next().map(|known| known.password.clone()).unwrap();
        for number in 0..=REMEMBERED_MAX {
            let mut mac = [0; 32];
            mac[..8].copy_from_slice(&number.to_be_bytes());
            logins.remember(mac, old.clone());
        }
        assert_eq!(logins.remembered.lock().len(), REMEMBERED_MAX);
        assert!(!is_known(&user, "secret"), "the oldest one made room");
    }

    #[tokio::test]
    async fn a_password_of_many_clients_is_tried_by_the_first_ones_alone() {
        let logins = Logins::default();
        let user = User { name: "alice".to_owned(), password: record("secret").unwrap(), roles: Vec::new() };
        let all = (0..500).map(|_| logins.open(&user, "secret".to_owned()));
        let opened = futures::future::try_join_all(all).await.unwrap();
        let tried: HashSet<_> = opened.iter().map(|password| Arc::as_ptr(password.as_ref().unwrap())).collect();
        assert!(tried.len() <= TRIED_MAX, "{} of them were tried", tried.len());
    }
}
