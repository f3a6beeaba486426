//! What a page begins with. All numbers are little-endian, as on the machines that etcd runs on.

/// Before the elements of a page: its number (8 bytes), its kind (2), how many elements it has (2),
/// and how many pages behind it belong to it (4).
pub const HEAD_BYTES: usize = 16;
/// An element says where its key and its value stand, or to which page it leads.
pub const ELEMENT_BYTES: usize = 16;
/// Of the value of an element that is a bucket: the page where that begins, and a counter.
pub const BUCKET_BYTES: usize = 16;
/// The flag of such an element.
pub const IS_BUCKET: u32 = 1;

/// Kinds of pages.
pub mod kind {
    pub const BRANCH: u16 = 0x01;
    pub const LEAF: u16 = 0x02;
    pub const META: u16 = 0x04;
    pub const FREE_PAGES: u16 = 0x10;
}

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// Of a meta, before its checksum.
const SUMMED_BYTES: usize = 56;

/// Where a database begins, and how large it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// Bytes of a page.
    pub page_bytes: u32,
    /// The page where the tree of buckets begins.
    pub root: u64,
    /// The page with the list of free pages.
    pub free_pages: u64,
    /// Number of pages. The file may go on behind them.
    pub pages: u64,
    /// Number of the transaction that wrote it: each change of the database takes the next one.
    pub transaction: u64,
}

impl Meta {
    /// Bytes at the beginning of a page that [`Meta::read`] needs.
    pub const BYTES: usize = Self::HEAD_BYTES + SUMMED_BYTES + size_of::<u64>();
    /// Bytes of the page in front of the meta.
    pub const HEAD_BYTES: usize = HEAD_BYTES;

    /// Reads the meta of a page; `None` if that has none, or a damaged one.
    pub fn read(page: &[u8]) -> Option<Self> {
        let meta = page.get(HEAD_BYTES..Self::BYTES)?;
        let is_known = number32(meta, 0)? == MAGIC && number32(meta, 4)? == VERSION;
        let is_whole = number64(meta, SUMMED_BYTES)? == checksum(meta.get(..SUMMED_BYTES)?);
        (is_known && is_whole).then_some(Self {
            page_bytes: number32(meta, 8)?,
            root: number64(meta, 16)?,
            free_pages: number64(meta, 32)?,
            pages: number64(meta, 40)?,
            transaction: number64(meta, 48)?,
        })
    }

    /// Bytes of the database.
    pub fn bytes(&self) -> u64 {
        self.pages.saturating_mul(self.page_bytes.into())
    }

    /// The meta as it stands behind the head of its page, up to [`Meta::BYTES`].
    pub fn encoded(&self) -> Vec<u8> {
        let begins = [MAGIC, VERSION, self.page_bytes, 0].map(u32::to_le_bytes);
        let numbers = [self.root, 0, self.free_pages, self.pages, self.transaction].map(u64::to_le_bytes);
        let mut meta = [begins.as_flattened(), numbers.as_flattened()].concat();
        meta.extend(checksum(&meta).to_le_bytes());
        meta
    }
}

/// FNV-1a, of 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    const BEGINS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    bytes.iter().fold(BEGINS, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(PRIME))
}

pub fn number16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub fn number32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub fn number64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
