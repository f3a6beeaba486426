//! Writes and reads backup files, in the layout of [`ringfence_proto::backup`].

use std::io::{self, Read};

use prost::Message;
use ringfence_core::{State, query::Stats};
use ringfence_proto::{
    backup::{BackupReader, MAGIC},
    frames::FrameWriter,
    storage::BackupHeader,
};

use crate::records;
pub use crate::records::{Gathered, gathered};

/// Which member made a backup, and when.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The cluster's id.
    pub cluster: u64,
    /// The cluster's name.
    pub cluster_name: String,
    /// The member's id.
    pub node: u64,
    /// The wall clock in milliseconds since 1970, for display.
    pub taken_wall_ms: u64,
    /// Whether no leader confirmed the state.
    pub stale: bool,
}

/// Starts a backup by writing its header. The caller must add the records and the end marker.
///
/// # Errors
/// If the header can't be compressed.
pub fn begin(origin: Origin, state: &State) -> io::Result<FrameWriter<Vec<u8>>> {
    let stats = state.read(&Stats).map_err(io::Error::other)?;
    let header = BackupHeader {
        format: state.backup_format(),
        cluster: origin.cluster,
        cluster_name: origin.cluster_name,
        node: origin.node,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        revision: stats.revision,
        taken_wall_ms: origin.taken_wall_ms,
        keys: stats.keys,
        sessions: stats.sessions,
        queues: stats.queues,
        stale: origin.stale,
        holder_ttl_ms: state.recorded_holder_ttl_ms(),
    };
    let mut frames = FrameWriter::new(Vec::new(), MAGIC)?;
    frames.write(&header.encode_to_vec())?;
    Ok(frames)
}

/// Reads and validates a whole backup.
///
/// # Errors
/// [`io::ErrorKind::Unsupported`] for an unknown format, [`io::ErrorKind::InvalidData`] or
/// [`io::ErrorKind::UnexpectedEof`] for a damaged file, or any I/O error.
pub fn read(input: impl Read) -> io::Result<(BackupHeader, State)> {
    let mut reader = BackupReader::new(input)?;
    let state = records::restore(|| reader.next_record())?;
    reader.expect_end()?;
    let header = reader.header().clone();
    check(&header, &state)?;
    Ok((header, state))
}

/// Checks that the header's revision and counts match the state.
pub(crate) fn check(header: &BackupHeader, state: &State) -> io::Result<()> {
    let stats = state.read(&Stats).map_err(io::Error::other)?;
    let said = (header.revision, header.keys, header.sessions, header.queues);
    if said != (stats.revision, stats.keys, stats.sessions, stats.queues) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "its header contradicts its records"));
    }
    Ok(())
}

#[cfg(test)]
#[path = "backup_tests.rs"]
mod tests;
