//! Plans a database, and yields its pages in file order.
//!
//! The first pages point to all other pages, so all lengths must be known before the first byte is
//! written. The plan takes 16 bytes for each page. Keys and values are fetched only when their page
//! is written.

use crate::page::{BUCKET_BYTES, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, Meta, kind};

/// The page size in bytes.
pub const PAGE_BYTES: usize = 4096;

const FREE_PAGES: u64 = 2;
const ROOT: u64 = 3;
/// The page number at which the first bucket starts.
const FIRST: u64 = 4;

/// The keys and values of a bucket, in the order of the keys. Keys must be unique and not empty.
pub trait Entries {
    /// Number of entries.
    fn count(&self) -> usize;
    /// The lengths of a key and of its value.
    fn lengths(&self, index: usize) -> (usize, usize);
    /// Appends the key at `index` to `out`.
    fn key(&self, index: usize, out: &mut Vec<u8>);
    /// Appends the value at `index` to `out`.
    fn value(&self, index: usize, out: &mut Vec<u8>);
}

impl Entries for Vec<(Vec<u8>, Vec<u8>)> {
    fn count(&self) -> usize {
        self.len()
    }

    fn lengths(&self, index: usize) -> (usize, usize) {
        (self[index].0.len(), self[index].1.len())
    }

    fn key(&self, index: usize, out: &mut Vec<u8>) {
        out.extend(&self[index].0);
    }

    fn value(&self, index: usize, out: &mut Vec<u8>) {
        out.extend(&self[index].1);
    }
}

/// The page layout of a database, computed before any of it is written.
pub struct Layout {
    buckets: Vec<Bucket>,
    pages: u64,
}

struct Bucket {
    name: &'static str,
    entries: Box<dyn Entries + Send + Sync>,
    /// The tree's levels, from the leaves up to the single root.
    levels: Vec<Level>,
}

/// The pages of one level of a tree, plus a final item that marks where the last page ends.
type Level = Vec<Place>;

#[derive(Clone, Copy)]
struct Place {
    /// The index of the page's first element. In a leaf, this indexes the bucket's entries. In a
    /// branch, it indexes the pages of the level below.
    element: usize,
    page: u64,
}

impl Layout {
    /// Plans a database of these buckets, which must be sorted by name. All the names together must
    /// fit in one page. Takes time in proportion to the number of entries.
    pub fn new(buckets: Vec<(&'static str, Box<dyn Entries + Send + Sync>)>) -> Self {
        let mut pages = FIRST;
        let buckets = buckets.into_iter().map(|(name, entries)| Bucket::new(name, entries, &mut pages)).collect();
        Self { buckets, pages }
    }

    /// The size of the file.
    pub fn bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    /// The id of the transaction that writes the database. A greater [`Meta::transaction`] means
    /// that another program has changed the database since.
    pub const TRANSACTION: u64 = 1;

    /// Yields all pages. Each item is a page together with its overflow pages.
    pub fn pages(&self) -> impl Iterator<Item = Vec<u8>> + Send + '_ {
        let metas = (0..=Self::TRANSACTION).map(|transaction| self.meta(transaction));
        let free_pages = filled(head(FREE_PAGES, kind::FREE_PAGES, 0, 1), 1);
        let buckets = self.buckets.iter().flat_map(Bucket::pages);
        metas.chain([free_pages, self.root()]).chain(buckets)
    }

    fn meta(&self, transaction: u64) -> Vec<u8> {
        let mut page = head(transaction, kind::META, 0, 1);
        let page_bytes = PAGE_BYTES as u32;
        let meta = Meta { page_bytes, root: ROOT, free_pages: FREE_PAGES, pages: self.pages, transaction };
        page.extend(meta.encoded());
        filled(page, 1)
    }

    /// Builds the root page: a single leaf whose values point to the buckets' root pages.
    fn root(&self) -> Vec<u8> {
        let places = self.buckets.iter().map(|bucket| {
            let mut value = bucket.root().to_le_bytes().to_vec();
            value.resize(BUCKET_BYTES, 0);
            (bucket.name.as_bytes().to_vec(), value)
        });
        let places: Vec<_> = places.collect();
        leaf(ROOT, 1, &places, 0..places.len(), IS_BUCKET)
    }
}

impl Bucket {
    fn new(name: &'static str, entries: Box<dyn Entries + Send + Sync>, pages: &mut u64) -> Self {
        let leaves = level(entries.count(), pages, |index| {
            let (key, value) = entries.lengths(index);
            key + value
        });
        let mut bucket = Self { name, entries, levels: vec![leaves] };
        while let Some(below) = bucket.levels.last().map(|below| below.len() - 1).filter(|below| *below > 1) {
            let height = bucket.levels.len();
            let branches = level(below, pages, |index| bucket.entries.lengths(bucket.first(height, index)).0);
            bucket.levels.push(branches);
        }
        bucket
    }

    /// Returns the index of the first bucket entry in the subtree under `element`, at this height
    /// of the tree.
    fn first(&self, height: usize, element: usize) -> usize {
        self.levels[..height].iter().rev().fold(element, |element, below| below[element].element)
    }

    fn root(&self) -> u64 {
        self.levels.last().and_then(|top| top.first()).map_or(0, |root| root.page)
    }

    fn pages(&self) -> impl Iterator<Item = Vec<u8>> + Send + '_ {
        self.levels.iter().enumerate().flat_map(move |(height, level)| {
            level.windows(2).map(move |places| {
                let [begins, ends] = [places[0], places[1]];
                let (run, elements) = ((ends.page - begins.page) as usize, begins.element..ends.element);
                match height {
                    0 => leaf(begins.page, run, &*self.entries, elements, 0),
                    _ => self.branch(begins.page, run, height, elements),
                }
            })
        })
    }

    /// Builds a branch page, which lists each child with its first key.
    fn branch(&self, number: u64, run: usize, height: usize, elements: std::ops::Range<usize>) -> Vec<u8> {
        let mut page = head(number, kind::BRANCH, elements.len(), run);
        let data = page.len() + elements.len() * ELEMENT_BYTES;
        page.resize(data, 0);
        for (nth, element) in elements.enumerate() {
            let (at, key) = (HEAD_BYTES + nth * ELEMENT_BYTES, page.len());
            self.entries.key(self.first(height, element), &mut page);
            let numbers = [key - at, page.len() - key].map(|number| (number as u32).to_le_bytes());
            let leads_to = self.levels[height - 1][element].page.to_le_bytes();
            page[at..at + ELEMENT_BYTES].copy_from_slice(&[numbers.as_flattened(), &leads_to].concat());
        }
        filled(page, run)
    }
}

/// Packs `count` elements into as few pages as possible, in order. An element that is larger than a
/// page gets its own page with overflow.
fn level(count: usize, pages: &mut u64, bytes: impl Fn(usize) -> usize) -> Level {
    let (mut level, mut used) = (vec![Place { element: 0, page: *pages }], HEAD_BYTES);
    for element in 0..count {
        let more = ELEMENT_BYTES + bytes(element);
        if used > HEAD_BYTES && used + more > PAGE_BYTES {
            *pages += used.div_ceil(PAGE_BYTES) as u64;
            level.push(Place { element, page: *pages });
            used = HEAD_BYTES;
        }
        used += more;
    }
    *pages += used.div_ceil(PAGE_BYTES) as u64;
    level.push(Place { element: count, page: *pages });
    level
}

fn leaf(
    number: u64,
    run: usize,
    entries: &(impl Entries + ?Sized),
    elements: std::ops::Range<usize>,
    flags: u32,
) -> Vec<u8> {
    let mut page = head(number, kind::LEAF, elements.len(), run);
    let data = page.len() + elements.len() * ELEMENT_BYTES;
    page.resize(data, 0);
    for (nth, element) in elements.enumerate() {
        let (at, key) = (HEAD_BYTES + nth * ELEMENT_BYTES, page.len());
        entries.key(element, &mut page);
        let value = page.len();
        entries.value(element, &mut page);
        let places = [key - at, value - key, page.len() - value].map(|number| (number as u32).to_le_bytes());
        page[at..at + ELEMENT_BYTES].copy_from_slice(&[&flags.to_le_bytes(), places.as_flattened()].concat());
    }
    filled(page, run)
}

/// Builds the header of a page that spans `run` pages.
fn head(number: u64, kind: u16, elements: usize, run: usize) -> Vec<u8> {
    let mut page = Vec::with_capacity(run * PAGE_BYTES);
    page.extend(number.to_le_bytes());
    page.extend(kind.to_le_bytes());
    page.extend((elements as u16).to_le_bytes());
    page.extend((run as u32 - 1).to_le_bytes());
    page
}

fn filled(mut page: Vec<u8>, run: usize) -> Vec<u8> {
    page.resize(run * PAGE_BYTES, 0);
    page
}
