//! Packs holds into chunks. A *hold* is the record of a claim that has ended. Each chunk has two
//! preallocated buffers, so recording a hold doesn't allocate.

use xxhash_rust::xxh3::xxh3_64;

use crate::ended::Hold;

const RECORDS: usize = 512;
/// Maximum bytes of names, owners, reasons and values in a chunk.
const TEXT_BYTES: usize = 32 << 10;

/// The start and end offsets of a text in its chunk.
type Place = (u32, u32);

/// A block of finished holds, in the order in which they ended.
#[derive(Clone, Default)]
pub(super) struct Chunk {
    /// The holds, each with the hash of its lock's name.
    records: Vec<(u64, Hold<Place>)>,
    text: Vec<u8>,
}

impl Chunk {
    /// Adds a hold. If the hold doesn't fit, replaces `self` with a new chunk for it, and returns
    /// the old, full chunk.
    pub fn push(&mut self, hold: &Hold<&[u8]>) -> Option<Self> {
        let bytes: usize =
            [hold.name, hold.owner, hold.user, hold.by, hold.reason, hold.value].map(<[u8]>::len).iter().sum();
        let is_full = self.records.len() == RECORDS || self.text.len() + bytes > TEXT_BYTES;
        let empty = || Self { records: Vec::with_capacity(RECORDS), text: Vec::with_capacity(TEXT_BYTES) };
        let full = is_full.then(|| std::mem::replace(self, empty()));
        let placed = hold.map(|text| {
            let start = self.text.len();
            self.text.extend_from_slice(text);
            (start as u32, self.text.len() as u32)
        });
        self.records.push((xxh3_64(hold.name), placed));
        full
    }

    /// Iterates, newest first, over the holds whose name hash passes `wanted`. Yields each hold
    /// with that hash.
    pub fn newest_first(&self, wanted: impl Fn(u64) -> bool) -> impl Iterator<Item = (u64, Hold<&[u8]>)> {
        let text = |&(start, end): &Place| &self.text[start as usize..end as usize];
        let records = self.records.iter().rev().filter(move |(hash, _)| wanted(*hash));
        records.map(move |(hash, hold)| (*hash, hold.map(text)))
    }

    pub fn last_wall_ms(&self) -> u64 {
        self.records.last().map_or(0, |(_, hold)| hold.ended_wall_ms)
    }
}
