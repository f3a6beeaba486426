//! The layout of a snapshot file.
//!
//! The file consists of [frames](ringfence_proto::frames). The first frame holds a header, and each
//! later frame holds some [`records`]. Readers refuse a file that was truncated, modified or
//! spliced from two files.

use std::io::{self, Read, Write};

use prost::Message;
use ringfence_codec::records;
use ringfence_core::{
    State,
    levels::{LEVEL_NEWEST, file_format},
    query::Stats,
};
use ringfence_proto::{
    frames::{FrameReader, FrameWriter},
    storage as pb,
};

use crate::{
    codec,
    types::{LogId, SnapshotMeta},
};

pub const FORMAT: u32 = file_format(LEVEL_NEWEST);

/// The first bytes of a snapshot file.
pub const MAGIC: &[u8; 8] = b"RFSNAP\r\n";

pub fn write(out: &mut dyn Write, cluster: u64, meta: &SnapshotMeta, state: &State) -> io::Result<()> {
    let header = pb::SnapshotHeader {
        format: file_format(state.read(&Stats).map_err(io::Error::other)?.level),
        cluster,
        last: meta.last_log_id.as_ref().map(codec::log_id_to),
        membership: Some(codec::stored_membership_to(&meta.last_membership)),
    };
    let mut frames = FrameWriter::new(out, MAGIC)?;
    frames.write(&header.encode_to_vec())?;
    records::write(&mut frames, state)
}

/// Reads and verifies a whole snapshot.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] if the file is damaged,
/// [`io::ErrorKind::Unsupported`] if it has a newer format; otherwise the disk's I/O error.
pub fn read(input: &mut dyn Read, cluster: u64) -> io::Result<(SnapshotMeta, State)> {
    let (header, mut frames) = open(input)?;
    expect_cluster(header.cluster, cluster)?;
    Ok((meta_from(header)?, records::read(&mut frames)?))
}

/// Verifies a snapshot's frames and checksums, without loading its state into memory.
pub fn verify(input: &mut dyn Read, cluster: u64) -> io::Result<()> {
    let (header, mut frames) = open(input)?;
    expect_cluster(header.cluster, cluster)?;
    while frames.next_frame()?.is_some() {}
    frames.expect_end()
}

/// Reads the metadata from the beginning of a snapshot.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] if more bytes are needed.
pub fn read_meta(mut beginning: &[u8]) -> io::Result<SnapshotMeta> {
    meta_from(open(&mut beginning)?.0)
}

/// Checks that a snapshot belongs to this cluster.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if it doesn't.
pub fn expect_cluster(found: u64, cluster: u64) -> io::Result<()> {
    if found == cluster { Ok(()) } else { Err(io::Error::new(io::ErrorKind::InvalidData, OtherCluster(found))) }
}

#[derive(Debug, thiserror::Error)]
#[error("it belongs to another cluster, {0:016x}")]
struct OtherCluster(u64);

/// Whether this error is about a sound snapshot of another cluster.
pub fn is_of_other_cluster(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<OtherCluster>())
}

/// Reads a snapshot of any cluster, and also returns that cluster's id.
pub fn read_any(input: &mut dyn Read) -> io::Result<(u64, SnapshotMeta, State)> {
    let (header, mut frames) = open(input)?;
    Ok((header.cluster, meta_from(header)?, records::read(&mut frames)?))
}

fn open(input: &mut dyn Read) -> io::Result<(pb::SnapshotHeader, FrameReader<&mut dyn Read>)> {
    let mut frames = FrameReader::new(input, MAGIC, "snapshot")?;
    let header = frames.next_frame()?.ok_or_else(|| frames.damaged("it has no header"))?;
    let header: pb::SnapshotHeader = codec::decode("snapshot header", &header)?;
    if !(1..=FORMAT).contains(&header.format) {
        let what = format!("it has format {}, and this version reads format {FORMAT}", header.format);
        return Err(io::Error::new(io::ErrorKind::Unsupported, what));
    }
    Ok((header, frames))
}

fn meta_from(header: pb::SnapshotHeader) -> io::Result<SnapshotMeta> {
    let last: Option<LogId> = header.last.as_ref().map(codec::log_id_from);
    let membership = header.membership.ok_or_else(|| damaged("it doesn't name the members"))?;
    Ok(SnapshotMeta { last_log_id: last, last_membership: codec::stored_membership_from(membership)? })
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}
