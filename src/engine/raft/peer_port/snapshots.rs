//! Receives a leader's snapshot.

use std::io;

use bytes::Bytes;
use ringfence_proto::peer as pb;
use tonic::{Status, Streaming};

use crate::{
    runtime::bulky::Bulky,
    storage::snapshots::{Snapshot, Snapshots, format},
    types::SnapshotMeta,
};

/// A snapshot's metadata lies within this many bytes.
const META_BYTES_MAX: usize = 1 << 20;

/// The data messages of one snapshot.
pub struct Incoming {
    chunks: Streaming<pb::SnapshotChunk>,
    /// The announced length.
    bytes: u64,
    /// The bytes that [`Incoming::meta`] has taken from the stream.
    beginning: Vec<u8>,
}

impl Incoming {
    /// Reads the stream's start message.
    pub async fn begin(mut chunks: Streaming<pb::SnapshotChunk>) -> Result<(pb::SnapshotStart, Self), Status> {
        let Some(pb::snapshot_chunk::Chunk::Start(start)) = chunks.message().await?.and_then(|first| first.chunk)
        else {
            return Err(Status::invalid_argument("a snapshot stream must begin with a start message"));
        };
        let incoming = Self { chunks, bytes: start.bytes, beginning: Vec::new() };
        Ok((start, incoming))
    }

    /// Returns the snapshot's metadata, and writes nothing.
    pub async fn meta(&mut self) -> Result<SnapshotMeta, Status> {
        loop {
            match format::read_meta(&self.beginning) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && self.beginning.len() < META_BYTES_MAX => {
                    let data = self.next().await?.ok_or_else(|| refused(error))?;
                    self.beginning.extend_from_slice(&data);
                }
                read => return read.map_err(refused),
            }
        }
    }

    /// Stores and verifies the whole snapshot.
    pub async fn receive(mut self, snapshots: &Snapshots) -> Result<Snapshot, Status> {
        let (snapshots, bytes) = (snapshots.clone(), self.bytes);
        let mut unfinished = blocking(move || snapshots.begin().map(Bulky::new)).await.map_err(unwritten)?;
        while let Some(data) = self.next_unwritten().await? {
            if unfinished.bytes + data.len() as u64 > bytes {
                return Err(Status::invalid_argument("the snapshot is longer than announced"));
            }
            #[cfg(madsim)]
            if unfinished.bytes < bytes / 2 && unfinished.bytes + data.len() as u64 >= bytes / 2 {
                ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::SnapshotHalfReceived);
            }
            let added = blocking(move || unfinished.add(&data).map(|()| unfinished)).await;
            unfinished = added.map_err(unwritten)?;
        }
        if unfinished.bytes != bytes {
            return Err(Status::invalid_argument("the snapshot is shorter than announced"));
        }
        #[cfg(madsim)]
        ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::SnapshotReceived);
        let (meta, snapshot) = blocking(move || unfinished.into_inner().receive()).await.map_err(refused)?;
        Ok(Snapshot { meta, snapshot })
    }

    async fn next_unwritten(&mut self) -> Result<Option<Bytes>, Status> {
        if self.beginning.is_empty() { self.next().await } else { Ok(Some(std::mem::take(&mut self.beginning).into())) }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        match self.chunks.message().await?.map(|message| message.chunk) {
            Some(Some(pb::snapshot_chunk::Chunk::Data(data))) => Ok(Some(data)),
            Some(_) => Err(Status::invalid_argument("a snapshot stream must continue with data messages")),
            None => Ok(None),
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    ringfence_replica::blocking(work).await?
}

fn refused(error: io::Error) -> Status {
    Status::data_loss(format!("the snapshot is refused: {error}"))
}

pub fn unwritten(error: io::Error) -> Status {
    Status::internal(format!("the snapshot can't be written: {error}"))
}
