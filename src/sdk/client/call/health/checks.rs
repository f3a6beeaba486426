//! Checks a member with a read that needs a majority. All calls share a member's running check.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::Shared};
use ringfence_proto::v1::Consistency;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until},
};

use crate::{
    call::{
        dispatcher::Dispatcher,
        health_table::{Record, Results},
    },
    wire::Address,
};

/// A member that takes longer fails the check.
const CHECK_TIME: Duration = Duration::from_millis(1500);
/// The time for a check that shares a narrow link's queue with an upload.
const UPLOAD_CHECK_TIME: Duration = Duration::from_secs(3);
/// The shortest time between a failed check and the next.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// [`Dispatcher::in_touch`] trusts a result for this long.
const RESULT_AGE_MAX: Duration = Duration::from_secs(2);

impl Dispatcher {
    pub(super) fn record(&self, address: &Address) -> Arc<Record> {
        self.local().health.record(address)
    }

    /// Whether the member has shown a majority since this time, or does so in a check. Cancel safe.
    pub(in crate::call) async fn shows_majority(self: &Arc<Self>, address: &Address, since: Instant) -> bool {
        self.record(address).has_passed_since(since) || self.check(address).await.unwrap_or(false)
    }

    /// Whether the member reaches a majority, by a recent result from after `since`, or by a new
    /// check. Cancel safe.
    pub(crate) async fn in_touch(self: &Arc<Self>, address: &Address, since: Instant) -> bool {
        let Results { passed, failed, .. } = self.record(address).results();
        if passed.max(failed).is_some_and(|last| last > since && last.elapsed() < RESULT_AGE_MAX) {
            return passed > failed;
        }
        self.check(address).await.unwrap_or(false)
    }

    /// Joins the member's running check, or begins one. The check has its own task, because a
    /// caller that is no longer polled would hold up all others.
    pub(super) fn check(self: &Arc<Self>, address: &Address) -> Shared<oneshot::Receiver<bool>> {
        let record = self.record(address);
        let mut running = record.check.lock();
        if let Some(check) = running.as_ref().filter(|check| check.peek().is_none()) {
            return check.clone();
        }
        let (report, check) = oneshot::channel();
        let check = running.insert(check.shared()).clone();
        drop(running);
        let (dispatcher, address) = (self.clone(), address.clone());
        tokio::spawn(async move {
            if let Some(failed) = record.results().failed {
                sleep_until(failed + CHECK_PAUSE).await;
            }
            let time = if dispatcher.member(&address).has_uploads() { UPLOAD_CHECK_TIME } else { CHECK_TIME };
            let sent = Instant::now();
            let has_passed =
                dispatcher.probe(&address, Consistency::Linearizable, time).await.is_ok_and(|own| own.is_some());
            record.note_check(sent, has_passed);
            record.check.lock().take();
            let _ = report.send(has_passed);
        });
        check
    }
}
