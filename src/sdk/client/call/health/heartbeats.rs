//! Listens to a member's heartbeats, for all the waits, watches and observers that are open there.
//!
//! An older member sends none, and a proxy may hold them back. The checks that their absence causes
//! then take their place, at a slower pace.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::OptionFuture, future::Shared};
use ringfence_proto::v1::{ClusterHeartbeatsRequest, ClusterHeartbeatsResponse, cluster_client::ClusterClient};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{Life, SLOW};
use crate::{
    call::{backoff::Backoff, dispatcher::Dispatcher, panics::caught},
    wire::Address,
};

/// The time for the first heartbeat.
const FIRST_WITHIN: Duration = Duration::from_millis(200);
/// Without heartbeats, the pause between two checks doubles up to this.
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(4);
/// The client waits no longer for a heartbeat, whatever the member has announced.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// A check follows this many heartbeats, because only a check lists the members.
const HEARTBEATS_PER_CHECK: u32 = 16;
/// The bounds of the pause before a stream that has ended or was refused is opened again.
const REOPEN_PAUSE_MIN: Duration = Duration::from_millis(500);
const REOPEN_PAUSE_MAX: Duration = Duration::from_secs(60);

impl Dispatcher {
    /// Waits until a call that stays open should leave this member. Later calls prefer a member
    /// that has a majority. Cancel safe.
    pub(crate) async fn out_of_touch(self: &Arc<Self>, address: &Address) {
        // Most waits end before they need a stream.
        sleep(SLOW).await;
        while self.listener(address).await.is_err() {
            sleep(SLOW).await;
        }
    }

    /// Returns the verdict of the member's listener. The task runs while any call awaits it.
    fn listener(self: &Arc<Self>, address: &Address) -> Shared<oneshot::Receiver<()>> {
        let record = self.record(address);
        let mut listener = record.listener.lock();
        if let Some(verdict) = listener.as_ref().and_then(|weak| weak.upgrade()).filter(|one| one.peek().is_none()) {
            return verdict;
        }
        let (mut report, verdict) = oneshot::channel();
        let verdict = verdict.shared();
        *listener = verdict.downgrade();
        drop(listener);
        let (dispatcher, address) = (self.clone(), address.clone());
        tokio::spawn(async move {
            let (heard, heartbeats) = mpsc::channel(1);
            tokio::select! {
                biased;
                () = report.closed() => {}
                _ = caught(dispatcher.receive(&address, heard)) => {}
                Ok(()) = caught(dispatcher.judge(&address, heartbeats)) => {
                    record.listener.lock().take();
                    let _ = report.send(());
                }
            }
        });
        verdict
    }

    /// Returns when the member is lost. Each heartbeat gives the time for the next.
    async fn judge(self: &Arc<Self>, address: &Address, heartbeats: mpsc::Receiver<Duration>) {
        let mut heartbeats = pin!(ReceiverStream::new(heartbeats));
        let mut within = FIRST_WITHIN;
        let mut checks = Backoff::between(2 * FIRST_WITHIN, CHECK_PAUSE_MAX);
        loop {
            let led = self.term_of_leader(address);
            let is_lost = async {
                tokio::select! {
                    biased;
                    Some(()) = OptionFuture::from(led.map(|term| self.succeeded(address, term))) => {}
                    () = sleep(within) => {}
                }
                self.is_lost(address, Instant::now(), led, Life::Transfer).await
            };
            within = tokio::select! {
                biased;
                Some(next_within) = heartbeats.next() => {
                    checks.reset();
                    next_within
                }
                is_lost = is_lost => match is_lost {
                    true => return,
                    false => checks.pause(),
                },
            };
        }
    }

    /// Keeps a stream open, and passes its heartbeats on.
    async fn receive(self: &Arc<Self>, address: &Address, heard: mpsc::Sender<Duration>) {
        let record = self.record(address);
        let mut reopenings = Backoff::between(REOPEN_PAUSE_MIN, REOPEN_PAUSE_MAX);
        let mut count = 0;
        loop {
            let mut client = ClusterClient::new(self.member(address).channel());
            if let Ok(stream) = client.heartbeats(ClusterHeartbeatsRequest {}).await {
                let mut stream = stream.into_inner();
                while let Some(Ok(ClusterHeartbeatsResponse { header, next_within_ms })) = stream.next().await {
                    if self.identify(address, header).await.is_err() {
                        break;
                    }
                    if header.is_some_and(|header| header.revision < self.known().revision) {
                        self.suspect_rollback(address);
                    }
                    record.note_heartbeat();
                    let _ = heard.send(Duration::from_millis(next_within_ms.into()).min(SILENCE_MAX)).await;
                    reopenings.reset();
                    count = (count + 1) % HEARTBEATS_PER_CHECK;
                    if count == 0 {
                        drop(self.check(address));
                    }
                }
            }
            sleep(reopenings.pause()).await;
        }
    }
}
