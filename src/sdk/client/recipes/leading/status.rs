//! The state of a campaign, for health checks and request handlers.

use std::{
    future::{pending, poll_fn},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use futures::{FutureExt as _, Stream};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};

use super::{joining::Joining, term::Term};
use crate::call::{Error, Token};

/// While work outlives its term, time alone changes the state, so a reader looks this often. Work
/// that ends before the first look doesn't show as hung.
const RECHECK_PAUSE: Duration = Duration::from_millis(100);

/// A campaign's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CampaignState {
    /// The candidate waits for its turn, or for the end of an outage.
    Waiting,
    /// The candidate leads, and its work runs.
    Leading {
        /// The term's fencing token.
        token: Token,
    },
    /// The work still runs, although its term is lost, or its grace ended a TTL ago. It is in a
    /// blocking call, or may not be interrupted. The candidate can't campaign until it has ended.
    Hung,
    /// The candidate will never lead again.
    Ended {
        /// Says why, for people.
        cause: String,
    },
}

/// Shows a campaign to other tasks. From [`Candidate::status`](crate::Candidate::status). Cheap to
/// clone. It sends no requests, and doesn't keep the campaign alive.
#[derive(Clone, Debug)]
pub struct CampaignStatus(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    election: String,
    joining: Joining,
    work: Mutex<Option<Work>>,
    last_error: Mutex<Option<String>>,
    end: OnceLock<String>,
    /// Tells of the start and the end of each term's work, and of the campaign's end.
    changed: Notify,
}

/// The work of a term, until it has returned or was dropped.
#[derive(Clone, Debug)]
struct Work {
    term: Term,
    /// False while the work is at an `await` at which a loss drops it.
    outlasts_loss: bool,
    grace_ended: Option<Instant>,
}

impl Work {
    fn state(&self) -> CampaignState {
        let Self { term, outlasts_loss, grace_ended } = self;
        let ttl = term.session().ttl();
        // The candidate keeps its claim after the grace, so no other can lead.
        let is_late = grace_ended.is_some_and(|ended| ended.elapsed() < ttl) && term.claim_loss().is_none();
        if term.is_valid() || is_late {
            CampaignState::Leading { token: term.token() }
        } else if *outlasts_loss || term.session().lease().holder_silence() > ttl {
            CampaignState::Hung
        } else {
            CampaignState::Waiting
        }
    }
}

impl Shared {
    fn work(&self) -> Option<Work> {
        self.work.lock().clone()
    }
}

impl CampaignStatus {
    /// The present state.
    pub fn state(&self) -> CampaignState {
        let work = self.0.work();
        match self.0.end.get() {
            Some(cause) => CampaignState::Ended { cause: cause.clone() },
            None => work.map_or(CampaignState::Waiting, |work| work.state()),
        }
    }

    /// Streams the present state and each change. A slow reader sees only the newest state.
    ///
    /// ```no_run
    /// # async fn example(status: ringfence_client::CampaignStatus) {
    /// let mut changes = status.changes();
    /// while let Some(state) = changes.next().await {
    ///     println!("{state:?}");
    /// }
    /// # }
    /// ```
    pub fn changes(&self) -> CampaignChanges {
        CampaignChanges { status: self.clone(), last: None }
    }

    /// The present term, or `None` unless the candidate certainly leads.
    pub fn term(&self) -> Option<Term> {
        self.0.work().map(|work| work.term).filter(|term| term.is_valid())
    }

    /// The text of the last error or panic of the work, with its causes. It stays while the
    /// candidate leads again.
    pub fn last_error(&self) -> Option<String> {
        self.0.last_error.lock().clone()
    }

    /// The error that keeps the candidate from campaigning, such as a stale token or an outage.
    /// `None` while it leads or waits its turn.
    pub fn obstacle(&self) -> Option<Error> {
        self.0.joining.obstacle()
    }
}

/// A stream of a campaign's states. From [`CampaignStatus::changes`].
#[derive(Debug)]
pub struct CampaignChanges {
    status: CampaignStatus,
    last: Option<CampaignState>,
}

impl CampaignChanges {
    /// Returns the present state first, and then each state that differs from the last one
    /// returned. Returns `None` after [`CampaignState::Ended`]. Cancel safe.
    pub async fn next(&mut self) -> Option<CampaignState> {
        if matches!(self.last, Some(CampaignState::Ended { .. })) {
            return None;
        }
        let shared = &self.status.0;
        loop {
            let changed = shared.changed.notified();
            let state = self.status.state();
            if self.last.as_ref() != Some(&state) {
                return Some(self.last.insert(state).clone());
            }
            let outlived = async {
                let Some(work) = shared.work() else { return pending().await };
                work.term.lost().await;
                sleep(RECHECK_PAUSE).await;
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = outlived => {}
            }
        }
    }

    /// Converts this into a [`futures::Stream`] of the same states.
    pub fn into_stream(self) -> impl Stream<Item = CampaignState> {
        futures::stream::unfold(self, |mut changes| async move {
            let state = changes.next().await?;
            Some((state, changes))
        })
    }
}

/// The campaign's own side of its status. Dropping it reports the end.
#[derive(Debug)]
pub(super) struct Reporter(Arc<Shared>);

impl Reporter {
    pub(super) fn new(election: String) -> Self {
        Self(Arc::new(Shared { election, ..Shared::default() }))
    }

    pub(super) fn status(&self) -> CampaignStatus {
        CampaignStatus(self.0.clone())
    }

    pub(super) fn joining(&self) -> &Joining {
        &self.0.joining
    }

    pub(super) fn set_term(&self, term: Option<Term>) {
        *self.0.work.lock() = term.map(|term| Work { term, outlasts_loss: false, grace_ended: None });
        self.0.changed.notify_waiters();
    }

    /// Awaits `work`, which a loss drops at its next `await` if it `is_interrupted`.
    pub(super) async fn running<W: Future + Unpin>(&self, mut work: W, is_interrupted: bool) -> W::Output {
        let polled = poll_fn(|context| {
            self.update(|work| work.outlasts_loss = true);
            let polled = work.poll_unpin(context);
            self.update(|work| work.outlasts_loss = !is_interrupted);
            polled
        });
        polled.await
    }

    pub(super) fn end_grace(&self) {
        self.update(|work| work.grace_ended = Some(Instant::now()));
    }

    fn update(&self, change: impl FnOnce(&mut Work)) {
        self.0.work.lock().as_mut().map(change);
    }

    pub(super) fn set_last_error(&self, text: &str) {
        *self.0.last_error.lock() = Some(text.to_owned());
    }

    /// Reports that the application has ended the campaign.
    pub(super) fn stop(&self, cause: &str) {
        if self.end(cause) {
            tracing::info!(election = ?self.0.election, cause, "the campaign has ended");
        }
    }

    pub(super) fn fail(&self, error: &str) {
        if self.end(error) {
            tracing::error!(election = ?self.0.election, %error, "the campaign has ended");
        }
    }

    /// Returns false if the campaign had ended before. The first cause stays.
    fn end(&self, cause: &str) -> bool {
        let is_first = self.0.end.set(cause.to_owned()).is_ok();
        self.set_term(None);
        is_first
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.stop("the campaign was dropped");
    }
}
