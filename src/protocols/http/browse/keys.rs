//! Shows keys as folders, one level at a time.

use bytes::Bytes;
use ringfence_core::{KeyVersion, Span};
use ringfence_service::caller_view::Visible;
use schemars::JsonSchema;
use serde::Serialize;

use super::search::{Needle, preview};
use crate::shapes::{KeyName, Prefix};

const PREVIEW_BYTES: usize = 80;
/// Maximum number of keys that are counted per folder, so that a listing doesn't visit the whole
/// tree.
const COUNTED_MAX: usize = 1000;

/// One page of a folder.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Listing {
    folders: Vec<Folder>,
    keys: Vec<KeyRow>,
    /// The next page's path; null on the last page.
    pub next: Option<String>,
    revision: u64,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Folder {
    #[serde(flatten)]
    prefix: Prefix,
    /// The number of keys in the folder at any depth, counted up to 1000.
    keys: usize,
    /// Whether the folder has more keys than were counted.
    more: bool,
    /// The time of the last write to any of the folder's keys. Null if the folder has more keys
    /// than were counted.
    modified_wall_ms: Option<u64>,
}

/// A key in a list.
#[derive(Debug, Serialize, JsonSchema)]
pub struct KeyRow {
    #[serde(flatten)]
    key: KeyName,
    /// The value's first 80 bytes; null if it isn't text.
    preview: Option<String>,
    /// The value's size.
    bytes: usize,
    version: u64,
    mod_revision: u64,
    modified_wall_ms: u64,
    claim: bool,
    /// The time until the key expires; null if the key has no TTL of its own. A Redis lock is an
    /// example of a key with a TTL.
    remaining_ms: Option<u64>,
}

impl KeyRow {
    fn new(visible: &Visible, found: KeyVersion<&[u8]>) -> Self {
        let KeyVersion { key, value, version, mod_revision, wall_ms: modified_wall_ms, claim, .. } = found;
        let (preview, bytes, remaining_ms) = (preview(value, PREVIEW_BYTES), value.len(), visible.remaining_ms(key));
        Self { key: key.into(), preview, bytes, version, mod_revision, modified_wall_ms, claim, remaining_ms }
    }
}

/// A request for one page of a folder.
pub struct Level {
    pub prefix: Bytes,
    /// The last key or folder of the previous page.
    pub after: Option<Bytes>,
    pub with_claims: bool,
    pub limit: usize,
}

impl Level {
    /// Returns the page, and also the page's last entry if more entries follow.
    pub fn list(&self, visible: &Visible) -> (Listing, Option<Vec<u8>>) {
        let mut listing = Listing { revision: visible.revision(), ..Listing::default() };
        let shown = |keys: Span| visible.keys(&keys).filter(|version| self.with_claims || !version.claim);
        let mut last = self.after.as_deref();
        while let Some(first) = self.rest(last).and_then(|rest| shown(rest).next()) {
            if listing.folders.len() + listing.keys.len() == self.limit {
                return (listing, last.map(<[u8]>::to_vec));
            }
            let folder = self.folder_of(first.key);
            last = Some(folder.unwrap_or(first.key));
            let Some(folder) = folder else {
                listing.keys.push(KeyRow::new(visible, first));
                continue;
            };
            let inside = shown(Span::Prefix(Bytes::copy_from_slice(folder))).take(COUNTED_MAX + 1);
            let (count, wall_ms) = inside.fold((0, 0), |(count, newest), key| (count + 1, key.wall_ms.max(newest)));
            let (keys, more) = (count.min(COUNTED_MAX), count > COUNTED_MAX);
            let modified_wall_ms = (!more).then_some(wall_ms);
            listing.folders.push(Folder { prefix: folder.into(), keys, more, modified_wall_ms });
        }
        (listing, None)
    }

    /// Returns the direct subfolder that contains `key`, with its trailing slash, if the key is in
    /// one.
    fn folder_of<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let slash = key.strip_prefix(&self.prefix[..])?.iter().position(|byte| *byte == b'/')?;
        Some(&key[..=self.prefix.len() + slash])
    }

    /// Returns the span of keys after the entry `last`. If `last` is a folder, the span skips all
    /// keys in that folder.
    fn rest(&self, last: Option<&[u8]>) -> Option<Span> {
        let start = match last.map(|last| (last, self.folder_of(last))) {
            Some((_, Some(folder))) => Span::end_of_prefix(folder)?,
            Some((key, None)) => Bytes::from([key, b"\0"].concat()).max(self.prefix.clone()),
            None => self.prefix.clone(),
        };
        Some(match Span::end_of_prefix(&self.prefix) {
            Some(end) => Span::Between { start, end },
            None => Span::From(start),
        })
    }
}

/// A deleted key that still has a history.
#[derive(Debug, Serialize, JsonSchema)]
pub struct DeletedKey {
    #[serde(flatten)]
    key: KeyName,
    deleted_wall_ms: u64,
}

pub fn find_deleted(visible: &Visible, needle: &Needle, limit: usize) -> Vec<DeletedKey> {
    let found = needle.pick(visible.deleted_keys(), |deletion| deletion.key, limit).into_iter();
    found.map(|deletion| DeletedKey { key: deletion.key.into(), deleted_wall_ms: deletion.wall_ms }).collect()
}

/// Finds keys by name, leaving out claims.
pub fn find(visible: &Visible, needle: &Needle, limit: usize) -> Vec<KeyRow> {
    let all = visible.keys(&Span::From(Bytes::new()));
    let found = needle.pick(all.filter(|version| !version.claim), |version| version.key, limit);
    found.into_iter().map(|version| KeyRow::new(visible, version)).collect()
}
