//! The queue of commands for the renewer.
//!
//! Each lock begins and stops a lease. Waking the renewer's thread for both would slow short locks
//! down, so the renewer takes these commands in batches.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, sleep_until},
};

use super::lease::Lease;
use crate::call::SessionId;

/// The pause between two batches. The shortest lease has 166 ms until its first renewal.
const BATCH_PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) enum RenewerCommand {
    Begin(Arc<Lease>),
    /// Renews the session now. The renewer sends on the channel when the renewal is acknowledged,
    /// or drops the channel if the session ends.
    Renew(SessionId, oneshot::Sender<()>),
    /// Applies the lease's new, shorter period to its next renewal.
    Hasten(SessionId),
    Stop(SessionId),
}

#[derive(Debug)]
pub(super) struct CommandSender {
    queue: mpsc::UnboundedSender<RenewerCommand>,
    urgent: Arc<Notify>,
}

pub(super) struct Commands {
    queue: mpsc::UnboundedReceiver<RenewerCommand>,
    urgent: Arc<Notify>,
    paused_until: Option<Instant>,
}

pub(super) fn channel() -> (CommandSender, Commands) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let urgent = Arc::<Notify>::default();
    (CommandSender { queue: sender, urgent: urgent.clone() }, Commands { queue: receiver, urgent, paused_until: None })
}

impl CommandSender {
    pub(super) fn send(&self, command: RenewerCommand) {
        let is_urgent = matches!(command, RenewerCommand::Renew(..));
        // Sending fails only if the renewer's runtime is gone. The leases then run out.
        let _ = self.queue.send(command);
        if is_urgent {
            self.urgent.notify_one();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }
}

impl Commands {
    /// Waits for the next commands. Returns `None` once the client is gone. Cancel safe.
    pub(super) async fn next_batch(&mut self) -> Option<Vec<RenewerCommand>> {
        if let Some(end) = self.paused_until {
            tokio::select! {
                biased;
                () = self.urgent.notified() => {}
                () = sleep_until(end) => {}
            }
            self.paused_until = None;
        }
        let mut batch = Vec::new();
        self.queue.recv_many(&mut batch, usize::MAX).await;
        self.paused_until = Some(Instant::now() + BATCH_PAUSE);
        (!batch.is_empty()).then_some(batch)
    }
}
