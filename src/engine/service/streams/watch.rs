//! One watch as a stream. For many watches on one stream, see [`super::Turns`].

use tokio::time::{Instant, sleep_until};

use crate::{
    Service,
    errors::Result,
    watch::{Begin, Filter, Mailbox, Outbox, Pause, Step, Watching},
};

/// An open watch. Dropping it ends the watch.
pub struct WatchStream {
    service: Service,
    mailbox: Mailbox,
    pause: Pause,
    outbox: Outbox,
    /// The watch itself. It selects the matching events from a change, and reports the progress.
    pub watching: Watching,
}

impl WatchStream {
    /// Begins a watch. The watch ends if the access rules stop allowing it.
    pub async fn open(service: &Service, filter: Filter, begin: Begin) -> Result<Self> {
        Self::open_into(service.outbox(), service, filter, begin).await
    }

    /// Like [`WatchStream::open`], for a stream that has its outbox already.
    pub async fn open_into(outbox: Outbox, service: &Service, filter: Filter, begin: Begin) -> Result<Self> {
        let mailbox = Mailbox::default();
        service.await_own_writes().await?;
        let watching = service.watch(filter, begin, &mailbox, 0).await?;
        Ok(Self { service: service.clone(), mailbox, pause: Pause::default(), outbox, watching })
    }

    /// Waits for events, a part of a snapshot, or the end of the watch. Returns [`Step::Idle`] only
    /// if nothing happened until `idle_at`. Not cancel safe.
    pub async fn next(&mut self, idle_at: Option<Instant>) -> Step {
        loop {
            self.outbox.empty();
            tokio::select! {
                biased;
                () = self.pause.turn(&self.mailbox) => self.mailbox.take(),
                () = sleep_until(idle_at.unwrap_or_else(Instant::now)), if idle_at.is_some() => return Step::Idle,
            };
            let step = self.watching.step(&self.outbox).await;
            match &step {
                Step::Idle | Step::Again => continue,
                Step::Events(changes) => self.pause.begin(changes.len(), || self.service.member().hub.watches()),
                Step::Snapshot { .. } | Step::Over(_) => {}
            }
            return step;
        }
    }
}
