//! Finds out whether a member is in touch with the cluster, for calls that stay open.
//!
//! A wait or a watch can sit on a member that hangs or was cut off, while the cluster goes on
//! without it. The open call shows nothing of that. So its owner regularly sends a read that needs
//! a quorum, and all calls of a client share the answers. A member counts as out of touch only if
//! another one isn't: while nobody leads, waits stay where they are.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep};

use super::{dispatcher::Dispatcher, random::jitter};
use crate::wire::Address;

/// The interval between health checks of one member.
const PERIOD: Duration = Duration::from_secs(4);
/// The timeout of a health check. A member that takes longer counts as out of touch.
const TIMEOUT: Duration = Duration::from_millis(1500);

impl Dispatcher {
    /// Waits until the member is out of touch and another one is in touch. Later calls prefer that
    /// one. Cancel safe.
    pub(crate) async fn out_of_touch(&self, address: &Address) {
        loop {
            sleep(jitter(PERIOD)).await;
            if self.in_touch(address).await {
                continue;
            }
            // Ask all members at once, so that the timeouts of dead members don't add up.
            let ask = |other: Address| async move { self.in_touch(&other).await.then_some(other) };
            let others = self.addresses().into_iter().filter(|other| other != address);
            let mut answers: FuturesUnordered<_> = others.map(ask).collect();
            while let Some(answer) = answers.next().await {
                if let Some(other) = answer {
                    tracing::debug!(%address, %other, "member is out of touch");
                    self.prefer(&other);
                    return;
                }
            }
        }
    }

    /// Whether the member has just answered a read that needs a quorum of the client's cluster.
    pub(crate) async fn in_touch(&self, address: &Address) -> bool {
        let last = self.health.lock().entry(address.clone()).or_default().clone();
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
