//! The state of a campaign, for health checks and request handlers.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::{joining::Joining, term::Term};
use crate::call::{Error, Token};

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
    /// The term is over, but its work has been stuck in a blocking call for over a TTL. The
    /// candidate can't campaign until that call returns.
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
    joining: Joining,
    term: Mutex<Option<Term>>,
    end: OnceLock<String>,
}

impl CampaignStatus {
    /// The present state.
    pub fn state(&self) -> CampaignState {
        let term = self.0.term.lock().clone();
        let hangs = |term: &Term| term.session().lease().holder_silence() > term.session().ttl();
        match (self.0.end.get(), term) {
            (Some(cause), _) => CampaignState::Ended { cause: cause.clone() },
            (None, Some(term)) if term.is_valid() => CampaignState::Leading { token: term.token() },
            (None, Some(term)) if hangs(&term) => CampaignState::Hung,
            (None, _) => CampaignState::Waiting,
        }
    }

    /// The present term, or `None` unless the candidate certainly leads.
    pub fn term(&self) -> Option<Term> {
        let term = self.0.term.lock().clone();
        term.filter(|term| term.is_valid())
    }

    /// The error that keeps the candidate from campaigning, such as a stale token or an outage.
    /// `None` while it leads or waits its turn.
    pub fn obstacle(&self) -> Option<Error> {
        self.0.joining.obstacle()
    }
}

/// The campaign's own side of its status. Dropping it reports the end.
#[derive(Debug, Default)]
pub(super) struct Reporter(Arc<Shared>);

impl Reporter {
    pub(super) fn status(&self) -> CampaignStatus {
        CampaignStatus(self.0.clone())
    }

    pub(super) fn joining(&self) -> &Joining {
        &self.0.joining
    }

    pub(super) fn set_term(&self, term: Option<Term>) {
        *self.0.term.lock() = term;
    }

    /// Reports the end. The first cause stays.
    pub(super) fn end(&self, cause: &str) {
        self.0.end.get_or_init(|| cause.to_owned());
        self.set_term(None);
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.end("the campaign was dropped");
    }
}
