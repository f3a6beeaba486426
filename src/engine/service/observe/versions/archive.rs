//! Keeps the ended versions within a limit in bytes, and tracks what the file lacks.
//!
//! Each version counts for the user who ended it. Over the limit, the users with the most bytes
//! lose versions until all of them have equally many. So nobody loses any within an equal share.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use ringfence_proto::peer::Stretch;

use super::{
    batch::Batch,
    holes::{self, Hole},
    intake::Floor,
    past::Past,
    purges::Purges,
};
use crate::observe::losses::coverage::Coverage;

/// A trim frees this part of the limit, because each one visits all versions.
const TRIMMED_PARTS: usize = 8;
/// Maximum bytes of one user's holes: about 300. Beyond it, they are joined.
const HOLES_BYTES_MAX: usize = 64 << 10;
/// The memory of a user's shelf beside its holes.
const SHELF_BYTES: usize = 128;
/// Versions that lived longer than a day are equally valuable, so the oldest of them go first.
const LIFE_MS_MAX: u64 = 24 * 3_600_000;
/// A version has lost half its worth an hour after its end.
const HALF_WORTH_MS: f64 = 3_600_000.0;
/// How long a user's floor lasts after a trim.
const FLOOR_MS: u64 = 60_000;

#[derive(Default)]
pub struct Archive {
    versions: BTreeSet<Arc<Past>>,
    shelves: BTreeMap<String, Shelf>,
    seen: Coverage,
    purges: Purges,
    /// The newest end of a version. It stands in for a clock, so that members trim alike.
    newest_wall_ms: u64,
    /// The floors that trims have set since the intake last got them.
    pub floors: BTreeMap<String, Floor>,
    /// The records that the file lacks, and their bytes; `None` if it must be written anew.
    unsaved: Option<(Batch, usize)>,
}

/// One user's part of the archive.
#[derive(Default)]
struct Shelf {
    version_bytes: usize,
    holes: Vec<Hole>,
}

impl Shelf {
    fn bytes(&self, user: &str) -> usize {
        SHELF_BYTES + user.len() + self.version_bytes + holes::weight(&self.holes)
    }
}

impl Archive {
    /// Adds records, and then drops what exceeds the limit. Adding a version twice changes nothing.
    pub fn add(&mut self, batch: Batch, bytes_max: usize) {
        if self.purges.add(&batch.purges) {
            self.erase_purged();
        }
        self.seen.add(batch.seen);
        let grows = !batch.versions.is_empty() || !batch.holes.is_empty();
        for past in batch.versions {
            let is_purged = self.purges.cover(&past.key, past.life.to.revision);
            self.add_version(if is_purged { Arc::new(past.without_value()) } else { past });
        }
        for (user, hole) in batch.holes {
            if let Some((unsaved, bytes)) = &mut self.unsaved {
                *bytes += hole.weight();
                unsaved.holes.push((user.clone(), hole.clone()));
            }
            self.shelves.entry(user).or_default().holes.push(hole);
        }
        if grows && self.bytes() > bytes_max {
            self.trim(bytes_max - bytes_max / TRIMMED_PARTS);
        }
        self.unsaved.take_if(|(_, bytes)| *bytes > bytes_max);
    }

    fn add_version(&mut self, past: Arc<Past>) {
        if !self.versions.insert(past.clone()) {
            return;
        }
        self.newest_wall_ms = self.newest_wall_ms.max(past.life.to.wall_ms);
        let weight = past.weight();
        match self.shelves.get_mut(past.user()) {
            Some(shelf) => shelf.version_bytes += weight,
            None => self.shelves.entry(past.user().to_owned()).or_default().version_bytes = weight,
        }
        if let Some((unsaved, bytes)) = &mut self.unsaved {
            *bytes += weight;
            unsaved.versions.push(past);
        }
    }

    fn erase_purged(&mut self) {
        let is_purged = |past: &&Arc<Past>| past.value.is_some() && self.purges.cover(&past.key, past.life.to.revision);
        let purged: Vec<_> = self.versions.iter().filter(is_purged).cloned().collect();
        self.unsaved = None;
        for past in purged {
            self.remove(&past);
            self.add_version(Arc::new(past.without_value()));
        }
    }

    fn remove(&mut self, past: &Past) {
        self.versions.remove(past);
        if let Some(shelf) = self.shelves.get_mut(past.user()) {
            shelf.version_bytes -= past.weight();
        }
    }

    /// The bytes that count against the limit.
    pub fn bytes(&self) -> usize {
        self.shelves.iter().map(|(user, shelf)| shelf.bytes(user)).sum()
    }

    fn trim(&mut self, bytes_max: usize) {
        let share = equal_share(self.shelves.iter().map(|(user, shelf)| shelf.bytes(user)).collect(), bytes_max);
        let holes_max = HOLES_BYTES_MAX.min(share / 4);
        let over = self.shelves.iter().filter(|(user, shelf)| shelf.bytes(user) > share);
        let mut losers: BTreeMap<String, Vec<(f64, Arc<Past>)>> =
            over.map(|(user, _)| (user.clone(), Vec::new())).collect();
        for (worth, past) in self.worths() {
            if let Some(candidates) = losers.get_mut(past.user()) {
                candidates.push((worth, past.clone()));
            }
        }
        for (user, mut candidates) in losers {
            candidates.sort_by(|(one, _), (other, _)| one.total_cmp(other));
            let mut shelf = self.shelves.remove(&user).unwrap_or_default();
            let mut dropped_worth = 0.0;
            for (worth, past) in candidates {
                if SHELF_BYTES + user.len() + shelf.version_bytes + holes_max <= share {
                    break;
                }
                self.versions.remove(&past);
                shelf.version_bytes -= past.weight();
                shelf.holes.extend(past.is_deleted.then(|| Hole::of_past(&past)));
                dropped_worth = worth;
            }
            let life_ms = (dropped_worth * HALF_WORTH_MS) as u64;
            self.floors.insert(user.clone(), Floor { life_ms, until_wall_ms: self.newest_wall_ms + FLOOR_MS });
            holes::coarsen(&mut shelf.holes, holes_max);
            self.shelve(user, shelf, share, holes_max);
        }
    }

    /// Puts a trimmed shelf back. With very many users, not even one hole each may fit. The
    /// anonymous user then takes their holes over.
    fn shelve(&mut self, user: String, shelf: Shelf, share: usize, holes_max: usize) {
        if shelf.version_bytes > 0 || (!shelf.holes.is_empty() && shelf.bytes(&user) <= share) {
            self.shelves.insert(user, shelf);
        } else if !shelf.holes.is_empty() {
            let common = &mut self.shelves.entry(String::new()).or_default().holes;
            common.extend(shelf.holes);
            holes::coarsen(common, holes_max);
        }
    }

    /// Visits all versions with their worths. A deleted version is worth as much as the best
    /// earlier one of its key, because its hole would cast doubt on those too.
    fn worths(&self) -> impl Iterator<Item = (f64, &Arc<Past>)> {
        let mut best: Option<(f64, &Past)> = None;
        self.versions.iter().map(move |past| {
            let is_same_key =
                |earlier: &Past| earlier.create_revision == past.create_revision && earlier.key == past.key;
            let own = self.worth(past);
            let most = best.filter(|(_, earlier)| is_same_key(earlier)).map_or(own, |(worth, _)| worth.max(own));
            best = Some((most, past));
            (if past.is_deleted { most } else { own }, past)
        })
    }

    /// A version is worth more the longer it lived, and less the longer ago it ended.
    fn worth(&self, past: &Past) -> f64 {
        let age_ms = self.newest_wall_ms.saturating_sub(past.life.to.wall_ms);
        (past.life.length_ms().min(LIFE_MS_MAX) + 1) as f64 / (age_ms as f64 + HALF_WORTH_MS)
    }

    /// Visits the versions of an interval of keys by key, each key's oldest first.
    pub fn versions_in<'a>(
        &'a self,
        start: &[u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a Arc<Past>> + use<'a> {
        let from_start = self.versions.range::<Past, _>((Bound::Included(&Past::first_of(start)), Bound::Unbounded));
        from_start.take_while(move |past| end.is_none_or(|end| *past.key < *end))
    }

    /// Visits all holes, each with its user.
    pub fn holes(&self) -> impl Iterator<Item = (&String, &Hole)> {
        self.shelves.iter().flat_map(|(user, shelf)| shelf.holes.iter().map(move |hole| (user, hole)))
    }

    pub fn seen(&self) -> Vec<Stretch> {
        self.seen.after(&Stretch::default())
    }

    pub fn purges(&self) -> &Purges {
        &self.purges
    }

    /// Returns the records for a new file.
    pub fn take_all(&mut self) -> Batch {
        self.unsaved = Some(Default::default());
        Batch {
            versions: self.versions.iter().cloned().collect(),
            holes: self.holes().map(|(user, hole)| (user.clone(), hole.clone())).collect(),
            seen: self.seen(),
            purges: self.purges.list().to_vec(),
        }
    }

    /// Returns the records to append to the file, or `None` if they need more than these bytes, or
    /// the file must be written anew. They include the versions that were dropped meanwhile, so
    /// that a start makes the same holes again.
    pub fn take_unsaved(&mut self, bytes_max: usize) -> Option<Batch> {
        self.unsaved.take_if(|(_, bytes)| *bytes > bytes_max);
        let (unsaved, _) = std::mem::take(self.unsaved.as_mut()?);
        Some(Batch { seen: self.seen(), ..unsaved })
    }
}

/// Returns the most bytes that each user may keep, so that all together fit into `bytes_max`.
fn equal_share(mut bytes: Vec<usize>, bytes_max: usize) -> usize {
    bytes.sort_unstable();
    let mut left = bytes_max;
    for (smaller, own) in bytes.iter().enumerate() {
        let share = left / (bytes.len() - smaller);
        if *own > share {
            return share;
        }
        left -= own;
    }
    bytes_max
}
