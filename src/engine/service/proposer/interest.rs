//! Tells the proposer how long a caller wants its writes, and how patient that caller is.
//!
//! A caller that has given up may have retried at another member and moved on, so its write could
//! undo later work. The transport wraps each call in an [`Interest`], which all writes of that call
//! inherit.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::time::Instant;

use super::pauses::Pauses;
use crate::limits::patience::Patience;

tokio::task_local! {
    static CURRENT: Interest;
}

/// The conditions under which a caller wants its writes. By default it always does.
#[derive(Clone, Default)]
pub struct Interest {
    /// When this member read the call, and the call's timeout.
    timeout: Option<(Instant, Duration)>,
    /// For a write in a task of its own: lives as long as the call.
    call: Option<Weak<()>>,
    pub(super) patience: Patience,
}

impl Patience {
    /// The patience of the running call.
    pub fn current() -> Self {
        CURRENT.try_with(|interest| interest.patience).unwrap_or_default()
    }

    /// Runs `work`, whose reads, writes and waits have this patience. It keeps the running call's
    /// timeout.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        Interest::current().with_patience(self).scope(work)
    }
}

impl Interest {
    /// The interest of a call that was just read, and has this timeout.
    pub fn lasting(timeout: Option<Duration>) -> Self {
        Self { timeout: timeout.map(|timeout| (Instant::now(), timeout)), ..Self::default() }
    }

    /// Replaces the default patience.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Self {
        Self { patience, ..self }
    }

    /// Runs `work`, whose writes are proposed only while the interest lasts.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// The interest of the running call.
    pub(crate) fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout.map(|(_, timeout)| timeout)
    }

    /// Ends the interest also when `call` is dropped.
    pub(crate) fn while_alive(self, call: &Arc<()>) -> Self {
        Self { call: Some(Arc::downgrade(call)), ..self }
    }

    /// Whether the call's timeout has certainly passed.
    pub(super) fn is_past_deadline(&self, now: Instant) -> bool {
        self.timeout.is_some_and(|(read, timeout)| now.saturating_duration_since(read) >= timeout)
    }

    pub(super) fn has_ended(&self, pauses: &Pauses, now: Instant) -> bool {
        let is_overdue = |(read, timeout)| now.saturating_duration_since(pauses.earliest_arrival(read)) >= timeout;
        self.call.as_ref().is_some_and(|call| call.strong_count() == 0) || self.timeout.is_some_and(is_overdue)
    }
}
