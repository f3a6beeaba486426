//! Sessions, which the client renews in the background.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_proto::v1;
use tokio::{
    sync::{Notify, Semaphore, SemaphorePermit, oneshot},
    time::{Instant, timeout},
};

use super::{
    cleanup::{Cleanup, CleanupGuard},
    client::Client,
    commands::RenewerCommand,
    lease::Lease,
    loss::Loss,
    numbers::Numbers,
};
use crate::{
    call::{Error, Failure, Moment, Pulse, Result, Safety, SessionId},
    wire::millis,
};

/// Maximum number of writes in flight for one session. This is half the number of replies that the
/// cluster remembers for a session.
const WRITES_IN_FLIGHT_MAX: usize = 32;

/// How to open a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionOptions {
    pub(super) ttl: Duration,
    owner: String,
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self { ttl: Duration::from_secs(10), owner: String::new() }
    }
}

impl SessionOptions {
    /// Creates the default options: the TTL is 10 s, and the owner is this program's name and
    /// process id.
    pub fn new() -> Self {
        Self::default()
    }

    /// How long the session outlives its last renewal: at least 500 ms.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Describes the client for operators: host, program, process. At most 256 bytes.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.owner = owner.into();
        self
    }

    pub(super) fn request(&self) -> v1::SessionOpenRequest {
        let owner = if self.owner.is_empty() { default_owner() } else { self.owner.clone() };
        v1::SessionOpenRequest { ttl_ms: millis(self.ttl), owner, claim: None }
    }
}

/// A session that renews itself until it is closed, dropped or lost. Cheap to clone. When the last
/// clone is dropped, the session is closed in the background. To be sure that the session is closed
/// before the program exits, call [`Session::close`].
///
/// The client tracks the session's lease locally: see [`Session::remaining`]. Once the client
/// considers a session over, the session never becomes valid again.
#[derive(Clone, Debug)]
pub struct Session {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    client: Client,
    lease: Arc<Lease>,
    numbers: Mutex<Numbers>,
    /// Wakes the writes that wait for a slower one, whose number the cluster must not forget.
    write_ended: Notify,
    writes: Semaphore,
    /// The close request was sent or queued, or the session was left to expire.
    closed: AtomicBool,
    /// How many releases of the session's claims were left to the background.
    releases_queued: Arc<AtomicU64>,
    /// How many of those are known to have been sent.
    releases_flushed: AtomicU64,
}

impl Client {
    /// Opens a session, which renews itself from then on.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let session = client.open_session(SessionOptions::new().owner("web 3")).await?;
    /// let bound = PutOptions::new().bind(&session); // The key is deleted with the session.
    /// session.kv().put_with("services/web/3", "10.0.0.3:80", bound).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Refusals `TTL_OUT_OF_RANGE`, `LIMIT_EXCEEDED`; [`Error::Unavailable`].
    pub async fn open_session(&self, options: SessionOptions) -> Result<Session> {
        self.open_session_within(&options, None).await
    }

    /// Opens a session as part of a wait. `left` is the time that remains of that wait.
    pub(crate) async fn open_session_within(
        &self,
        options: &SessionOptions,
        left: Option<Duration>,
    ) -> Result<Session> {
        self.require_renewer()?;
        // A retry may leave an unused session behind, which expires by itself.
        let plan = self.write("open session", Safety::Idempotent).within(left);
        let answer = self.call(plan, options.request()).await.map_err(not_opened)?;
        Ok(self.adopt(answer.body.session_id, answer.body.ttl_ms, answer.sent))
    }

    /// Starts renewing a session that was just opened. `sent` is when the request to open it was
    /// sent.
    pub(super) fn adopt(&self, id: SessionId, ttl_ms: u64, sent: Moment) -> Session {
        Session {
            inner: Arc::new(Inner {
                client: self.clone(),
                lease: self.begin_lease(id, ttl_ms, sent, self.pulses()),
                numbers: Mutex::default(),
                write_ended: Notify::new(),
                writes: Semaphore::new(WRITES_IN_FLIGHT_MAX),
                closed: AtomicBool::new(false),
                releases_queued: Arc::default(),
                releases_flushed: AtomicU64::new(0),
            }),
        }
    }

    /// Has the renewer keep the session alive, for as long as one of the `pulses` answers.
    pub(super) fn begin_lease(&self, id: SessionId, ttl_ms: u64, sent: Moment, pulses: Vec<Weak<Pulse>>) -> Arc<Lease> {
        let lease = Arc::new(Lease::new(id, Duration::from_millis(ttl_ms), sent));
        lease.set_pulses(pulses);
        #[cfg(madsim)]
        crate::call::report_renewal(id, lease.ttl, sent, lease.remaining());
        self.send_to_renewer(RenewerCommand::Begin(lease.clone()));
        lease
    }
}

/// Converts a failure to open a session. An unknown outcome becomes `Unavailable`: even if a
/// session was opened, the caller can't use it, and can safely try again.
pub(super) fn not_opened(failure: Failure) -> Error {
    match failure.error {
        Error::Unknown { message } => Error::Unavailable { message },
        other => other,
    }
}

impl Session {
    /// The session's id. Any client that knows the id can act for the session.
    pub fn id(&self) -> SessionId {
        self.inner.lease.id
    }

    /// The session's TTL.
    pub fn ttl(&self) -> Duration {
        self.inner.lease.ttl
    }

    /// The client that opened the session.
    pub fn client(&self) -> &Client {
        &self.inner.client
    }

    /// How long the session is certainly alive without another renewal; zero once it is over.
    ///
    /// The lease starts when the last acknowledged renewal was sent. Time is measured on a
    /// monotonic clock. If the system has a clock that keeps running while the machine is
    /// suspended, the client uses that clock too. The client subtracts an allowance for clock
    /// drift: 1 % of the TTL, at least 5 ms.
    pub fn remaining(&self) -> Duration {
        self.inner.lease.remaining()
    }

    /// Whether [`Session::remaining`] is above zero.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Renews the session now, and waits until the renewal is acknowledged: [`Session::remaining`]
    /// is then nearly a whole TTL. Sessions renew themselves, so you need this call only to start
    /// long work with a full lease, or to check that the cluster is reachable.
    ///
    /// A renewal must be committed to the Raft log. If there are many sessions, a member may delay
    /// renewals in order to batch them, by up to a tenth of the shortest TTL and at most half a
    /// second. The call retries until the session is over; there is no other deadline. Cancel safe.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if the session is over, or ends before a renewal is acknowledged.
    pub async fn renew(&self) -> Result<()> {
        let lost = || Error::SessionLost { session: self.id() };
        if !self.is_valid() {
            return Err(lost());
        }
        let (done, acknowledged) = oneshot::channel();
        self.inner.client.send_to_renewer(RenewerCommand::Renew(self.id(), done));
        tokio::select! {
            biased;
            answer = acknowledged => answer.map_err(|_| lost()),
            _ = self.lost() => Err(lost()),
        }
    }

    /// Waits until the session is over. If renewals fail, this returns no later than the earliest
    /// time at which the cluster could expire the session. Cancel safe.
    pub async fn lost(&self) -> Loss {
        self.inner.lease.lost().await
    }

    /// Closes the session, which deletes its keys and claims. Closing again does nothing. For this
    /// client the session ends as soon as this is called, even if the call fails. If the cluster is
    /// unreachable, the client retries in the background; at worst the session expires.
    ///
    /// # Errors
    /// [`Error::Unavailable`], [`Error::Unknown`] or [`Error::Timeout`] if the cluster could not be
    /// reached.
    pub async fn close(&self) -> Result<()> {
        match self.close_counting(None).await {
            Ok(_) | Err(Error::SessionLost { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Simulates a crash: stops renewing without closing the session. The lease runs out in the
    /// client, then in the cluster.
    #[cfg(madsim)]
    pub fn abandon(&self) {
        self.leave();
    }

    pub(crate) fn lease(&self) -> &Lease {
        &self.inner.lease
    }

    /// Stops renewing the session without closing it, so that it expires after its TTL.
    pub(crate) fn leave(&self) {
        if !self.inner.closed.swap(true, Ordering::Relaxed) {
            self.inner.client.send_to_renewer(RenewerCommand::Stop(self.id()));
        }
    }

    /// Whether the session was closed or left to expire. In both cases its claims need no separate
    /// release.
    pub(crate) fn is_closed(&self) -> bool {
        self.inner.closed.load(Ordering::Relaxed)
    }

    /// Closes the session, and returns the number of deleted keys, or `None` if the session was
    /// already closed.
    pub(crate) async fn close_counting(&self, outcome: Option<v1::JobOutcome>) -> Result<Option<u64>> {
        let inner = &self.inner;
        inner.lease.end(Loss::Closed);
        if inner.closed.swap(true, Ordering::Relaxed) {
            return Ok(None);
        }
        inner.client.send_to_renewer(RenewerCommand::Stop(self.id()));
        // Closes the session in the background if this call fails or is cancelled.
        let mut guard = inner.client.clean_up_later(inner.closing(outcome));
        let request = v1::SessionCloseRequest { session_id: self.id(), outcome };
        let plan = inner.client.write("close session", Safety::Idempotent).about(self.id(), 0);
        let closed = inner.client.dispatcher().release(plan, request, inner.lease.remark()).await;
        if matches!(closed, Ok(_) | Err(Failure { error: Error::SessionLost { .. }, .. })) {
            guard.disarm();
        }
        match closed {
            Ok(answer) => Ok(Some(answer.body.deleted)),
            Err(Failure { error: Error::SessionLost { .. }, repeated: true }) => Ok(None),
            Err(failure) => Err(failure.error),
        }
    }

    /// Ends the lease now, and closes the session in the background.
    pub(crate) fn close_soon(&self, outcome: Option<v1::JobOutcome>) {
        self.inner.close_soon(outcome);
    }

    /// Returns the cleanup that withdraws this session's claim on `name`. The claim may not have
    /// reached the cluster yet.
    pub(crate) fn withdrawal(&self, name: &Bytes, suffix: &Bytes) -> Cleanup {
        Cleanup::Withdraw {
            name: name.clone(),
            session: self.id(),
            suffix: suffix.clone(),
            cause: self.lease().remark(),
        }
    }

    /// Returns a guard that queues the release of one of this session's claims when it is dropped.
    pub(crate) fn release_later(&self, cleanup: Cleanup) -> CleanupGuard {
        self.client().clean_up_later(cleanup).counted(self.inner.releases_queued.clone())
    }

    /// Waits for the releases that such guards have queued, at most until `deadline`.
    pub(crate) async fn flush_releases(&self, deadline: Instant) {
        let Inner { client, releases_queued, releases_flushed, .. } = &*self.inner;
        let queued = releases_queued.load(Ordering::Acquire);
        let left = deadline.saturating_duration_since(Instant::now());
        if releases_flushed.load(Ordering::Relaxed) < queued && timeout(left, client.flush_cleanups()).await.is_ok() {
            releases_flushed.fetch_max(queued, Ordering::Relaxed);
        }
    }

    /// Takes the next sequence number, and a permit to hold while the write is in flight.
    pub(crate) async fn number_write(&self) -> Result<WriteNumber<'_>> {
        let lost = Error::SessionLost { session: self.id() };
        let permit = self.inner.writes.acquire().await.map_err(|_| lost.clone())?;
        loop {
            let ended = self.inner.write_ended.notified();
            if !self.is_valid() {
                return Err(lost);
            }
            if let Some(sequence) = self.inner.numbers.lock().take() {
                let id = v1::RequestId { session_id: self.id(), sequence, write_id: 0 };
                return Ok(WriteNumber { id, session: &self.inner, _permit: permit });
            }
            tokio::select! {
                biased;
                () = ended => {}
                _ = self.lost() => {}
            }
        }
    }
}

/// The sequence number of a write in flight. The cluster uses the number to recognize retries.
pub(crate) struct WriteNumber<'a> {
    pub(crate) id: v1::RequestId,
    session: &'a Inner,
    _permit: SemaphorePermit<'a>,
}

impl Drop for WriteNumber<'_> {
    fn drop(&mut self) {
        self.session.numbers.lock().end(self.id.sequence);
        self.session.write_ended.notify_waiters();
    }
}

impl Inner {
    fn closing(&self, outcome: Option<v1::JobOutcome>) -> Cleanup {
        Cleanup::Close { session: self.lease.id, ttl: self.lease.ttl, cause: self.lease.remark(), outcome }
    }

    fn close_soon(&self, outcome: Option<v1::JobOutcome>) {
        self.lease.end(Loss::Closed);
        if !self.closed.swap(true, Ordering::Relaxed) {
            self.client.send_to_renewer(RenewerCommand::Stop(self.lease.id));
            drop(self.client.clean_up_later(self.closing(outcome)));
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close_soon(None);
    }
}

/// Describes this program by its name, its process id and its host.
#[cfg(not(madsim))]
pub(super) fn default_owner() -> String {
    let program = std::env::args_os().next().unwrap_or_default();
    let program = std::path::Path::new(&program);
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let name: String = name.chars().take(40).collect();
    static HOST: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let host = hostname::get().unwrap_or_default();
        let host: String = host.to_string_lossy().chars().filter(char::is_ascii_graphic).take(64).collect();
        if host.is_empty() { host } else { format!(" on {host}") }
    });
    format!("{name} (process {}){}", std::process::id(), *HOST)
}

/// Returns a fixed owner, because in simulation nothing may depend on the process.
#[cfg(madsim)]
pub(super) fn default_owner() -> String {
    "simulated".to_owned()
}
