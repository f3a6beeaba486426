//! Packs holds into chunks. A *hold* is the record of a claim that has ended. Each chunk has two
//! preallocated buffers, so recording a hold doesn't allocate.

use ringfence_core::{SessionId, Token};
use xxhash_rust::xxh3::xxh3_64;

const RECORDS: usize = 512;
/// Maximum bytes of names, owners and reasons in a chunk.
const TEXT_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A client released the claim, or deleted the claim's key.
    Released,
    Forced,
    Expired,
    /// A client closed the claim's session.
    Closed,
}

/// A claim that has ended. Times come from the leader's wall clock. `T` is the type of the text
/// fields: either bytes, or offsets into a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold<T> {
    pub name: T,
    /// The description of the claim's session.
    pub owner: T,
    /// The user who forced the release or closed the session; empty if anonymous.
    pub by: T,
    /// The reason for a forced release; may be empty.
    pub reason: T,
    pub session: SessionId,
    pub token: Token,
    pub claimed_wall_ms: u64,
    /// When the claim got the lock; `None` if it never did.
    pub granted_wall_ms: Option<u64>,
    pub ended_wall_ms: u64,
    pub ending: Ending,
}

impl<T> Hold<T> {
    pub(super) fn map<U>(&self, mut convert: impl FnMut(&T) -> U) -> Hold<U> {
        let Self { session, token, claimed_wall_ms, granted_wall_ms, ended_wall_ms, ending, .. } = *self;
        let (name, owner) = (convert(&self.name), convert(&self.owner));
        let (by, reason) = (convert(&self.by), convert(&self.reason));
        Hold { name, owner, by, reason, session, token, claimed_wall_ms, granted_wall_ms, ended_wall_ms, ending }
    }
}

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
        let bytes = hold.name.len() + hold.owner.len() + hold.by.len() + hold.reason.len();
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
