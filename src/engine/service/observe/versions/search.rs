//! Searches this member's record, for itself or for another member.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use prost::Message as _;
use ringfence_core::{Author, KeyVersion, Revision, limits::RANGE_BYTES_MAX};
use ringfence_proto::{
    peer::{KeyRecords, KeySearch, NameRange},
    v1::{self, KeyChange, KeyChangesRequest},
};

use super::{
    archive::Archive,
    batch::{Batch, encode_author},
    holes::{self, Hole},
    past::{Moment, Past, may_expire},
    record::KeyRecord,
};

/// Maximum number of keys in one page of a comparison.
pub const KEYS_MAX: usize = 5000;
/// Maximum bytes of the holes in an answer. Beyond it, they are joined.
const HOLES_BYTES_MAX: usize = 128 << 10;

/// The order of a list of changes: newest first, and then by key.
pub type Place<K> = (Reverse<Revision>, K);

/// The first changes of a page, and one more to show that others follow.
pub struct Newest<'a, T> {
    wanted: &'a KeyChangesRequest,
    found: BTreeMap<Place<&'a [u8]>, T>,
}

impl<'a, T> Newest<'a, T> {
    pub fn of(wanted: &'a KeyChangesRequest) -> Self {
        Self { wanted, found: BTreeMap::new() }
    }

    /// Whether enough newer changes were found.
    pub fn is_beyond(&self, revision: Revision, key: &[u8]) -> bool {
        let last = self.found.last_key_value().filter(|_| self.found.len() > self.wanted.limit as usize);
        last.is_some_and(|(last, _)| (Reverse(revision), key) > *last)
    }

    /// Adds a change, unless an earlier page had it. It replaces an earlier offer of that change.
    pub fn offer(&mut self, revision: Revision, key: &'a [u8], change: T) {
        let KeyChangesRequest { after_revision, after_key, limit, .. } = self.wanted;
        let place = (Reverse(revision), key);
        if (*after_revision > 0 && place <= (Reverse(*after_revision), after_key)) || self.is_beyond(revision, key) {
            return;
        }
        self.found.insert(place, change);
        if self.found.len() > *limit as usize + 1 {
            self.found.pop_last();
        }
    }

    pub fn into_changes(self) -> impl Iterator<Item = T> {
        self.found.into_values()
    }
}

pub fn is_in_time(wanted: &KeyChangesRequest, wall_ms: u64) -> bool {
    wanted.since_wall_ms <= wall_ms && (wanted.until_wall_ms == 0 || wall_ms <= wanted.until_wall_ms)
}

/// Takes the changes that fit into a page, and returns whether any were left.
pub fn page(changes: impl Iterator<Item = KeyChange>, limit: u32) -> (Vec<KeyChange>, bool) {
    let mut page = Vec::new();
    let mut bytes = 0;
    for change in changes {
        bytes += change.encoded_len();
        if page.len() == limit as usize || (bytes > RANGE_BYTES_MAX && !page.is_empty()) {
            return (page, true);
        }
        page.push(change);
    }
    (page, false)
}

pub fn change_of(version: KeyVersion, author: Option<&Author>, value_lost: bool) -> KeyChange {
    let kv = v1::KeyValue {
        key: version.key,
        value: version.value,
        create_revision: version.create_revision,
        mod_revision: version.mod_revision,
        version: version.version,
        session_id: version.session.map_or(0, |session| session.0),
        modified_wall_ms: version.wall_ms,
        claim: version.claim,
    };
    let version = v1::KeyVersion { kv: Some(kv), deleted: version.deleted, author: author.map(encode_author) };
    KeyChange { version: Some(version), value_lost }
}

impl KeyRecord {
    /// Learns the search's purges, and answers it. Call it on a blocking thread.
    pub fn find(&self, search: &KeySearch) -> KeyRecords {
        self.learn(&search.purges);
        let has_saved_purges = self.has_saved_purges();
        let archive = self.settled();
        let mut batch = Batch { seen: archive.seen(), purges: self.purges(), ..Batch::default() };
        let (mut changes, mut more) = (Vec::new(), false);
        if let Some(wanted) = &search.changes {
            (changes, more) = changes_in(&archive, &search.ranges, wanted);
            batch.holes = holes_in(&archive, &search.ranges, |hole| hole.life.to.wall_ms >= wanted.since_wall_ms);
        } else if let Some(moment) = search.diff.as_ref().and_then(Moment::of) {
            (batch.versions, more) = versions_after(&archive, &search.ranges, moment);
            batch.holes = holes_in(&archive, &search.ranges, |hole| moment.is_within(hole.life));
        }
        drop(archive);
        KeyRecords { changes, more, has_saved_purges, ..batch.encode() }
    }
}

fn versions_in<'a>(archive: &'a Archive, ranges: &'a [NameRange]) -> impl Iterator<Item = &'a Arc<Past>> {
    ranges.iter().flat_map(|range| archive.versions_in(&range.start, range.end.as_deref()))
}

fn holes_in(archive: &Archive, ranges: &[NameRange], is_wanted: impl Fn(&Hole) -> bool) -> Vec<(String, Hole)> {
    let is_in_range = |hole: &Hole| ranges.iter().any(|range| hole.touches(&range.start, range.end.as_deref()));
    let all = archive.holes().map(|(_, hole)| hole);
    let mut found = all.filter(|hole| is_wanted(hole) && is_in_range(hole)).cloned().collect();
    holes::coarsen(&mut found, HOLES_BYTES_MAX);
    found.into_iter().map(|hole| (String::new(), hole)).collect()
}

/// Each version tells of two changes: its write and its end. The write of the key's next version is
/// offered after that end, and so replaces it.
fn changes_in(archive: &Archive, ranges: &[NameRange], wanted: &KeyChangesRequest) -> (Vec<KeyChange>, bool) {
    let mut newest = Newest::of(wanted);
    for past in versions_in(archive, ranges) {
        for (point, is_end) in [(past.life.from, false), (past.life.to, true)] {
            if is_in_time(wanted, point.wall_ms) {
                newest.offer(point.revision, &past.key, (past, is_end));
            }
        }
    }
    page(newest.into_changes().map(|(past, is_end)| if is_end { end_of(past) } else { write_of(past) }), wanted.limit)
}

fn write_of(past: &Past) -> KeyChange {
    let version = KeyVersion {
        key: Bytes::copy_from_slice(&past.key),
        value: past.value.as_deref().map(Bytes::copy_from_slice).unwrap_or_default(),
        create_revision: past.create_revision,
        mod_revision: past.life.from.revision,
        version: past.version,
        wall_ms: past.life.from.wall_ms,
        ..KeyVersion::default()
    };
    change_of(version, past.written_by.as_deref(), past.value.is_none())
}

fn end_of(past: &Past) -> KeyChange {
    let version = KeyVersion {
        key: Bytes::copy_from_slice(&past.key),
        create_revision: if past.is_deleted { 0 } else { past.create_revision },
        mod_revision: past.life.to.revision,
        version: if past.is_deleted { 0 } else { past.version.saturating_add(1) },
        wall_ms: past.life.to.wall_ms,
        deleted: past.is_deleted,
        ..KeyVersion::default()
    };
    change_of(version, past.ended_by.as_deref(), !past.is_deleted)
}

/// Returns each key's first version that ended after the moment, and whether more keys follow. For
/// a key that may expire, it adds the first deletion, which shows that the key had no expiry time.
fn versions_after(archive: &Archive, ranges: &[NameRange], moment: Moment) -> (Vec<Arc<Past>>, bool) {
    let mut found: Vec<Arc<Past>> = Vec::new();
    let mut bytes = 0;
    for past in versions_in(archive, ranges).filter(|past| moment.precedes(past.life.to)) {
        if let Some(last) = found.last().filter(|last| last.key == past.key) {
            if past.is_deleted && !last.is_deleted && may_expire(&past.key) {
                found.push(Arc::new(past.without_value()));
            }
            continue;
        }
        let past = if moment.is_within(past.life) { past.clone() } else { Arc::new(past.without_value()) };
        bytes += past.size();
        if found.len() >= KEYS_MAX || (bytes > RANGE_BYTES_MAX && !found.is_empty()) {
            return (found, true);
        }
        found.push(past);
    }
    (found, false)
}
