//! Page headers and meta pages. All numbers are little-endian, as on the machines that etcd runs
//! on.

/// The size of a page's header: its number (8 bytes), its kind (2), its count of elements (2), and
/// its count of overflow pages (4).
pub const HEAD_BYTES: usize = 16;
/// The size of an element: the record in a page that points to a key, and to either the key's value
/// or a child page.
pub const ELEMENT_BYTES: usize = 16;
/// The size of a bucket element's value: the bucket's root page, and a counter.
pub const BUCKET_BYTES: usize = 16;
/// The flag of an element that holds a bucket.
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
/// The number of bytes of a meta page that its checksum covers.
const SUMMED_BYTES: usize = 56;

/// The contents of a meta page: where the database's root is, and how large the database is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The page size, in bytes.
    pub page_bytes: u32,
    /// The root page of the tree of buckets.
    pub root: u64,
    /// The page with the list of free pages.
    pub free_pages: u64,
    /// The number of pages. The file may be longer.
    pub pages: u64,
    /// The id of the transaction that wrote this meta page. Each write transaction increments the
    /// id.
    pub transaction: u64,
}

impl Meta {
    /// The number of bytes, from the start of a page, that [`Meta::read`] needs.
    pub const BYTES: usize = Self::HEAD_BYTES + SUMMED_BYTES + size_of::<u64>();
    /// The size of the page header before the meta.
    pub const HEAD_BYTES: usize = HEAD_BYTES;

    /// Reads a meta page. Returns `None` if the page is of another kind, or damaged.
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

    /// Returns the database's size in bytes.
    pub fn bytes(&self) -> u64 {
        self.pages.saturating_mul(self.page_bytes.into())
    }

    /// Encodes the meta: the page's bytes from the end of the page header up to the offset
    /// [`Meta::BYTES`].
    pub fn encoded(&self) -> Vec<u8> {
        let begins = [MAGIC, VERSION, self.page_bytes, 0].map(u32::to_le_bytes);
        let numbers = [self.root, 0, self.free_pages, self.pages, self.transaction].map(u64::to_le_bytes);
        let mut meta = [begins.as_flattened(), numbers.as_flattened()].concat();
        meta.extend(checksum(&meta).to_le_bytes());
        meta
    }
}

/// Computes the 64-bit FNV-1a hash, which bbolt uses as checksum.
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
