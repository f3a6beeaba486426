//! Health checks for calls that stay open.
//!
//! A wait or a watch may be open on a member that hangs or is partitioned, and the call itself
//! shows no sign of that. So the client regularly checks that member with a read that needs a
//! quorum. All of a client's open calls share the results. If a member fails the check, calls move
//! away from it only if another member passes. So no call moves while the whole cluster has no
//! leader. A leader is also checked as soon as the client learns of its successor.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::OptionFuture, stream::FuturesUnordered};
use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep};

use super::{dispatcher::Dispatcher, random::jitter};
use crate::wire::Address;

/// The interval between health checks of one member.
const PERIOD: Duration = Duration::from_secs(4);
/// The timeout of a health check. A member that takes longer fails the check.
const TIMEOUT: Duration = Duration::from_millis(1500);

impl Dispatcher {
    /// Waits until this member fails its health check while another member passes it. Later calls
    /// prefer the healthy member. Cancel safe.
    pub(crate) async fn out_of_touch(self: &Arc<Self>, address: &Address) {
        loop {
            let succeeded = self.term_of_leader(address).map(|term| self.succeeded(address, term));
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(succeeded) => {}
                () = sleep(jitter(PERIOD)) => {}
            }
            if self.in_touch(address).await {
                continue;
            }
            // Ask all members at once, so that the timeouts of dead members don't add up.
            let ask = |other: Address| async move { self.in_touch(&other).await.then_some(other) };
            let others = self.addresses().into_iter().filter(|other| other != address);
            let mut answers: FuturesUnordered<_> = others.map(ask).collect();
            while let Some(answer) = answers.next().await {
                if let Some(other) = answer {
                    tracing::debug!(%address, %other, "a member failed its health check");
                    self.prefer(&other);
                    return;
                }
            }
        }
    }

    /// Checks whether the member answers a read that needs a quorum. Reuses a recent result.
    pub(crate) async fn in_touch(self: &Arc<Self>, address: &Address) -> bool {
        // The check has its own task, because a watch isn't polled while it waits for its reader.
        // It would then hold up the checks of all other calls.
        let (dispatcher, address) = (self.clone(), address.clone());
        tokio::spawn(async move { dispatcher.check_health(&address).await }).await.unwrap_or(false)
    }

    async fn check_health(&self, address: &Address) -> bool {
        let last = self.local().health.lock().entry(address.clone()).or_default().clone();
        let mut last = last.lock().await;
        if let Some((asked, answer)) = *last
            && asked + PERIOD / 2 > Instant::now()
        {
            return answer;
        }
        let answer = self.probe(address, Consistency::Linearizable, TIMEOUT).await.is_some();
        *last = Some((Instant::now(), answer));
        answer
    }
}
