//! Works out what a database holds, by replaying its messages in the order of writing.
//!
//! The replay keeps only each leaf's keys and their checksums, which give the database's digest.
//! Like sled, it skips the rest of a segment after a broken message.
//!
//! sled reuses a segment once all its pages are written elsewhere, so the messages of earlier
//! moments vanish. But the data of a moment stays until the third segment after it begins. A
//! digest counts only if the file hasn't [moved further](Replay::is_near) than that.

use std::{collections::BTreeMap, fs::File, io, os::unix::fs::FileExt};

use super::messages::{Effect, MESSAGE_HEADER_BYTES_MAX, Message, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::storage::{
    backends::{
        chunks::{ID, KEY_BYTES, NUMBER, checksum},
        sync_marker::Marked,
    },
    stored_file::StoredFile,
};

/// A database's file.
pub trait Source {
    fn length(&self) -> io::Result<u64>;

    /// Fills the buffer, unless the file ends first. Returns the number of bytes read.
    fn fill(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
}

impl Source for StoredFile<'_> {
    fn length(&self) -> io::Result<u64> {
        StoredFile::length(self)
    }

    fn fill(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_at(offset, buffer)
    }
}

impl Source for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn fill(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.length()?.saturating_sub(offset).min(buffer.len() as u64) as usize;
        self.read_exact_at(&mut buffer[..bytes], offset).map(|()| bytes)
    }
}

/// The state of a replay.
pub struct Replay<S> {
    source: S,
    segment_bytes: u64,
    buffer: Vec<u8>,
    /// All messages before this position are replayed.
    position: u64,
    leaves: BTreeMap<u64, Leaf>,
    numbers: Numbers,
    /// The batch whose end a start looks for.
    awaited: Option<u64>,
    /// That batch, and the position at which the next one began.
    passed: Option<(Marked, u64)>,
    has_blobs: bool,
}

/// The values of the keys [`NUMBER`] and [`ID`].
#[derive(Default)]
struct Numbers {
    batch: Option<u64>,
    id: Option<u64>,
}

struct Leaf {
    next: u64,
    is_first: bool,
    prefix: Vec<u8>,
    /// Each key without the prefix, filled up with zeros, and its checksum.
    checksums: Vec<([u8; KEY_BYTES], u32)>,
}

#[derive(Clone, Copy)]
struct Segment {
    offset: u64,
    header: SegmentHeader,
}

impl<S: Source> Replay<S> {
    pub fn new(source: S, segment_bytes: usize) -> Self {
        Self {
            source,
            segment_bytes: segment_bytes as u64,
            buffer: vec![0; segment_bytes],
            position: 0,
            leaves: BTreeMap::new(),
            numbers: Numbers::default(),
            awaited: None,
            passed: None,
            has_blobs: false,
        }
    }

    /// Replays a closed database as far as sled's recovery would. Everything before the position
    /// `recovered` was whole at an earlier start.
    ///
    /// Returns the batch `marked` if the file still shows its end, and otherwise the last batch.
    /// Returns `None` if only sled can read this database.
    pub fn recover(&mut self, recovered: u64, marked: u64) -> io::Result<Option<Marked>> {
        self.awaited = Some(marked);
        let segments = self.segments()?;
        let stable = segments.iter().map(|segment| segment.header.stable).fold(recovered, u64::max);
        // From here on, a gap or a broken message may be a write that a power cut has torn.
        let mut next_unstable = stable - stable % self.segment_bytes;
        for segment in segments {
            let position = segment.header.position;
            if position > next_unstable {
                break;
            }
            let broken = self.replay(segment, u64::MAX)?;
            if position == next_unstable {
                next_unstable += self.segment_bytes;
                if broken.is_some() {
                    break;
                }
            }
        }
        let passed = self.passed.filter(|(_, end)| *end >= recovered && self.is_near(*end, self.position));
        Ok((!self.has_blobs).then(|| passed.map_or_else(|| self.batch(), |(batch, _)| batch)))
    }

    /// Continues the replay of an open database up to the position `end`. Returns the offset of the
    /// first broken message in a segment that began at the position `whole_from` or later.
    pub fn follow(&mut self, whole_from: u64, end: u64) -> io::Result<Option<u64>> {
        let done = self.position - self.position % self.segment_bytes;
        for segment in self.segments()? {
            if !(done..end).contains(&segment.header.position) {
                continue;
            }
            if let Some(broken) = self.replay(segment, end)?
                && segment.header.position >= whole_from
                // Otherwise sled has reused the segment meanwhile.
                && self.header_at(segment.offset)? == Some(segment.header)
            {
                return Ok(Some(broken));
            }
        }
        self.position = end;
        Ok(None)
    }

    /// Whether a file that has reached the position `now` surely has all data of the position
    /// `then`. This leaves one segment for writes that aren't visible yet.
    pub fn is_near(&self, then: u64, now: u64) -> bool {
        now.saturating_sub(1) / self.segment_bytes <= then.saturating_sub(1) / self.segment_bytes + 1
    }

    /// Describes the database as far as it is replayed.
    pub fn batch(&self) -> Marked {
        let mut digest = 0_u64;
        // A crash can leave leaves that no other leaf points to, so follow each tree's chain.
        for first in self.leaves.values().filter(|leaf| leaf.is_first) {
            let chain = std::iter::successors(Some(first), |leaf| self.leaves.get(&leaf.next));
            let checksums = chain.take(self.leaves.len()).flat_map(|leaf| &leaf.checksums);
            digest = checksums.fold(digest, |sum, (_, checksum)| sum.wrapping_add((*checksum).into()));
        }
        Marked { number: self.numbers.batch.unwrap_or(0), id: self.numbers.id, digest: Some(digest) }
    }

    /// Whether the digest lacks data that only sled can read.
    pub fn has_blobs(&self) -> bool {
        self.has_blobs
    }

    /// Lists the segments that have a header, in the order of writing.
    fn segments(&mut self) -> io::Result<Vec<Segment>> {
        let mut segments = Vec::new();
        for offset in (0..self.source.length()?).step_by(self.buffer.len()) {
            segments.extend(self.header_at(offset)?.map(|header| Segment { offset, header }));
        }
        segments.sort_by_key(|segment| segment.header.position);
        Ok(segments)
    }

    fn header_at(&mut self, offset: u64) -> io::Result<Option<SegmentHeader>> {
        let mut header = [0; SEGMENT_HEADER_BYTES];
        let read = self.source.fill(offset, &mut header)?;
        Ok(SegmentHeader::parse(&header[..read]))
    }

    /// Replays a segment's new messages before the position `end`. Returns the offset of a broken
    /// message, at which it has stopped.
    fn replay(&mut self, Segment { offset, header }: Segment, end: u64) -> io::Result<Option<u64>> {
        let start = self.position.saturating_sub(header.position).max(SEGMENT_HEADER_BYTES as u64);
        let end = (end - header.position).min(self.segment_bytes);
        if start >= end {
            return Ok(None);
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let read = self.source.fill(offset + start, &mut buffer[..(end - start) as usize])?;
        let (mut rest, mut at) = (&buffer[..read], start);
        let mut broken = None;
        while at < end && at + MESSAGE_HEADER_BYTES_MAX as u64 <= self.segment_bytes {
            match Message::take(&mut rest).filter(|message| message.segment == header.position / self.segment_bytes) {
                Some(message) if message.ends_segment() => break,
                Some(message) => self.apply(&message, header.position + at),
                None => {
                    broken = Some(offset + at);
                    break;
                }
            }
            at = start + (read - rest.len()) as u64;
        }
        self.position = header.position + at;
        self.buffer = buffer;
        Ok(broken)
    }

    fn apply(&mut self, message: &Message<'_>, position: u64) {
        let before = self.numbers.batch;
        match message.effect() {
            Effect::Leaf(found) => {
                let (next, is_first, prefix) = (found.next, found.is_first, found.prefix.to_vec());
                let mut leaf = Leaf { next, is_first, prefix, checksums: Vec::with_capacity(found.pairs.len()) };
                for (key, value) in found.pairs {
                    leaf.change(key, Some(value), &mut self.numbers);
                }
                self.leaves.insert(message.page, leaf);
            }
            Effect::Change(key, value) => {
                // A reused segment may have held the page. sled has then written it again later.
                if let Some(leaf) = self.leaves.get_mut(&message.page) {
                    leaf.change(key, value, &mut self.numbers);
                }
            }
            Effect::NoLeaf => drop(self.leaves.remove(&message.page)),
            Effect::InBlob => self.has_blobs = true,
            Effect::Nothing => {}
        }
        // A batch first stores its number, which the digest leaves out.
        if let Some(number) = before.filter(|_| before == self.awaited && self.numbers.batch > before) {
            self.passed = Some((Marked { number, ..self.batch() }, position));
        }
    }
}

impl Leaf {
    fn change(&mut self, suffix: &[u8], value: Option<&[u8]>, numbers: &mut Numbers) {
        let (mut padded, mut whole) = ([0; KEY_BYTES], [0; KEY_BYTES]);
        let Some(key) = whole.get_mut(..self.prefix.len() + suffix.len()) else { return };
        key[..self.prefix.len()].copy_from_slice(&self.prefix);
        key[self.prefix.len()..].copy_from_slice(suffix);
        padded[..suffix.len()].copy_from_slice(suffix);
        self.checksums.retain(|(known, _)| *known != padded);
        let Some(value) = value else { return };
        self.checksums.push((padded, checksum(key, value)));
        match &*key {
            NUMBER => numbers.batch = value.try_into().ok().map(u64::from_be_bytes),
            ID => numbers.id = value.try_into().ok().map(u64::from_be_bytes),
            _ => {}
        }
    }
}
