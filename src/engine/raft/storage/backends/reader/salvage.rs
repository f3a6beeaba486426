//! Reads records from a copy of the [database](super::sled) that was made while sled wrote to it.
//!
//! The segments of such a copy date from different moments, so its tree may lack pages. sled then
//! drops data, fails or panics. This reader needs no tree: it replays every leaf and insertion that
//! has a valid checksum, in the order in which sled 0.34.7 wrote them. It ignores removals, so it
//! also finds purged and truncated records. The caller must check that records follow each other.

use std::{collections::BTreeMap, fs, io, path::Path};

use bytes::{Buf, Bytes};

use super::{
    Mark,
    chunks::{Joined, parse_key},
    layout,
    sled::{ID, NUMBER, segment_bytes},
    sync_marker::Marked,
};

const SEGMENT_HEADER_BYTES: usize = 20;
/// The kind of message that holds a whole page.
const PAGE: u8 = 8;
/// The kind of message that holds one change of a page.
const CHANGE: u8 = 10;

/// The newest readable value of each key.
#[derive(Default)]
pub struct Salvaged {
    chunks: BTreeMap<(u64, u32), Bytes>,
    marks: BTreeMap<Vec<u8>, Bytes>,
    /// For each leaf, the prefix that its keys leave out.
    prefixes: BTreeMap<u64, Vec<u8>>,
    marked: Option<Marked>,
    /// The bytes that follow the intact messages of each segment.
    unread: Vec<Bytes>,
}

struct Message {
    kind: u8,
    /// Segments are numbered in the order of writing, wherever they are in the file.
    segment: u64,
    page: u64,
    body: Bytes,
}

impl Salvaged {
    /// Reads the database in this directory into memory, and changes nothing.
    pub fn read(path: &Path) -> io::Result<Self> {
        layout::reload_all(path)?;
        let file = Bytes::from(fs::read(path.join("db"))?);
        let (mut messages, mut unread) = (Vec::new(), Vec::new());
        for segment in file.chunks(segment_bytes(path)?.max(1)) {
            let mut rest = file.slice_ref(segment.get(SEGMENT_HEADER_BYTES..).unwrap_or_default());
            let mut ahead = rest.clone();
            while let Some(message) = message(&mut ahead) {
                messages.push(message);
                rest = ahead.clone();
            }
            unread.push(rest);
        }
        messages.sort_by_key(|message| message.segment);
        let mut salvaged = Self { marked: Marked::read(path)?, unread, ..Self::default() };
        for Message { kind, page, mut body, .. } in messages {
            match kind {
                PAGE => salvaged.add_leaf(page, &mut body),
                CHANGE => salvaged.add_insertion(page, &mut body),
                _ => None,
            };
        }
        Ok(salvaged)
    }

    /// Whether the database and its sync marker date from different moments, as in a copy and
    /// unlike in a stopped member's directory. `None` if the marker is missing or another log's, or
    /// if damage hides the marker's batch.
    pub fn is_torn(&self) -> Option<bool> {
        let number = |key| self.marks.get(key)?.clone().try_get_u64().ok();
        let marked = self.marked.filter(|marked| marked.id == number(ID) && marked.digest.is_some())?.number;
        let last = number(NUMBER)?;
        if last >= marked {
            // A killed member may have begun one more batch.
            return Some(last - marked > 1);
        }
        // sled stores the batch's number after its length.
        let stored = [&[8][..], &marked.to_be_bytes()].concat();
        let is_hidden = self.unread.iter().any(|rest| rest.windows(stored.len()).any(|bytes| bytes == stored));
        (!is_hidden).then_some(true)
    }

    /// The highest index of which a chunk was found.
    pub fn last_index(&self) -> u64 {
        self.chunks.last_key_value().map_or(0, |((index, _), _)| *index)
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

    fn add_leaf(&mut self, page: u64, body: &mut Bytes) -> Option<()> {
        let (_next, _merging_child, _is_merging) = (number(body)?, number(body)?, byte(body)?);
        let (prefix_bytes, lowest, _highest) = (byte(body)?, string(body)?, string(body)?);
        // Any other page is an index.
        byte(body).filter(|kind| *kind == 0)?;
        self.prefixes.insert(page, lowest.get(..prefix_bytes.into())?.to_vec());
        let keys: Vec<Bytes> = (0..number(body)?).map(|_| string(body)).collect::<Option<_>>()?;
        keys.iter().try_for_each(|key| self.insert(page, key, string(body)?))
    }

    fn add_insertion(&mut self, page: u64, body: &mut Bytes) -> Option<()> {
        // Any other change is a removal, or a step of a merge.
        byte(body).filter(|kind| *kind == 0)?;
        self.insert(page, &string(body)?, string(body)?)
    }

    fn insert(&mut self, page: u64, suffix: &[u8], value: Bytes) -> Option<()> {
        let key = [self.prefixes.get(&page)?, suffix].concat();
        // No mark's name has the length of a chunk's key.
        match parse_key(&key) {
            Ok(place) => self.chunks.insert(place, value),
            Err(_) => self.marks.insert(key, value),
        };
        Some(())
    }
}

/// Takes the next message of a segment; `None` at the end of the intact ones.
fn message(rest: &mut Bytes) -> Option<Message> {
    let checksum = rest.try_get_u32_le().ok()?;
    let mut header = rest.clone();
    let (kind, length, segment, page) = (byte(rest)?, number(rest)?, number(rest)?, number(rest)?);
    header.truncate(header.len() - rest.len());
    let body = take(rest, length)?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&body);
    hasher.update(&header);
    (!hasher.finalize() == checksum).then_some(Message { kind, segment, page, body })
}

fn byte(rest: &mut Bytes) -> Option<u8> {
    rest.try_get_u8().ok()
}

/// Takes a number, whose first byte decides its length.
fn number(rest: &mut Bytes) -> Option<u64> {
    match byte(rest)? {
        first @ 0..=240 => Some(first.into()),
        first @ 241..=248 => Some(240 + u64::from(u16::from_be_bytes([first - 241, byte(rest)?]))),
        249 => Some(2288 + u64::from(rest.try_get_u16().ok()?)),
        first => rest.try_get_uint_le(usize::from(first - 247)).ok(),
    }
}

fn string(rest: &mut Bytes) -> Option<Bytes> {
    let length = number(rest)?;
    take(rest, length)
}

fn take(rest: &mut Bytes, length: u64) -> Option<Bytes> {
    let length = usize::try_from(length).ok().filter(|length| *length <= rest.len())?;
    Some(rest.split_to(length))
}
