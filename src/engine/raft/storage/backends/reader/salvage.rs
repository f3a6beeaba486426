//! Reads records from a [database](super::super::sled) that is damaged, or that was copied while
//! sled wrote to it.
//!
//! The tree of such a file may lack pages. This reader needs no tree: it takes every leaf and
//! insertion that has a valid checksum, also after a broken message, in the order of writing. It
//! ignores removals, so it also finds purged and truncated records. The caller must check that
//! records follow each other.

use std::{collections::BTreeMap, fs::File, io};

use bytes::{Buf, Bytes};

use super::{
    messages::{Effect, Message, SEGMENT_HEADER_BYTES, SegmentHeader},
    replay::Source,
};
use crate::storage::{
    backends::{
        Mark,
        chunks::{ID, Joined, KEY_BYTES, NUMBER, parse_key},
        layout,
        sled::{SEGMENT_BYTES, segment_bytes},
        sync_marker::Marked,
    },
    paths::Paths,
};

/// The newest readable value of each key.
#[derive(Default)]
pub struct Salvaged {
    chunks: BTreeMap<(u64, u32), Bytes>,
    marks: BTreeMap<Vec<u8>, Bytes>,
    /// For each leaf, the prefix that its keys leave out.
    prefixes: BTreeMap<u64, Vec<u8>>,
    marked: Option<Marked>,
    keeps_chunks: bool,
}

impl Salvaged {
    /// Reads the log of this directory into memory, and changes nothing.
    pub fn read(paths: &Paths) -> io::Result<Self> {
        layout::reload_all(paths)?;
        Self { keeps_chunks: true, ..Self::default() }.filled(paths)
    }

    /// Reads only the marks, which takes little memory. It doesn't bypass the cache: a start has
    /// just read the disk, and a mark that only the cache has is true as well.
    pub fn read_marks(paths: &Paths) -> io::Result<Self> {
        Self::default().filled(paths)
    }

    /// Returns the id and the last batch of the database that is at the log's path, if it shows
    /// them. A running member may call this.
    pub fn last_batch(paths: &Paths) -> Option<Marked> {
        let log = Self::read_marks(paths).ok()?;
        Some(Marked { number: log.number(NUMBER)?, id: log.number(ID), digest: None })
    }

    /// Whether the database and the marker both show their ids, and are of two logs.
    pub fn is_of_other_log(paths: &Paths) -> bool {
        let ids = [Self::last_batch(paths), Marked::read(paths).ok().flatten()].map(|found| found?.id);
        matches!(ids, [Some(one), Some(other)] if one != other)
    }

    fn number(&self, key: &[u8]) -> Option<u64> {
        self.marks.get(key)?.clone().try_get_u64().ok()
    }

    fn filled(mut self, paths: &Paths) -> io::Result<Self> {
        let log = layout::current(paths)?;
        let mut file = File::open(log.db())?;
        let mut buffer = vec![0; segment_bytes(&log).unwrap_or(SEGMENT_BYTES)];
        // A segment's header may be damaged, and in a copy its messages may be newer than it.
        let mut order = Vec::new();
        for offset in (0..file.length()?).step_by(buffer.len()) {
            let read = file.fill(offset, &mut buffer)?;
            let mut numbers: Vec<u64> = messages(&buffer, read).map(|message| message.segment).collect();
            numbers.dedup();
            order.extend(numbers.into_iter().map(|number| (number, offset)));
        }
        order.sort_unstable();
        order.dedup();
        for (number, offset) in order {
            let read = file.fill(offset, &mut buffer)?;
            messages(&buffer, read).filter(|message| message.segment == number).for_each(|message| self.add(&message));
        }
        self.marked = Marked::read(paths)?;
        Ok(self)
    }

    /// Returns the number of the last batch that was found, and of the one that the sync marker
    /// names. `None` if the marker is missing or another log's.
    pub fn batches(&self) -> Option<(u64, u64)> {
        let marked = self.marked.filter(|marked| marked.id == self.number(ID) && marked.digest.is_some())?;
        Some((self.number(NUMBER)?, marked.number))
    }

    /// The indexes above `index` of which a chunk was found, in ascending order.
    pub fn indexes_after(&self, index: u64) -> Vec<u64> {
        let mut indexes: Vec<u64> = self.chunks.range((index + 1, 0)..).map(|((index, _), _)| *index).collect();
        indexes.dedup();
        indexes
    }

    pub fn mark(&self, mark: Mark) -> Option<&Bytes> {
        self.marks.get(mark.name().as_bytes())
    }

    /// The record at this index, if all its chunks were found.
    pub fn record(&self, index: u64) -> Option<Bytes> {
        let mut joined = Joined::default();
        for (place, chunk) in self.chunks.range((index, 0)..=(index, u32::MAX)) {
            joined.add(*place, chunk).ok()?;
            // Further chunks are left from a longer record that was truncated.
            if joined.is_complete() {
                break;
            }
        }
        joined.take().ok()?.map(|(_, record)| record)
    }

    fn add(&mut self, message: &Message<'_>) {
        match message.effect() {
            Effect::Leaf(leaf) => {
                self.prefixes.insert(message.page, leaf.prefix.to_vec());
                leaf.pairs.into_iter().for_each(|(key, value)| self.insert(message.page, key, value));
            }
            Effect::Change(key, Some(value)) => self.insert(message.page, key, value),
            _ => {}
        }
    }

    fn insert(&mut self, page: u64, suffix: &[u8], value: &[u8]) {
        // The leaf's own message may be lost. But marks and newly appended chunks have no prefix.
        let prefix = self.prefixes.get(&page).filter(|_| suffix.len() < KEY_BYTES);
        let key = [prefix.map_or(&[][..], Vec::as_slice), suffix].concat();
        match parse_key(&key) {
            Ok(place) if self.keeps_chunks => drop(self.chunks.insert(place, Bytes::copy_from_slice(value))),
            Ok(_) => {}
            Err(_) => drop(self.marks.insert(key, Bytes::copy_from_slice(value))),
        }
    }
}

/// Returns the intact messages in the first `bytes` of a segment.
fn messages(segment: &[u8], bytes: usize) -> impl Iterator<Item = Message<'_>> {
    let mut number = SegmentHeader::parse(&segment[..bytes]).map(|header| header.position / segment.len() as u64);
    let mut rest = segment.get(SEGMENT_HEADER_BYTES..bytes).unwrap_or_default();
    std::iter::from_fn(move || {
        let message = Message::take(&mut rest).or_else(|| Message::find(&mut rest, number))?;
        number = Some(message.segment);
        Some(message)
    })
}
