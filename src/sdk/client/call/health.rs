//! Is a member in touch with the cluster? For calls that stay open.
//!
//! A wait or a watch can sit on a member that hangs, or that was cut off from the others, while the
//! cluster goes on without it. Nothing on the open call tells. So whoever keeps one open asks now
//! and then, with a read that takes a quorum; all of a client share the answers. A member counts as
//! out of touch only if another one isn't: while nobody leads, nobody moves, and waits keep their
//! places.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_proto::v1;
use tokio::time::{Instant, sleep, timeout};

use super::random::jitter;
use crate::wire::{Address, Pool};

/// Between two questions to one member.
const PERIOD: Duration = Duration::from_secs(4);
/// A member that takes longer is out of touch.
const TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Debug)]
pub(crate) struct Health {
    pool: Arc<Pool>,
    /// When a member was asked last, and whether it was in touch.
    known: Mutex<BTreeMap<Address, (Instant, bool)>>,
    /// One question at a time.
    asking: tokio::sync::Mutex<()>,
}

impl Health {
    pub(crate) fn new(pool: Arc<Pool>) -> Self {
        Self { pool, known: Mutex::default(), asking: tokio::sync::Mutex::default() }
    }

    /// Waits until the member at `address` is out of touch and another one of `members` is in
    /// touch. Cancel safe.
    pub(crate) async fn out_of_touch(&self, address: &Address, members: impl Fn() -> Vec<Address>) {
        loop {
            sleep(jitter(PERIOD)).await;
            if self.in_touch(address).await {
                continue;
            }
            for other in members() {
                if other != *address && self.in_touch(&other).await {
                    tracing::debug!(%address, %other, "member is out of touch");
                    return;
                }
            }
        }
    }

    async fn in_touch(&self, address: &Address) -> bool {
        let _one_at_a_time = self.asking.lock().await;
        let known = self.known.lock().get(address).copied();
        if let Some((asked, answer)) = known
            && asked + PERIOD / 2 > Instant::now()
        {
            return answer;
        }
        let request = v1::ClusterMembersRequest { consistency: v1::Consistency::Linearizable.into() };
        let answer = timeout(TIMEOUT, self.pool.member(address).ask(request, TIMEOUT)).await;
        let answer = matches!(answer, Ok(Ok(_)));
        self.known.lock().insert(address.clone(), (Instant::now(), answer));
        answer
    }
}
