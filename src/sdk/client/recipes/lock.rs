//! Acquires exclusive locks, shared locks, semaphores, and sets of locks.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::{
    claimant::Claimant,
    held::{HeldLock, LockGuard},
    queue::contended,
    request::LockRequest,
};
use crate::{
    api::{LockMode, copy},
    call::{Backoff, Error, Result},
    session::{Client, HoldLimits, Loss, Session, SessionOptions},
};

/// A lock, or a set of locks, that hasn't been acquired yet. From [`Client::lock`] or
/// [`Client::lock_all`].
///
/// Each acquisition makes its own claim. So two acquisitions in one process exclude each other,
/// even if they use the same session.
#[derive(Clone, Debug)]
#[must_use = "a lock is taken by `run`, `acquire` or `try_acquire`"]
pub struct Lock(LockRequest);

impl Client {
    /// Returns a builder for acquiring the lock `name`. A name is 1 to 1024 bytes of UTF-8 without
    /// control characters.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let exclusive = client.lock("orders").acquire().await?;
    /// let reader = client.lock("schema").shared().acquire().await?;
    /// let one_of_three = client.lock("uploads").permits(3).acquire().await?;
    /// # Ok(()) }
    /// ```
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        self.lock_all([name])
    }

    /// Returns a builder for acquiring a set of up to 32 locks. The caller gets either all of the
    /// locks or none. Sets can't deadlock each other, whatever the order of their names. Each lock
    /// has its own token; see [`LockGuard::token_of`].
    ///
    /// While a set waits for some of its locks, it already owns the locks that were free. Later
    /// requests for those locks wait behind the set.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let locks = client.lock_all(["account/1", "account/2"]).acquire().await?;
    /// let transfer = Txn::new().then(Op::put("balance/1", "9")).then(Op::put("balance/2", "11"));
    /// locks.kv().txn(transfer).await?; // It fails unless both are still held.
    /// # Ok(()) }
    /// ```
    pub fn lock_all<N: AsRef<[u8]>>(&self, names: impl IntoIterator<Item = N>) -> Lock {
        Lock(LockRequest {
            client: self.clone(),
            locks: names.into_iter().map(|name| (copy(name), None)).collect(),
            mode: LockMode::Exclusive,
            session: None,
            options: SessionOptions::new(),
            value: Bytes::new(),
            wait: None,
            limits: HoldLimits::default(),
            priority: None,
        })
    }
}

impl Lock {
    /// Adds an exclusive lock to the set; see [`Client::lock_all`].
    pub fn and(mut self, name: impl AsRef<[u8]>) -> Self {
        self.0.locks.push((copy(name), Some(LockMode::Exclusive)));
        self
    }

    /// Adds a shared lock to the set; see [`Client::lock_all`].
    pub fn and_shared(mut self, name: impl AsRef<[u8]>) -> Self {
        self.0.locks.push((copy(name), Some(LockMode::Shared)));
        self
    }

    /// Shares the lock with other shared owners.
    pub fn shared(self) -> Self {
        self.mode(LockMode::Shared)
    }

    /// Makes the lock a semaphore with at most `permits` owners at a time. `permits` is 1 to
    /// 1048576, and all claims of a name must use the same number.
    pub fn permits(self, permits: u32) -> Self {
        self.mode(LockMode::Semaphore(permits))
    }

    /// How the lock is shared; exclusive by default. The mode doesn't apply to the locks that
    /// [`Lock::and`] and [`Lock::and_shared`] add.
    pub fn mode(mut self, mode: LockMode) -> Self {
        self.0.mode = mode;
        self
    }

    /// TTL of the session that is opened for the lock; see [`SessionOptions::ttl`]. 10 s by
    /// default.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.0.options = self.0.options.ttl(ttl);
        self
    }

    /// Description of the session that is opened for the lock.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.0.options = self.0.options.owner(owner);
        self
    }

    /// Uses this session instead of opening one. The session's TTL and owner then apply, and the
    /// session outlives the lock. So a hung task keeps the lock while its runtime has a free
    /// worker.
    pub fn session(mut self, session: &Session) -> Self {
        self.0.session = Some(session.clone());
        self
    }

    /// A note that is shown in the lock's description. At most 64 KiB, or 1 KiB for a set.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Self {
        self.0.value = copy(value);
        self
    }

    /// Limits how long `acquire` waits, including any time spent in an outage. Without a limit,
    /// `acquire` waits forever. A request that is still in flight when the time is up gets up to
    /// two more seconds.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.0.wait = Some(wait);
        self
    }

    /// Limits how long the lock is held, counted from the grant, so that a hung job gives up the
    /// lock.
    ///
    /// At the limit the guard reports [`Loss::HeldTooLong`], and the client stops renewing the
    /// session. The lock is free when the guard is released or dropped, or else when the lease runs
    /// out. [`Session::remaining`] says how much time is left for stopping the work.
    ///
    /// This option can't be combined with [`Lock::session`], because the session's other locks
    /// would expire as well.
    pub fn max_hold(mut self, limit: Duration) -> Self {
        self.0.limits.max_hold = Some(limit);
        self
    }

    /// Limits the time without [progress](HeldLock::progress), so that work that hangs gives up the
    /// lock, however long good work may take. There is no limit by default.
    ///
    /// At the limit the guard reports [`Loss::Idle`]. The lock is free when the guard is released
    /// or dropped, or else a third of the TTL later. This option can't be combined with
    /// [`Lock::session`].
    pub fn max_idle(mut self, limit: Duration) -> Self {
        self.0.limits.max_idle = Some(limit);
        self
    }

    /// Waits as a candidate with this priority; higher is better. A waiting candidate lets
    /// candidates with a higher priority go first. To find out that a higher-priority candidate is
    /// waiting, the lock's owner calls [`LockGuard::successor`].
    ///
    /// Only a single exclusive lock can have a priority.
    pub fn priority(mut self, priority: u16) -> Self {
        self.0.priority = Some(priority);
        self
    }

    /// Returns a lock with the same settings and another name.
    pub(super) fn renamed(self, name: &[u8]) -> Self {
        Self(LockRequest { locks: vec![(copy(name), None)], ..self.0 })
    }

    pub(super) fn request(&self) -> &LockRequest {
        &self.0
    }

    /// Waits for the lock, runs `work` under it, and releases it. Drops the work as soon as the
    /// lock is lost.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let lock = client.lock("report").max_hold(std::time::Duration::from_secs(600));
    /// lock.run(|lock| async move { lock.kv().put("report/last", "done").await }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Lock::acquire`] and [`LockGuard::run`].
    pub async fn run<T, E, W>(self, work: impl FnOnce(HeldLock) -> W) -> Result<T, E>
    where
        W: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        Box::pin(self.acquire()).await?.run(work).await
    }

    /// Waits until the lock is granted. The wait survives lost connections and failed members, and
    /// the claim keeps its position in the queue. Dropping the future withdraws the claim in the
    /// background.
    ///
    /// Without [`Lock::session`], the wait also survives outages. After an outage longer than the
    /// TTL, the client claims again with a new session, at the end of the queue. It does the same
    /// if the future wasn't polled for [`max_blocking`](crate::ClientBuilder::max_blocking).
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let guard = client.lock("orders").wait(std::time::Duration::from_secs(30)).acquire().await?;
    /// guard.kv().put("last-order", "4711").await?;
    /// guard.release().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When [`Lock::wait`] runs out: [`Error::Timeout`] if others hold the lock, and
    /// [`Error::Unavailable`] if the cluster doesn't answer. [`Error::SessionLost`] if the session
    /// ended meanwhile, [`Error::NotHeld`] if the claim was released by force, and refusals.
    /// [`Error::InvalidArgument`] if the settings conflict, or a set exceeds its limits.
    pub async fn acquire(self) -> Result<LockGuard> {
        let (request, began) = (self.0, Instant::now());
        if request.session.is_some() {
            return Claimant::new(request, false, began).await?.granted().await;
        }
        let mut backoff = Backoff::new(&request.client.dispatcher().retry);
        let mut has_warned = false;
        loop {
            let claimant = match Claimant::new(request.clone(), request.is_out_of_time(began), began).await {
                Err(Error::LockHeld { .. }) => return Err(contended(&request.label())),
                Err(error @ Error::Unavailable { .. }) if request.left(began) != Some(Duration::ZERO) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, "the wait goes on");
                    }
                    sleep(backoff.pause().min(request.left(began).unwrap_or(Duration::MAX))).await;
                    continue;
                }
                claimant => claimant?,
            };
            let (session, moves) = (claimant.session.clone(), request.client.dispatcher().moves());
            match claimant.granted().await {
                Err(Error::SessionLost { .. }) if is_outage(&session, moves).await => {
                    tracing::debug!("an outage ended the waiter's session; claiming the lock again");
                }
                granted => return granted,
            }
        }
    }

    /// Takes the lock if it is free.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// match client.lock("cleanup").try_acquire().await {
    ///     Err(Error::LockHeld { .. }) => println!("another instance cleans up"),
    ///     taken => println!("cleaning up with token {}", taken?.token()),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LockHeld`] if the lock isn't free. Otherwise the same errors as [`Lock::acquire`].
    pub async fn try_acquire(self) -> Result<LockGuard> {
        Claimant::new(LockRequest { wait: None, ..self.0 }, true, Instant::now()).await?.try_once().await
    }

    /// Opens a session and claims the lock in one log entry, but doesn't wait for the grant. Use
    /// this if you need the session while you wait.
    ///
    /// As with [`Lock::session`], the wait fails if the session is lost, and the session stays open
    /// after the lock is released. However, reaching [`Lock::max_hold`] ends the session.
    ///
    /// # Errors
    /// [`Error::LockHeld`] if `only_if_free` is set and the lock isn't free, [`Error::Unavailable`]
    /// if no member answers within the client's deadline or [`Lock::wait`], and refusals.
    pub async fn begin(self, only_if_free: bool) -> Result<PendingLock> {
        let mut claimant = Claimant::new(self.0, only_if_free, Instant::now()).await?;
        claimant.own = false;
        Ok(PendingLock(claimant))
    }
}

/// Whether the session ended because of an outage or a restore, rather than because an operator
/// closed it.
async fn is_outage(session: &Session, moves: u64) -> bool {
    session.client().dispatcher().moves() != moves || (!session.is_valid() && session.lost().await == Loss::Lapsed)
}

/// A lock request whose session is already open. From [`Lock::begin`]. If this value is dropped,
/// the claim stays until the session ends.
#[derive(Debug)]
#[must_use = "a lock is taken by `acquire` or `try_acquire`"]
pub struct PendingLock(Claimant);

impl PendingLock {
    /// The session that claims the lock.
    pub fn session(&self) -> &Session {
        &self.0.session
    }

    /// Waits until the lock is granted. The time limit of [`Lock::wait`] is measured from the call
    /// of [`Lock::begin`].
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn acquire(self) -> Result<LockGuard> {
        self.0.granted().await
    }

    /// Like [`PendingLock::acquire`] for an exclusive lock, but waits as a candidate, so that the
    /// web page for operators shows the name as an election. This costs one more log entry.
    ///
    /// # Errors
    /// As [`Lock::acquire`]. After an error, the claim may stay until the session ends.
    pub async fn campaign(self) -> Result<LockGuard> {
        self.0.elected().await
    }

    /// Takes the lock only if it is available without waiting.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`].
    pub async fn try_acquire(self) -> Result<LockGuard> {
        self.0.try_once().await
    }
}
