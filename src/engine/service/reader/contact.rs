//! Checks that this member still reaches a leader with a quorum. Without this check, watches and
//! waiters on a member that is cut off would wait for ever.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_consensus::Outage;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use super::{Inner, Reader};
use crate::proposer::Patience;

/// Runs the check while a stream or a lock waiter is listening for its result.
#[derive(Clone)]
pub struct QuorumContact {
    reader: Reader,
    listeners: Arc<Mutex<Listeners>>,
}

#[derive(Default)]
struct Listeners {
    waiting: Vec<Listener>,
    running: bool,
}

struct Listener {
    /// Dropping it wakes the listener.
    lost: oneshot::Sender<()>,
    patience: Patience,
    /// The listener sits out failures for this long, even those of a lasting outage.
    at_least: Duration,
}

/// The time between two checks while the member isn't known to be cut off.
const CONTACT_CHECK_EVERY: Duration = Duration::from_secs(2);
/// The delay before the check when the member is known to be cut off. The delay lets streams
/// survive a brief interruption. It also prevents a busy loop when a client reopens a failed stream
/// at once.
const CUT_OFF_GRACE: Duration = Duration::from_millis(500);

impl QuorumContact {
    pub fn new(reader: Reader) -> Self {
        Self { reader, listeners: Arc::default() }
    }

    /// Resolves once all linearizable reads on this member have failed for `at_least` and beyond
    /// the patience, or the server stops. Cancel safe.
    pub async fn lost(&self, patience: Patience, at_least: Duration) {
        let (lost, receiver) = oneshot::channel();
        let start = {
            let mut listeners = self.listeners.lock();
            listeners.waiting.push(Listener { lost, patience, at_least });
            !std::mem::replace(&mut listeners.running, true)
        };
        if start {
            tokio::spawn(self.clone().run());
        }
        let _ = receiver.await;
    }

    async fn run(self) {
        let Inner { consensus, pauses, stopping, .. } = &*self.reader.inner;
        let mut lost_at: Option<Instant> = None;
        loop {
            let due = async {
                if lost_at.is_none() {
                    consensus.until(|now| now.cut_off).await;
                }
                sleep(CUT_OFF_GRACE).await;
            };
            // Notice each recovery, so that two hiccups don't add up to one outage.
            let recovered = async {
                consensus.until(|now| now.cut_off).await;
                consensus.until(|now| !now.cut_off).await;
            };
            tokio::select! {
                biased;
                () = stopping.wait() => {}
                () = due => {}
                () = recovered => {}
                () = sleep(CONTACT_CHECK_EVERY) => {}
            }
            let began = Instant::now();
            let is_lost = Patience::NONE.scope(self.reader.confirmed()).await.is_err();
            lost_at = is_lost.then(|| lost_at.unwrap_or(began));
            let failed = lost_at.map(|at| pauses.ran_since(at));
            let Outage { lasted, doubt } = consensus.outage();
            let outage = Outage { lasted: lasted.max(failed.unwrap_or_default()), doubt };
            let gives_up = |it: &Listener| {
                failed >= Some(it.at_least) && outage.lasted >= CUT_OFF_GRACE && it.patience.left(outage).is_none()
            };
            let mut listeners = self.listeners.lock();
            listeners.waiting.retain(|it| !it.lost.is_closed() && !stopping.is_stopping() && !gives_up(it));
            if listeners.waiting.is_empty() {
                listeners.running = false;
                return;
            }
        }
    }
}
