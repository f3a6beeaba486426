//! Describes the locks that a caller asks for, and builds the protocol messages that request them.

use std::time::Duration;

use bytes::Bytes;
use ringfence_proto::{claims::check_set, v1};
use tokio::time::Instant;

use super::queue::unanswered;
use crate::{
    api::{LockMode, lock_mode},
    call::{Error, Result, SessionId},
    session::{Client, HoldLimits, Session, SessionOptions},
};

/// If less than this time is left of a wait, the client only takes the lock if it is free, and
/// doesn't queue. A member needs about this long to make a claim, so a shorter wait would report a
/// free lock as contended.
const QUEUE_TIME_MIN: Duration = Duration::from_millis(5);

/// The settings of a [`Lock`](crate::Lock).
#[derive(Clone, Debug)]
pub(super) struct LockRequest {
    pub(super) client: Client,
    /// The locks' names, in the order that the caller gave. A name whose mode is `None` uses the
    /// field `mode`.
    pub(super) locks: Vec<(Bytes, Option<LockMode>)>,
    pub(super) mode: LockMode,
    pub(super) session: Option<Session>,
    pub(super) options: SessionOptions,
    pub(super) value: Bytes,
    pub(super) wait: Option<Duration>,
    pub(super) limits: HoldLimits,
    pub(super) priority: Option<u16>,
}

impl LockRequest {
    /// Refuses settings that don't fit together.
    pub(super) fn check(&self) -> Result<()> {
        let invalid = |message: &str| Err(Error::InvalidArgument { message: message.to_owned() });
        if self.is_set() {
            let names = self.locks.iter().map(|(name, _)| &name[..]);
            check_set(names, &self.value).map_err(|message| Error::InvalidArgument { message })?;
        }
        for (option, limit) in [("max_hold", self.limits.max_hold), ("max_idle", self.limits.max_idle)] {
            if limit == Some(Duration::ZERO) {
                return invalid(&format!("{option} must be longer than 0; leave it out to hold without a limit"));
            }
            if limit.is_some() && self.session.is_some() {
                let harm = "would end a shared session's other locks too";
                return invalid(&format!("{option} {harm}; give this lock its own session"));
            }
        }
        let is_exclusive = matches!(&self.locks[..], [(_, mode)] if mode.unwrap_or(self.mode) == LockMode::Exclusive);
        if self.priority.is_some() && !is_exclusive {
            return invalid("a priority needs one exclusive lock; sets, shared locks and semaphores can't have one");
        }
        Ok(())
    }

    /// Whether the request needs the RPCs for lock sets. A single lock uses RPCs that all server
    /// versions have.
    pub(super) fn is_set(&self) -> bool {
        self.locks.len() != 1
    }

    /// The time that remains until the wait's limit, or `None` if the wait has no limit.
    pub(super) fn left(&self, began: Instant) -> Option<Duration> {
        self.wait.map(|wait| wait.saturating_sub(began.elapsed()))
    }

    pub(super) fn is_out_of_time(&self, began: Instant) -> bool {
        self.left(began).is_some_and(|left| left < QUEUE_TIME_MIN)
    }

    /// The locks' names for error messages, such as `a + b`.
    pub(super) fn label(&self) -> Bytes {
        match &self.locks[..] {
            [(name, _)] => name.clone(),
            locks => locks.iter().map(|(name, _)| &name[..]).collect::<Vec<_>>().join(&b" + "[..]).into(),
        }
    }

    /// Adds the locks' names to an error's message.
    pub(super) fn named(&self, error: Error) -> Error {
        match error {
            Error::Unavailable { message } => unanswered(&self.label(), &message),
            Error::LockHeld { message } => {
                Error::LockHeld { message: format!("{:?}: {message}", String::from_utf8_lossy(&self.label())) }
            }
            other => other,
        }
    }

    fn members(&self) -> impl Iterator<Item = v1::LockSetMember> {
        self.locks.iter().map(|(name, mode)| {
            let (mode, permits) = lock_mode(mode.unwrap_or(self.mode));
            v1::LockSetMember { name: name.clone(), mode: mode.into(), permits }
        })
    }

    /// Builds the first attempt's request for a single lock, without a time limit.
    pub(super) fn single(&self, session_id: SessionId, suffix: &Bytes) -> v1::LockAcquireRequest {
        let v1::LockSetMember { name, mode, permits } = self.members().next().unwrap_or_default();
        let (suffix, value) = (suffix.clone(), self.value.clone());
        v1::LockAcquireRequest { name, session_id, suffix, mode, permits, value, attempt: 1, ..Default::default() }
    }

    /// Builds the first attempt's request for a set, without a time limit.
    pub(super) fn set(&self, session_id: SessionId, suffix: &Bytes) -> v1::LockAcquireAllRequest {
        let (locks, suffix, value) = (self.members().collect(), suffix.clone(), self.value.clone());
        v1::LockAcquireAllRequest { session_id, suffix, locks, value, attempt: 1, ..Default::default() }
    }
}
