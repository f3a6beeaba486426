//! The times of the next renewals. The renewer asks for the earliest one after every command and
//! answer, so that question must not visit each session.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::call::SessionId;

#[derive(Default)]
pub(super) struct Schedule {
    by_session: BTreeMap<SessionId, Instant>,
    by_time: BTreeSet<(Instant, SessionId)>,
}

impl Schedule {
    pub(super) fn set(&mut self, session: SessionId, due: Instant) {
        self.remove(session);
        self.by_session.insert(session, due);
        self.by_time.insert((due, session));
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        if let Some(due) = self.by_session.remove(&session) {
            self.by_time.remove(&(due, session));
        }
    }

    pub(super) fn earliest(&self) -> Option<Instant> {
        self.by_time.first().map(|(due, _)| *due)
    }

    pub(super) fn is_due(&self, session: SessionId, by: Instant) -> bool {
        self.by_session.get(&session).is_some_and(|due| *due <= by)
    }
}
