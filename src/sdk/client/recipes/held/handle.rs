//! The state of a held lock, which its guard and its work share.

use std::{
    future::{pending, poll_fn},
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

use futures::future::select_all;
use parking_lot::Mutex;
use ringfence_proto::v1::JobOutcome;

use super::{
    end::JobEnd,
    revocation::{Bookmark, deleted},
};
use crate::{
    api::Claim,
    call::{Error, Result, Token},
    recipes::observable::Observable,
    session::{Loss, Session},
};

/// The `tracing` target of the warning about a lost lock, for programs that report losses
/// themselves.
pub const LOSS_LOG_TARGET: &str = "ringfence_client::loss";

/// A held lock, as the work under it sees it. From [`Lock::run`](crate::Lock::run). A
/// [`LockGuard`](crate::LockGuard) and a [`Term`](crate::Term) have its methods too.
///
/// Cheap to clone, so give one to each task. A clone doesn't keep the lock: after the release, its
/// checks and writes fail.
#[derive(Clone, Debug)]
pub struct HeldLock(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    session: Session,
    /// The granted claims; never empty.
    claims: Vec<Claim>,
    /// One for each claim.
    bookmarks: Vec<Bookmark>,
    /// An end that the lease doesn't show, such as the release.
    end: Observable<Option<Loss>>,
    is_handing_over: Observable<bool>,
    /// The work has seen the hand-over's notice, so its further writes save its state.
    has_seen_notice: AtomicBool,
    /// The last such write hasn't succeeded.
    is_unsaved: AtomicBool,
    /// One task watches the claims for as long as they are held, so other waits need no watch.
    is_watched: AtomicBool,
    has_logged_loss: AtomicBool,
    /// How the work has ended, for the lock's history.
    outcome: Mutex<Option<JobOutcome>>,
    /// The fence's SQL for each kind of database. Drivers' futures borrow it from here.
    fences: [OnceLock<String>; 2],
}

impl HeldLock {
    pub(super) fn new(session: Session, claims: Vec<Claim>) -> Self {
        Self(Arc::new(Shared {
            session,
            bookmarks: claims.iter().map(|_| Bookmark::new()).collect(),
            claims,
            end: Observable::new(None),
            is_handing_over: Observable::new(false),
            has_seen_notice: AtomicBool::new(false),
            is_unsaved: AtomicBool::new(false),
            is_watched: AtomicBool::new(false),
            has_logged_loss: AtomicBool::new(false),
            outcome: Mutex::default(),
            fences: Default::default(),
        }))
    }

    /// Says how the work has ended. The release passes the last report on to the lock's history.
    #[doc(hidden)]
    pub fn report(&self, end: JobEnd) {
        *self.0.outcome.lock() = end.outcome();
    }

    pub(super) fn outcome(&self) -> Option<JobOutcome> {
        *self.0.outcome.lock()
    }

    /// The fencing token: give it to the resource that the lock protects. For a set of locks, this
    /// is the first lock's token; see [`HeldLock::token_of`].
    pub fn token(&self) -> Token {
        self.claim().token
    }

    /// The fencing token of the lock with this name, or `None` if this hold doesn't include that
    /// lock.
    pub fn token_of(&self, name: impl AsRef<[u8]>) -> Option<Token> {
        self.0.claims.iter().find(|claim| claim.name == name.as_ref()).map(|claim| claim.token)
    }

    /// The claim as it was granted. For a set of locks, this is the first lock's claim.
    pub fn claim(&self) -> &Claim {
        &self.0.claims[0]
    }

    /// The claims as they were granted, in the order of their names.
    pub fn claims(&self) -> &[Claim] {
        &self.0.claims
    }

    /// The session that holds the lock.
    pub fn session(&self) -> &Session {
        &self.0.session
    }

    /// Whether the lock is certainly still held, provided that clock drift is within the allowance.
    /// The lock is held if the session is valid, the hold is within its limits, and the client
    /// hasn't noticed a forced release. The client notices that at once while a task awaits
    /// [`HeldLock::lost`], and otherwise at the next renewal.
    /// Sends no request.
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// How much longer the lock is certainly held, even if no further renewal succeeds.
    pub fn remaining(&self) -> Duration {
        match self.loss() {
            Some(_) => Duration::ZERO,
            None => self.session().remaining().min(self.session().lease().until_limit().unwrap_or(Duration::MAX)),
        }
    }

    /// How the hold has ended, or `None` while [`HeldLock::is_valid`] is true. Sends no request.
    pub fn loss(&self) -> Option<Loss> {
        self.recorded_end().or_else(|| self.claim_loss()).inspect(|loss| self.log_loss(*loss))
    }

    /// How the claim may have ended in the cluster. That can be later than the hold's end.
    pub(crate) fn claim_loss(&self) -> Option<Loss> {
        let lease = self.session().lease();
        let is_gone = || self.bookmarks().any(|(claim, bookmark)| bookmark.is_gone(self.session(), claim));
        lease.limit_reached().or_else(|| lease.over()).or_else(|| is_gone().then_some(Loss::Revoked))
    }

    /// Fails if the work must stop. Sends no request, so blocking code can call it between steps.
    /// It counts as [progress](HeldLock::progress).
    ///
    /// # Errors
    /// [`Error::NotHeld`] after a loss. [`Error::HandedOver`] if a leader must give way.
    pub fn check(&self) -> Result<()> {
        self.progress();
        self.require_held()?;
        if self.0.is_handing_over.get() { Err(self.notice()) } else { Ok(()) }
    }

    /// Starts the time of [`max_idle`](crate::Lock::max_idle) again. So do `check` and a fence that
    /// succeeds. The time in `sleep`, `proclaim` and the calls of `kv` never counts as idle.
    /// `is_valid` and `lost` are no progress, so other tasks can observe the lock with them.
    pub fn progress(&self) {
        self.session().lease().note_progress(0);
    }

    /// Awaits a sleep or a request, whose time doesn't count as idle. Public only for the packages
    /// of other languages.
    #[doc(hidden)]
    pub async fn not_idle<T>(&self, wait: impl Future<Output = T> + Unpin) -> T {
        struct Pause<'a>(&'a Session);

        impl Drop for Pause<'_> {
            fn drop(&mut self) {
                self.0.lease().note_progress(-1);
            }
        }

        self.session().lease().note_progress(1);
        let _pause = Pause(self.session());
        wait.await
    }

    /// Waits until the lock is lost, because its session ended, it was released by force, or it
    /// has reached a limit. A set counts as lost as soon as one of its locks is lost. The set's
    /// other locks stay held until the guard is released or dropped. Cancel safe.
    pub async fn lost(&self) -> Loss {
        self.ended(!self.0.is_watched.load(Ordering::Relaxed)).await
    }

    /// Waits until the work must stop, and returns the error of [`HeldLock::check`]. Cancel safe.
    pub async fn stopping(&self) -> Error {
        tokio::select! {
            biased;
            loss = self.lost() => self.error(loss),
            () = self.0.is_handing_over.until(|is_handing_over| is_handing_over.then_some(())) => self.notice(),
        }
    }

    /// Sleeps, unless the work must stop. Cancel safe.
    ///
    /// # Errors
    /// As [`HeldLock::check`], as soon as that would fail.
    pub async fn sleep(&self, duration: Duration) -> Result<()> {
        let slept = pin!(tokio::time::timeout(duration, self.stopping()));
        self.not_idle(slept).await.map_or_else(|_| self.check(), Err)
    }

    /// Runs `work`, and drops it when the lock is lost or released. Use it in tasks that the work
    /// under a lock spawns, because those would otherwise go on.
    ///
    /// # Errors
    /// [`Error::NotHeld`] unless the lock was held until `work` had ended.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = pin!(work);
        // After a pause of the process, the work may wake before the lease's timer has fired.
        let checked = poll_fn(|context| match self.require_held() {
            Ok(()) => work.as_mut().poll(context).map(Ok),
            Err(error) => Poll::Ready(Err(error)),
        });
        tokio::select! {
            biased;
            loss = self.lost() => Err(self.error(loss)),
            output = checked => self.require_held().and(output),
        }
    }

    /// Makes a request that depends on the lock, and stops waiting for it at a loss.
    pub(crate) async fn request<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        self.require_held()?;
        let answer = tokio::select! {
            biased;
            answer = self.not_idle(Box::pin(request)) => answer,
            loss = self.ended(false) => return Err(self.error(loss)),
        };
        answer.map_err(|error| match error {
            Error::NotHeld { .. } => self.error(self.end(Loss::Revoked)),
            Error::SessionLost { session } if session == self.session().id() => self.error(self.end(Loss::Revoked)),
            other => self.require_held().err().unwrap_or(other),
        })
    }

    /// Like [`HeldLock::lost`], on behalf of all clones. The caller must keep awaiting it.
    pub(crate) async fn watch(&self) -> Loss {
        self.0.is_watched.store(true, Ordering::Relaxed);
        self.ended(true).await
    }

    /// Waits for the hold's end. Without `opens_watch`, a forced release shows at the next renewal.
    async fn ended(&self, opens_watch: bool) -> Loss {
        let session = self.session();
        let mut revocations = Vec::new();
        for (claim, bookmark) in self.bookmarks() {
            revocations.push(Box::pin(async move {
                let watched = async {
                    if opens_watch { Box::pin(deleted(session, claim, bookmark)).await } else { pending().await }
                };
                tokio::select! {
                    biased;
                    () = bookmark.gone(session, claim) => {}
                    () = watched => {}
                }
            }));
        }
        let loss = tokio::select! {
            biased;
            loss = self.0.end.until(|end| end) => loss,
            loss = session.lease().lost_or_limited() => loss,
            _ = select_all(revocations) => self.end(Loss::Revoked),
        };
        self.log_loss(loss);
        loss
    }

    /// Ends the hold for all clones. Returns `how`, unless the hold had ended before.
    pub(crate) fn end(&self, how: Loss) -> Loss {
        let loss = self.loss().unwrap_or(how);
        self.0.end.set(Some(loss));
        self.log_loss(loss);
        loss
    }

    pub(super) fn recorded_end(&self) -> Option<Loss> {
        self.0.end.get()
    }

    pub(crate) fn begin_hand_over(&self) {
        self.0.is_handing_over.set(true);
    }

    fn notice(&self) -> Error {
        self.0.has_seen_notice.store(true, Ordering::Relaxed);
        Error::HandedOver { token: self.token() }
    }

    /// Awaits a write. One that fails or is dropped after the notice leaves the work unsaved.
    pub(super) async fn saving<T>(&self, write: impl Future<Output = Result<T>> + Unpin) -> Result<T> {
        let Shared { has_seen_notice, is_unsaved, .. } = &*self.0;
        is_unsaved.store(has_seen_notice.load(Ordering::Relaxed), Ordering::Relaxed);
        write.await.inspect(|_| is_unsaved.store(false, Ordering::Relaxed))
    }

    pub(crate) fn is_unsaved(&self) -> bool {
        self.0.is_unsaved.load(Ordering::Relaxed)
    }

    pub(crate) fn require_held(&self) -> Result<()> {
        self.loss().map_or(Ok(()), |loss| Err(self.error(loss)))
    }

    pub(super) fn error(&self, loss: Loss) -> Error {
        Error::NotHeld { token: self.token(), message: format!("the lock {:?} is gone: {loss}", self.label()) }
    }

    pub(super) fn log_loss(&self, loss: Loss) {
        if loss != Loss::Closed && !self.0.has_logged_loss.swap(true, Ordering::Relaxed) {
            tracing::warn!(target: LOSS_LOG_TARGET, lock = ?self.label(), token = self.token(), "a lock was lost: {loss}");
        }
    }

    /// The locks' names for messages, such as `a + b`.
    pub(crate) fn label(&self) -> String {
        self.claims().iter().map(|claim| String::from_utf8_lossy(&claim.name)).collect::<Vec<_>>().join(" + ")
    }

    fn bookmarks(&self) -> impl Iterator<Item = (&Claim, &Bookmark)> {
        self.0.claims.iter().zip(&self.0.bookmarks)
    }

    pub(super) async fn refusal(&self) -> Error {
        self.0.bookmarks[0].refusal.until(|refusal| refusal).await
    }

    pub(crate) fn fences(&self) -> &[OnceLock<String>; 2] {
        &self.0.fences
    }
}
