//! Reads any bbolt database page by page. The reader validates everything that it reads, and an
//! error names the damaged page.

use std::io::{self, Read, Seek, SeekFrom};

use crate::page::{BUCKET_BYTES, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, Meta, kind, number16, number32, number64};

/// The page sizes that bbolt supports, as powers of two: 1 KiB to 16 MiB.
const PAGE_BITS: std::ops::RangeInclusive<u32> = 10..=24;
/// Maximum size of a page, including its overflow pages. This is large enough for the largest
/// request that etcd can be configured to accept.
const RUN_BYTES_MAX: u64 = 256 << 20;
/// Maximum height of a tree. Even with only two keys on each page, no real file needs more levels.
const HEIGHT_MAX: usize = 48;

/// A bbolt database that is open for reading.
pub struct Database<R> {
    input: R,
    meta: Meta,
}

/// An element of a page.
struct Element<'a> {
    key: &'a [u8],
    what: Content<'a>,
}

enum Content<'a> {
    /// A child page.
    Page(u64),
    Value(&'a [u8]),
    Bucket(&'a [u8]),
}

/// The state of a walk through a tree.
struct Walk<'a> {
    each: &'a mut dyn FnMut(&Element<'_>) -> io::Result<()>,
    last: Vec<u8>,
    /// The number of pages that the walk may still read. This budget starts at the database's page
    /// count, so only a tree with a cycle exhausts it.
    left: u64,
}

impl<R: Read + Seek> Database<R> {
    /// Opens a database.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] if the input isn't a
    /// database or is truncated; otherwise the input's own error.
    pub fn open(mut input: R) -> io::Result<Self> {
        let mut meta_at = |place: u64| -> io::Result<Option<Meta>> {
            input.seek(SeekFrom::Start(place))?;
            let mut page = Vec::new();
            input.by_ref().take(Meta::BYTES as u64).read_to_end(&mut page)?;
            let has_size = |meta: &Meta| PAGE_BITS.map(|bits| 1 << bits).any(|bytes| bytes == meta.page_bytes);
            Ok(Meta::read(&page).filter(has_size))
        };
        let first = meta_at(0)?;
        // The first meta page gives the page size, which is also the offset of the second meta
        // page. If the first is damaged, try each possible page size.
        let places =
            PAGE_BITS.map(|bits| 1 << bits).filter(|place| first.is_none_or(|first| first.page_bytes == *place));
        let mut newest = first;
        for place in places {
            let second = meta_at(place.into())?.filter(|second| second.page_bytes == place);
            newest = newest.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        }
        let meta = newest.ok_or_else(|| damaged("neither of its first two pages is a valid meta page"))?;
        let bytes = input.seek(SeekFrom::End(0))?;
        if bytes < meta.bytes() {
            let what = format!("it is cut off: it has {bytes} bytes, and should have {}", meta.bytes());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what));
        }
        Ok(Self { input, meta })
    }

    /// Returns the meta page in effect: the newest undamaged one.
    pub fn meta(&self) -> Meta {
        self.meta
    }

    /// Calls `each` with every key and value of a bucket, in the order of the keys. A missing
    /// bucket counts as empty. Nested buckets are skipped.
    ///
    /// # Errors
    /// The same errors as [`Database::open`], or the first error that `each` returns.
    pub fn for_each(&mut self, bucket: &str, mut each: impl FnMut(&[u8], &[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut found = None;
        self.walk(self.meta.root, &mut |element| {
            if let Content::Bucket(place) = element.what
                && element.key == bucket.as_bytes()
            {
                found = Some(place.to_vec());
            }
            Ok(())
        })?;
        let Some(place) = found else { return Ok(()) };
        let mut each = |element: &Element<'_>| match element.what {
            Content::Value(value) => each(element.key, value),
            _ => Ok(()),
        };
        match number64(&place, 0) {
            // A root page of 0 means a small bucket that is stored inline: the bucket's only page
            // is embedded in this value.
            Some(0) => {
                let page = place.get(BUCKET_BYTES..).unwrap_or_default();
                elements(page)
                    .try_for_each(|element| each(&element.ok_or_else(|| damaged("a small bucket is damaged"))?))
            }
            Some(root) => self.walk(root, &mut each),
            None => Err(damaged("a bucket's header is missing")),
        }
    }

    fn walk(&mut self, root: u64, each: &mut dyn FnMut(&Element<'_>) -> io::Result<()>) -> io::Result<()> {
        let mut walk = Walk { each, last: Vec::new(), left: self.meta.pages };
        self.walk_below(root, 0, &mut walk)
    }

    fn walk_below(&mut self, number: u64, height: usize, walk: &mut Walk<'_>) -> io::Result<()> {
        let wrong = |what: &str| damaged(&format!("page {number}: {what}"));
        let page = self.page(number)?;
        // A valid tree contains each page at most once, so visiting too many pages reveals a cycle.
        let pages = page.len() as u64 / u64::from(self.meta.page_bytes);
        let left = walk.left.checked_sub(pages).filter(|_| height < HEIGHT_MAX);
        walk.left = left.ok_or_else(|| wrong("its references form a cycle"))?;
        let mut below = Vec::new();
        for element in elements(&page) {
            let element = element.ok_or_else(|| wrong("an element is outside of it"))?;
            if let Content::Page(page) = element.what {
                below.push(page);
                continue;
            }
            if element.key <= &walk.last[..] {
                return Err(wrong("its keys are out of order"));
            }
            walk.last.clear();
            walk.last.extend(element.key);
            (walk.each)(&element)?;
        }
        drop(page);
        below.into_iter().try_for_each(|page| self.walk_below(page, height + 1, walk))
    }

    /// Reads a page together with its overflow pages.
    fn page(&mut self, number: u64) -> io::Result<Vec<u8>> {
        let wrong = |what: &str| damaged(&format!("page {number}: {what}"));
        let page_bytes = u64::from(self.meta.page_bytes);
        if number >= self.meta.pages {
            return Err(wrong("there is no such page"));
        }
        self.input.seek(SeekFrom::Start(number * page_bytes))?;
        let mut page = vec![0; self.meta.page_bytes as usize];
        self.input.read_exact(&mut page)?;
        let kind = number16(&page, 8).unwrap_or_default();
        if number64(&page, 0) != Some(number) || ![kind::BRANCH, kind::LEAF].contains(&kind) {
            return Err(wrong("its header has the wrong page number or type"));
        }
        let more = u64::from(number32(&page, 12).unwrap_or_default());
        let bytes = (more + 1) * page_bytes;
        if more >= self.meta.pages - number || bytes > RUN_BYTES_MAX {
            return Err(wrong("it is too long"));
        }
        page.resize(bytes as usize, 0);
        self.input.read_exact(&mut page[page_bytes as usize..])?;
        Ok(page)
    }
}

/// The elements of a page. An element that reaches beyond the page is `None`.
fn elements(page: &[u8]) -> impl Iterator<Item = Option<Element<'_>>> {
    let is_leaf = number16(page, 8) == Some(kind::LEAF);
    let count = usize::from(number16(page, 10).unwrap_or_default());
    (0..count).map(move |nth| {
        let at = HEAD_BYTES + nth * ELEMENT_BYTES;
        let number = |place| Some(number32(page, at + place)? as usize);
        let piece = |begins: usize, bytes| page.get(begins..)?.get(..bytes);
        if !is_leaf {
            let key = piece(at + number(0)?, number(4)?)?;
            return Some(Element { key, what: Content::Page(number64(page, at + 8)?) });
        }
        let (begins, key_bytes) = (at + number(4)?, number(8)?);
        let key = piece(begins, key_bytes)?;
        let value = piece(begins + key_bytes, number(12)?)?;
        let what = if number32(page, at)? & IS_BUCKET == 0 { Content::Value(value) } else { Content::Bucket(value) };
        Some(Element { key, what })
    })
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}
