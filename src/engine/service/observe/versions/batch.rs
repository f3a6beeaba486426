//! A part of the record, and its messages in the file and between members.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use ringfence_core::{Author, Writer};
use ringfence_proto::{
    peer::{self, KeyRecords, PastVersion, Purge, Stretch},
    v1,
};

use super::{holes::Hole, past::Past};

/// Approximate bytes of one message in the file, so that neither a save nor a start needs a second
/// copy of the record.
const FRAME_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub struct Batch {
    pub versions: Vec<Arc<Past>>,
    /// Each with the user who pays for it.
    pub holes: Vec<(String, Hole)>,
    pub seen: Vec<Stretch>,
    pub purges: Vec<Purge>,
}

impl Batch {
    /// Returns the messages for the file. The coverage comes last, so that a file which was cut off
    /// claims no versions that it lacks.
    pub fn frames(&self) -> impl Iterator<Item = KeyRecords> {
        let purges =
            (!self.purges.is_empty()).then(|| KeyRecords { purges: self.purges.clone(), ..Default::default() });
        let mut bytes = 0;
        let versions = self.versions.chunk_by(move |earlier, _| {
            bytes += earlier.weight();
            let continues = bytes < FRAME_BYTES;
            bytes = if continues { bytes } else { 0 };
            continues
        });
        let holes = self.holes.chunks(100).map(|holes| KeyRecords { holes: encode_holes(holes), ..Default::default() });
        let seen = KeyRecords { seen: self.seen.clone(), ..KeyRecords::default() };
        purges.into_iter().chain(versions.map(encode_versions)).chain(holes).chain([seen])
    }

    /// Returns one message with everything.
    pub fn encode(self) -> KeyRecords {
        let Self { versions, holes, seen, purges } = self;
        KeyRecords { holes: encode_holes(&holes), seen, purges, ..encode_versions(&versions) }
    }

    pub fn decode(records: KeyRecords) -> Self {
        let authors: Vec<_> = records.authors.into_iter().map(|author| Arc::new(decode_author(author))).collect();
        let author = |number: u32| authors.get((number as usize).checked_sub(1)?).cloned();
        let version = |version: PastVersion| Past {
            key: version.key[..].into(),
            value: version.value.map(|value| value[..].into()),
            create_revision: version.create_revision,
            version: version.version,
            life: version.life.unwrap_or_default().into(),
            written_by: author(version.written_by),
            ended_by: author(version.ended_by),
            is_deleted: version.is_deleted,
        };
        let hole = |peer::Hole { first, last, life, user }| {
            (user, Hole { first, last, life: life.unwrap_or_default().into() })
        };
        Self {
            versions: records.versions.into_iter().map(version).map(Arc::new).collect(),
            holes: records.holes.into_iter().map(hole).collect(),
            seen: records.seen,
            purges: records.purges,
        }
    }
}

fn encode_versions(versions: &[Arc<Past>]) -> KeyRecords {
    let mut numbers = BTreeMap::new();
    let mut records = KeyRecords::default();
    for past in versions {
        let [written_by, ended_by] = [&past.written_by, &past.ended_by].map(|author| {
            let Some(author) = author.as_deref() else { return 0 };
            *numbers.entry(author).or_insert_with(|| {
                records.authors.push(encode_author(author));
                records.authors.len() as u32
            })
        });
        records.versions.push(PastVersion {
            key: Bytes::copy_from_slice(&past.key),
            value: past.value.as_deref().map(Bytes::copy_from_slice),
            create_revision: past.create_revision,
            version: past.version,
            life: Some(past.life.into()),
            written_by,
            ended_by,
            is_deleted: past.is_deleted,
        });
    }
    records
}

fn encode_holes(holes: &[(String, Hole)]) -> Vec<peer::Hole> {
    let encode =
        |(user, Hole { first, last, life }): (String, Hole)| peer::Hole { first, last, life: Some(life.into()), user };
    holes.iter().cloned().map(encode).collect()
}

pub fn encode_author(author: &Author) -> v1::Author {
    let writer = author.writer().cloned().unwrap_or_default();
    v1::Author {
        cause: author.cause().to_owned(),
        user: writer.user,
        address: writer.address.map(|address| address.to_string()).unwrap_or_default(),
        machine_token: writer.is_machine,
    }
}

pub fn decode_author(author: v1::Author) -> Author {
    let mut of_cluster = [Author::SessionExpiry, Author::KeyExpiry, Author::Cleanup].into_iter();
    of_cluster.find(|known| known.cause() == author.cause).unwrap_or_else(|| {
        Author::Client(Writer {
            address: author.address.parse().ok(),
            user: author.user,
            is_machine: author.machine_token,
        })
    })
}
