//! Streams a backup of the state at one revision, while the member keeps serving.
//!
//! A backup reads from a cheap clone of the state, as fast as the client receives it. A client that
//! doesn't read costs [`CHUNKS_WAITING_MAX`] chunks, the connection's window, and the old versions
//! that the clone keeps alive. The member aborts the backup if the client reads nothing for
//! [`TAKEN_WITHIN`].

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt, future, stream};
use ringfence_codec::backup::{self, Origin};
use ringfence_core::{State, query::Stats};
use ringfence_proto::v1::{ClusterBackupResponse, ResponseHeader};
use ringfence_replica::{Stopping, tunable};
use ringfence_service::{Service, proposer::wall_ms};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::errors;

/// Maximum number of concurrent backups on a member. Each backup keeps an old state in memory and
/// occupies a CPU. The limit is two, so that a hung backup doesn't block the next.
pub const BACKUPS_MAX: usize = 2;
/// Maximum size of a chunk: well within gRPC's message limit.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Maximum number of chunks queued for a slow client.
const CHUNKS_WAITING_MAX: usize = 2;
/// How long a chunk may wait for the client to read it. An old state stays in memory meanwhile.
const TAKEN_WITHIN: Duration = Duration::from_secs(60);

/// The stream to the client.
pub type Chunks = Pin<Box<dyn Stream<Item = Result<ClusterBackupResponse, Status>> + Send>>;

/// Streams backups. Clones share the concurrency limit.
#[derive(Clone)]
pub struct Backups {
    cluster_name: String,
    running: Arc<Semaphore>,
    stopping: Stopping,
}

/// A permit for one backup.
pub struct Place {
    _permit: OwnedSemaphorePermit,
}

impl Backups {
    /// Creates the backup source for the cluster with this name. Backups end when the server stops.
    pub fn new(cluster_name: String, stopping: Stopping) -> Self {
        Self { cluster_name, running: Arc::new(Semaphore::new(BACKUPS_MAX)), stopping }
    }

    /// Takes a permit for a backup.
    ///
    /// # Errors
    /// `BACKUPS_RUNNING` if none is free.
    pub fn place(&self) -> Result<Place, Status> {
        let permit = self.running.clone().try_acquire_owned();
        permit.map(|_permit| Place { _permit }).map_err(|_| errors::backups_running(BACKUPS_MAX))
    }

    /// Starts a backup of this state. The header must have the state's revision. `stale` says that
    /// no leader confirmed the state.
    pub fn begin(&self, caller: &Service, place: Place, state: State, header: ResponseHeader, stale: bool) -> Chunks {
        let record = caller.begin_backup("ringfence", header.revision, stale);
        let (sender, receiver) = mpsc::channel(CHUNKS_WAITING_MAX);
        let (failed, failure) = oneshot::channel();
        let (name, stopping) = (self.cluster_name.clone(), self.stopping.clone());
        tokio::spawn(async move {
            let done = tokio::select! {
                biased;
                () = sender.closed() => Ok(()),
                () = stopping.wait() => Err(errors::stopping()),
                done = write(state, header, name, stale, &sender) => done,
            };
            drop(place);
            if let Err(status) = done {
                // The client may be gone already.
                let _ = failed.send(status);
            }
        });
        // The error has its own channel, because the channel of chunks may be full.
        let farewell = stream::once(failure).filter_map(|failed| future::ready(failed.ok().map(Err)));
        let chunks = ReceiverStream::new(receiver).inspect(move |response| {
            if response.complete {
                record.finish();
            }
        });
        Box::pin(chunks.map(Ok).chain(farewell))
    }
}

async fn write(
    state: State,
    header: ResponseHeader,
    cluster_name: String,
    stale: bool,
    sender: &mpsc::Sender<ClusterBackupResponse>,
) -> Result<(), Status> {
    let broken = |error: std::io::Error| errors::backup_failed(&error.to_string());
    let origin =
        Origin { cluster: header.cluster_id, cluster_name, node: header.node_id, taken_wall_ms: wall_ms(), stale };
    let stats = state.read(&Stats).map_err(errors::refused)?;
    let (keys, sessions) = (stats.keys, stats.sessions);
    let first = ClusterBackupResponse { header: Some(header), keys, sessions, ..ClusterBackupResponse::default() };
    send(sender, first).await?;
    let mut frames = backup::begin(origin, &state).map_err(broken)?;
    let mut records = 0;
    // Encoding a frame takes about a millisecond, and other tasks can run between frames.
    for gathered in backup::gathered(&state) {
        let gathered = gathered.map_err(broken)?;
        frames.write(&gathered.raw).map_err(broken)?;
        records += gathered.records;
        send_file(sender, std::mem::take(frames.out()), records).await?;
    }
    frames.end().map_err(broken)?;
    send_file(sender, std::mem::take(frames.out()), records).await?;
    send(sender, ClusterBackupResponse { records, complete: true, ..ClusterBackupResponse::default() }).await
}

/// Sends `grown`, the bytes that were just added to the backup file, in chunks.
async fn send_file(sender: &mpsc::Sender<ClusterBackupResponse>, grown: Vec<u8>, records: u64) -> Result<(), Status> {
    let mut grown = Bytes::from(grown);
    while !grown.is_empty() {
        let chunk = grown.split_to(grown.len().min(tunable("backup-chunk-bytes", CHUNK_BYTES_MAX)));
        send(sender, ClusterBackupResponse { chunk, records, ..ClusterBackupResponse::default() }).await?;
    }
    Ok(())
}

async fn send(sender: &mpsc::Sender<ClusterBackupResponse>, response: ClusterBackupResponse) -> Result<(), Status> {
    match timeout(TAKEN_WITHIN, sender.send(response)).await {
        // The client may have stopped listening.
        Ok(_) => Ok(()),
        Err(_) => Err(errors::backup_too_slow(TAKEN_WITHIN)),
    }
}
