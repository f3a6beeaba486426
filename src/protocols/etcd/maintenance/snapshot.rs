//! Streams snapshots in etcd's own format. etcd's tools can verify and restore them, and so can
//! `ringfenced restore`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt, StreamExt, future,
    stream::{self, BoxStream},
};
use ringfence_codec::{backup::Origin, backup_etcd};
use ringfence_replica::blocking;
use ringfence_service::{Service, ServiceError, proposer::wall_ms};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    time::timeout,
};
use tonic::{Code, Status};

use crate::{
    Frontend,
    errors::{self, own, status},
    proto::etcdserverpb::SnapshotResponse,
    version::CLUSTER_VERSION,
};

/// Maximum number of concurrent snapshots per member. Each keeps its own copy of the state alive.
const SNAPSHOTS_MAX: usize = 2;
/// Maximum bytes of one message.
const CHUNK_BYTES: usize = 1 << 20;
/// Maximum number of messages queued for a slow client.
const CHUNKS_WAITING_MAX: usize = 2;
/// How long to wait for the client to accept a message. A stalled snapshot keeps an old copy of the
/// state in memory.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a snapshot waits for a linearizable read before it falls back to the local state. (etcd
/// always uses the local state.) This is well below the 5 s timeout that scripts usually give
/// etcdctl.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves snapshot requests.
pub struct Snapshots {
    frontend: Frontend,
    running: Arc<Semaphore>,
}

impl Snapshots {
    pub fn new(frontend: Frontend) -> Self {
        Self { frontend, running: Arc::new(Semaphore::new(SNAPSHOTS_MAX)) }
    }

    /// Starts a snapshot of the newest state that this member can get.
    ///
    /// # Errors
    /// Fails if too many snapshots are running, or the state can't be read.
    pub async fn begin(
        &self,
        service: &Service,
    ) -> Result<BoxStream<'static, Result<SnapshotResponse, Status>>, Status> {
        let permit = self.running.clone().try_acquire_owned().map_err(|_| errors::TOO_MANY_REQUESTS)?;
        let (answer, stale) = match timeout(READ_INDEX_TIMEOUT, service.whole_state()).await {
            Ok(Err(ServiceError::Read(_))) | Err(_) => {
                tracing::warn!("no leader confirms this member's state, so an etcd snapshot may lack the last writes");
                (service.applied_state().await, true)
            }
            Ok(answer) => (answer, false),
        };
        let (state, head) = answer.map_err(status)?;
        let cluster_name = self.frontend.identity.cluster_name.clone();
        let origin = Origin { cluster: head.cluster, cluster_name, node: head.member, taken_wall_ms: wall_ms(), stale };
        // Use a blocking thread, because this sorts all keys.
        let snapshot =
            blocking(|| backup_etcd::Snapshot::new(state, origin)).await.flatten().map_err(|error| broken(&error))?;
        let record = service.begin_backup("etcd", head.revision, stale);
        let stopping = service.stopping();
        let (sender, receiver) = mpsc::channel(CHUNKS_WAITING_MAX);
        let (failed, failure) = oneshot::channel();
        tokio::spawn(async move {
            let sending = Sending { sender, sent: 0, database: snapshot.database_bytes() };
            let done = tokio::select! {
                biased;
                () = stopping => Err(errors::STOPPED.into()),
                done = write(&snapshot, sending) => done,
            };
            drop(permit);
            if let Err(status) = done {
                // The client may already be gone.
                let _ = failed.send(status);
            }
        });
        let chunks = stream::unfold(receiver, |mut receiver| async { Some((Ok(receiver.recv().await?), receiver)) });
        let last_error = failure.into_stream().filter_map(move |failed| {
            let error = failed.ok();
            if error.is_none() {
                record.finish();
            }
            future::ready(error.map(Err))
        });
        Ok(chunks.chain(last_error).boxed())
    }
}

fn broken(error: &std::io::Error) -> Status {
    own(Code::Internal, format!("the snapshot can't be written: {error}"))
}

async fn write(snapshot: &backup_etcd::Snapshot, mut sending: Sending) -> Result<(), Status> {
    for part in snapshot.parts() {
        sending.send(part.map_err(|error| broken(&error))?).await?;
    }
    Ok(())
}

/// The progress of a snapshot that is being sent.
struct Sending {
    sender: mpsc::Sender<SnapshotResponse>,
    sent: usize,
    /// The size of the database part of the snapshot. `remaining_bytes` ignores the short trailer
    /// that follows the database.
    database: u64,
}

impl Sending {
    async fn send(&mut self, part: Vec<u8>) -> Result<(), Status> {
        self.sent += part.len();
        let mut part = Bytes::from(part);
        while !part.is_empty() {
            let blob = part.split_to(part.len().min(CHUNK_BYTES));
            let remaining_bytes = self.database.saturating_sub((self.sent - part.len()) as u64);
            let version = CLUSTER_VERSION.to_owned();
            let response = SnapshotResponse { blob, version, remaining_bytes, ..SnapshotResponse::default() };
            match timeout(SEND_TIMEOUT, self.sender.send(response)).await {
                Ok(Ok(())) => {}
                // The client is gone.
                Ok(Err(_)) => return Err(Status::cancelled("the client stopped reading the snapshot")),
                Err(_) => return Err(own(Code::Aborted, "the snapshot was read too slowly, so it was aborted")),
            }
        }
        Ok(())
    }
}
