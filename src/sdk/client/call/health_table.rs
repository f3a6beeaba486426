//! Records the last checks and heartbeats of each member, for the calls of one runtime.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{Shared, WeakShared};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::wire::Address;

#[derive(Debug, Default)]
pub(super) struct Table(Mutex<BTreeMap<Address, Arc<Record>>>);

impl Table {
    pub(super) fn record(&self, address: &Address) -> Arc<Record> {
        self.0.lock().entry(address.clone()).or_default().clone()
    }

    pub(super) fn keep_only(&self, addresses: &[Address]) {
        self.0.lock().retain(|address, _| addresses.contains(address));
    }
}

#[derive(Debug, Default)]
pub(super) struct Record {
    results: Mutex<Results>,
    /// The result of the running check.
    pub(super) check: Mutex<Option<Shared<oneshot::Receiver<bool>>>>,
    /// The verdict of the task that listens for heartbeats. The open calls own it.
    pub(super) listener: Mutex<Option<WeakShared<oneshot::Receiver<()>>>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Results {
    /// When the last heartbeat came, or the last check was sent that the member passed.
    pub(super) passed: Option<Instant>,
    pub(super) failed: Option<Instant>,
    /// The time that the network alone takes for a check.
    pub(super) fastest_check: Option<Duration>,
}

impl Record {
    pub(super) fn results(&self) -> Results {
        *self.results.lock()
    }

    pub(super) fn note_heartbeat(&self) {
        self.results.lock().passed = Some(Instant::now());
    }

    pub(super) fn note_check(&self, sent: Instant, has_passed: bool) {
        let mut results = self.results.lock();
        if has_passed {
            results.passed = results.passed.max(Some(sent));
            results.fastest_check = Some(results.fastest_check.unwrap_or(Duration::MAX).min(sent.elapsed()));
        } else {
            results.failed = Some(Instant::now());
        }
    }

    pub(super) fn has_passed_since(&self, since: Instant) -> bool {
        self.results().passed >= Some(since)
    }

    pub(super) fn has_failed_since(&self, since: Instant) -> bool {
        self.results().failed > Some(since)
    }
}
