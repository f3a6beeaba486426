//! Reads the keys of one prefix from a backup file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::AsFd as _;
use std::path::Path;

use bytes::Bytes;
use ringfence_proto::backup::BackupReader;
use ringfence_proto::claims::ONCE_SUFFIX;
use ringfence_proto::storage::{StateVersion, state_record::Record};

use crate::commands::backup::unreadable;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::{escape, wall_time};

/// A key in a backup.
pub enum Saved {
    Value(Bytes),
    /// A kind of key that no restore touches, named as in the API.
    Kind(&'static str),
}

pub type Keys = BTreeMap<Bytes, Saved>;

/// Reads and checks the whole file.
pub fn read(context: &Context, file: &Path, prefix: &[u8]) -> Result<Keys, Failure> {
    let open = || {
        let input =
            if file == Path::new("-") { io::stdin().as_fd().try_clone_to_owned()?.into() } else { File::open(file)? };
        BackupReader::new(BufReader::new(input))
    };
    let mut reader = open().map_err(|error| unreadable(file, &error))?;
    if reader.has_database() {
        return Err(Failure::no("BACKUP_FORMAT", format!("{}: it has etcd's format", file.display())).next(
            "restore it into a cluster of its own with `ringfenced restore`, and take a `ringfence backup` there",
        ));
    }
    let keys = keys_of(&mut reader, prefix).map_err(|error| unreadable(file, &error))?;
    let header = reader.header();
    let (cluster, taken) = (escape(header.cluster_name.as_bytes()), wall_time(header.taken_wall_ms));
    context.output.warn(&format!("the backup has the cluster {cluster} at revision {}, {taken}", header.revision));
    Ok(keys)
}

fn keys_of(reader: &mut BackupReader<impl Read>, prefix: &[u8]) -> io::Result<Keys> {
    let mut keys = Keys::new();
    for records in 0.. {
        match reader.next_record()?.and_then(|record| record.record) {
            // A key's versions come oldest first, and the expiry times after all of them.
            Some(Record::Version(version)) if version.deleted => drop(keys.remove(&version.key)),
            Some(Record::Version(version)) if version.key.starts_with(prefix) => {
                keys.insert(Bytes::copy_from_slice(&version.key), saved(&version));
            }
            Some(Record::End(end)) => keys.get_mut(&end.key).into_iter().for_each(|key| *key = Saved::Kind("expiry")),
            Some(Record::Trailer(trailer)) if trailer.records == records => break,
            Some(Record::Trailer(_)) | None => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "records are missing"));
            }
            Some(_) => {}
        }
    }
    reader.expect_end().map(|()| keys)
}

fn saved(version: &StateVersion) -> Saved {
    match version {
        StateVersion { key, .. } if key.ends_with(ONCE_SUFFIX) => Saved::Kind("once"),
        StateVersion { claim: true, .. } => Saved::Kind("claim"),
        // Copy the value: a slice of a frame would keep the whole frame in memory.
        StateVersion { session: 0, value, .. } => Saved::Value(Bytes::copy_from_slice(value)),
        StateVersion { .. } => Saved::Kind("session"),
    }
}
