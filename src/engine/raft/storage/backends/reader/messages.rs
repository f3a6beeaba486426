//! The format of sled's file. It consists of segments in any order. A segment has a header, and
//! then messages, each of which holds a page of a tree, or a change of a page.

use bytes::Buf;

pub const SEGMENT_HEADER_BYTES: usize = 20;
/// sled begins no message with fewer bytes left in the segment.
pub const MESSAGE_HEADER_BYTES_MAX: usize = 32;

const PADDING: u8 = 2;
const FREE: u8 = 4;
const PAGE: u8 = 8;
const CHANGE: u8 = 10;
const IN_BLOB: [u8; 3] = [7, 9, 11];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The position of the segment's first byte, among all that sled has ever written.
    pub position: u64,
    /// Everything before this position was written when the segment began.
    pub stable: u64,
}

impl SegmentHeader {
    /// Returns `None` for a segment that is unused, or whose header is damaged.
    pub fn parse(segment: &[u8]) -> Option<Self> {
        let mut rest = segment.get(..SEGMENT_HEADER_BYTES)?;
        if !rest.get_u32_le() != crc32fast::hash(rest) {
            return None;
        }
        let mut position = || u64::try_from(rest.get_i64_le() ^ i64::MAX).unwrap_or(0);
        Some(Self { position: position(), stable: position() })
    }
}

pub struct Message<'a> {
    kind: u8,
    /// Segments are numbered in the order of writing, wherever they are in the file.
    pub segment: u64,
    pub page: u64,
    body: &'a [u8],
}

/// The change that a message makes to its page.
pub enum Effect<'a> {
    Leaf(Leaf<'a>),
    /// The page is freed, or becomes an index.
    NoLeaf,
    /// Sets or removes a key, which lacks its leaf's prefix.
    Change(&'a [u8], Option<&'a [u8]>),
    /// The content is in a file of its own, which rule 3 of the database prevents.
    InBlob,
    Nothing,
}

pub struct Leaf<'a> {
    /// The page with the following keys; 0 in a tree's last leaf.
    pub next: u64,
    pub is_first: bool,
    /// The bytes that all keys of this leaf leave out.
    pub prefix: &'a [u8],
    pub pairs: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Message<'a> {
    /// Takes the message at the front. Leaves `rest` as it is if no intact message begins there.
    pub fn take(rest: &mut &'a [u8]) -> Option<Self> {
        Self::take_if(rest, |_| true)
    }

    /// Takes the next intact page or change, wherever it begins. `segment` is the number that it
    /// must have, if that is known.
    pub fn find(rest: &mut &'a [u8], segment: Option<u64>) -> Option<Self> {
        let is_likely =
            |found: &Self| matches!(found.kind, PAGE | CHANGE) && segment.is_none_or(|number| number == found.segment);
        while !rest.is_empty() {
            if let Some(found) = Self::take_if(rest, is_likely) {
                return Some(found);
            }
            rest.advance(1);
        }
        None
    }

    fn take_if(rest: &mut &'a [u8], is_likely: impl Fn(&Self) -> bool) -> Option<Self> {
        let mut ahead = *rest;
        let checksum = ahead.try_get_u32_le().ok()?;
        let header = ahead;
        let kind = byte(&mut ahead).filter(|kind| *kind != 0)?;
        let (length, segment, page) = (number(&mut ahead)?, number(&mut ahead)?, number(&mut ahead)?);
        let header = &header[..header.len() - ahead.len()];
        let message = Some(Self { kind, segment, page, body: take(&mut ahead, length)? }).filter(is_likely)?;
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(message.body);
        hasher.update(header);
        if !hasher.finalize() != checksum {
            return None;
        }
        *rest = ahead;
        Some(message)
    }

    pub fn ends_segment(&self) -> bool {
        self.kind == PADDING
    }

    pub fn effect(&self) -> Effect<'a> {
        let mut body = self.body;
        match self.kind {
            PAGE => leaf(&mut body).map_or(Effect::NoLeaf, Effect::Leaf),
            CHANGE => change(&mut body).unwrap_or(Effect::Nothing),
            FREE => Effect::NoLeaf,
            kind if IN_BLOB.contains(&kind) => Effect::InBlob,
            _ => Effect::Nothing,
        }
    }
}

fn leaf<'a>(body: &mut &'a [u8]) -> Option<Leaf<'a>> {
    let (next, _merging_child, _is_merging) = (number(body)?, number(body)?, byte(body)?);
    let (prefix_bytes, lowest, _highest) = (byte(body)?, string(body)?, string(body)?);
    // Any other page is an index.
    byte(body).filter(|kind| *kind == 0)?;
    let keys: Vec<&[u8]> = (0..number(body)?).map(|_| string(body)).collect::<Option<_>>()?;
    let pairs = keys.into_iter().map(|key| Some((key, string(body)?))).collect::<Option<_>>()?;
    Some(Leaf { next, is_first: lowest.is_empty(), prefix: lowest.get(..prefix_bytes.into())?, pairs })
}

fn change<'a>(body: &mut &'a [u8]) -> Option<Effect<'a>> {
    match byte(body)? {
        0 => Some(Effect::Change(string(body)?, Some(string(body)?))),
        1 => Some(Effect::Change(string(body)?, None)),
        // Any other change is a step of a merge.
        _ => None,
    }
}

fn byte(rest: &mut &[u8]) -> Option<u8> {
    rest.try_get_u8().ok()
}

/// Takes a number, whose first byte decides its length.
fn number(rest: &mut &[u8]) -> Option<u64> {
    match byte(rest)? {
        first @ 0..=240 => Some(first.into()),
        first @ 241..=248 => Some(240 + u64::from(u16::from_be_bytes([first - 241, byte(rest)?]))),
        249 => Some(2288 + u64::from(rest.try_get_u16().ok()?)),
        first => rest.try_get_uint_le(usize::from(first - 247)).ok(),
    }
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(rest)?;
    take(rest, length)
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(length).ok()?)
}
