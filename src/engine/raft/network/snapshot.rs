//! Sends a snapshot to a member.

use std::{io::Read, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft_rt::AsyncRuntime;
use ringfence_proto::peer as pb;
use ringfence_replica::blocking;
use tokio::sync::Notify;
use tonic::{Request, Status, transport::Channel};

use crate::network::{
    SNAPSHOT_CHUNK_BYTES,
    timeouts::SNAPSHOT_STALL,
    traffic::{Traffic, transfer_time},
};
use crate::{
    codec,
    runtime::{Runtime, bulky::Bulky},
    storage::snapshots::{SnapshotFile, Snapshots},
    types::Vote,
};

/// The chunks that may still be on their way when the transport has taken the last one.
const SNAPSHOT_CHUNKS_BUFFERED: usize = 6;

/// Sends the header, with the file's length filled in, and then the snapshot file for as long as
/// `may_go_on` returns true.
pub async fn send_snapshot(
    mut client: pb::peer_client::PeerClient<Channel>,
    header: pb::SnapshotStart,
    snapshots: Snapshots,
    file: Box<SnapshotFile>,
    traffic: &Traffic,
    may_go_on: impl Fn() -> bool + Send + 'static,
) -> Result<Vote, Status> {
    let target = header.sender.map_or(0, |sender| sender.to);
    let (in_flight, buffered) = (traffic.begin(target), SNAPSHOT_CHUNKS_BUFFERED * SNAPSHOT_CHUNK_BYTES);
    in_flight.add(usize::try_from(snapshots.disk_bytes()).map_or(buffered, |bytes| bytes.min(buffered)));
    let opened = blocking(move || snapshots.bytes(&file).map(|(input, bytes)| (Bulky::new(input), bytes))).await;
    let (input, bytes) = opened.and_then(|opened| opened).map_err(|error| Status::internal(error.to_string()))?;
    let start = pb::SnapshotStart { bytes, ..header };
    let start = pb::SnapshotChunk { chunk: Some(pb::snapshot_chunk::Chunk::Start(start)) };
    let moved = Arc::new(Notify::new());
    let (taken, sent) = (moved.clone(), Arc::downgrade(&in_flight));
    let stream = futures::stream::once(async { start }).chain(chunks(Input(input), may_go_on));
    #[cfg(madsim)]
    let stream = super::append::in_order("snapshot", target, stream).enumerate().then(|(number, chunk)| {
        futures::FutureExt::map(ringfence_probes::messages::wait_for_chunk(number), |()| chunk)
    });
    let stream = stream.inspect(move |chunk| {
        taken.notify_one();
        sent.upgrade().inspect(|sent| sent.advance(prost::Message::encoded_len(chunk)));
    });
    let answer = while_progressing(&moved, client.install_snapshot(Request::new(stream))).await?.into_inner();
    codec::vote_from(answer.vote.as_ref()).map_err(|error| Status::internal(error.to_string()))
}

/// Awaits a transfer, and abandons it if `moved` reports no progress for too long. The timeout is
/// needed because a lost message causes no error by itself.
async fn while_progressing<T>(
    moved: &Notify,
    transfer: impl Future<Output = Result<T, Status>> + Send,
) -> Result<T, Status> {
    #[cfg(madsim)]
    ringfence_probes::plant!(StalledSnapshotAwaited => return transfer.await);
    let mut transfer = std::pin::pin!(transfer);
    let stall = SNAPSHOT_STALL + transfer_time(SNAPSHOT_CHUNKS_BUFFERED * SNAPSHOT_CHUNK_BYTES);
    loop {
        tokio::select! {
            biased;
            ended = &mut transfer => return ended,
            moving = Runtime::timeout(stall, moved.notified()) => {
                moving.map_err(|_| Status::deadline_exceeded("the snapshot's transfer has stalled"))?;
            }
        }
    }
}

/// The snapshot file that is being sent. Closing a file that was pruned meanwhile takes long.
struct Input(Bulky<Box<dyn Read + Send>>);

/// If reading the file fails or the transfer may not go on, the stream ends early, and the receiver
/// refuses the incomplete snapshot.
fn chunks(input: Input, may_go_on: impl Fn() -> bool) -> impl Stream<Item = pb::SnapshotChunk> {
    let chunks = futures::stream::unfold(input, |input| async move {
        let (input, data) = read_chunk(input).await?;
        Some((pb::SnapshotChunk { chunk: Some(pb::snapshot_chunk::Chunk::Data(data)) }, input))
    });
    chunks.take_while(move |_| {
        #[cfg(madsim)]
        if !may_go_on() {
            ringfence_probes::hit(ringfence_probes::marks::DIVERGED_SNAPSHOT_STOPPED);
        }
        std::future::ready(may_go_on())
    })
}

async fn read_chunk(mut input: Input) -> Option<(Input, Bytes)> {
    let read = blocking(move || {
        let mut data = Vec::with_capacity(SNAPSHOT_CHUNK_BYTES);
        let read = (&mut *input.0).take(SNAPSHOT_CHUNK_BYTES as u64).read_to_end(&mut data);
        read.map(|_| (input, Bytes::from(data)))
    });
    match read.await {
        Ok(Ok((input, data))) if !data.is_empty() => Some((input, data)),
        Ok(Ok(_)) => None,
        Ok(Err(error)) | Err(error) => {
            tracing::warn!(%error, "a snapshot can't be read while it is sent");
            None
        }
    }
}

/// Whether the newest snapshot is so large that the leader makes sure that a member needs and can
/// take it, before it reads and sends the file. For a smaller file, asking costs as much as trying.
pub fn is_large(snapshots: &Snapshots) -> bool {
    snapshots.disk_bytes() >= 1 << 20
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_transfer_in_progress_ends_once_it_may_not_go_on() {
        let file: Box<dyn Read + Send> = Box::new(std::io::repeat(7));
        let may_go_on = Cell::new(true);
        let mut chunks = Box::pin(chunks(Input(Bulky::new(file)), || may_go_on.get()));
        assert!(chunks.next().await.is_some());
        may_go_on.set(false);
        assert!(chunks.next().await.is_none());
    }
}
