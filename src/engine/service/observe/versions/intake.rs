//! Picks the versions to record while entries are applied. It copies no value, and looks up no
//! author for the short-lived versions of a hot key.

use std::{collections::BTreeMap, sync::Arc};

use ringfence_core::{Author, Event, EventKind, KeyVersion, Revision, State};
use ringfence_proto::peer::Stretch;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    batch::Batch,
    holes::Hole,
    past::{Past, Point, user_of, weight},
};

/// A version that is overwritten sooner is short-lived.
const SHORT_LIFE_MS: u64 = 1000;
/// After this many short-lived versions in a row, a key is hot, and further ones aren't recorded.
const HOT_AFTER: u32 = 16;
/// Maximum number of keys whose short-lived versions are counted at once. Further keys don't become
/// hot, and only their users' floors keep them out.
const RUNS_MAX: usize = 16_384;

/// While the archive drops a user's versions, it would drop those with a shorter life at once.
#[derive(Clone, Copy, Debug)]
pub struct Floor {
    pub life_ms: u64,
    pub until_wall_ms: u64,
}

#[derive(Default)]
pub struct Intake {
    picked: Picked,
    /// The short-lived versions in a row of each key, by its hash.
    runs: BTreeMap<u64, Run>,
    pub floors: BTreeMap<String, Floor>,
    /// The changes since the last snapshot that was installed.
    seen: Option<Stretch>,
}

#[derive(Default)]
struct Run {
    versions: u32,
    last_wall_ms: u64,
}

/// The authors of a version, and of the change that ended it.
type Authors = [Option<Arc<Author>>; 2];

/// The versions that wait for the archive.
#[derive(Default)]
pub struct Picked {
    versions: Vec<(Event, Point, Authors)>,
    bytes: usize,
    shares: BTreeMap<String, Share>,
    seen: Vec<Stretch>,
}

/// One user's part of the waiting versions.
#[derive(Default)]
struct Share {
    bytes: usize,
    /// The deleted keys that found no room.
    refused: Option<Hole>,
}

impl Intake {
    /// Notes that all changes up to this point have passed the intake.
    pub fn reached(&mut self, point: Point) {
        let seen = self.seen.get_or_insert(Stretch { from_wall_ms: point.wall_ms, ..Stretch::default() });
        seen.from_wall_ms = seen.from_wall_ms.min(point.wall_ms);
        seen.to_wall_ms = point.wall_ms;
        seen.last_revision = point.revision;
    }

    /// Notes that the changes up to this revision won't pass the intake.
    pub fn skipped_to(&mut self, revision: Revision, wall_ms: u64) {
        let next = Stretch { after_revision: revision, last_revision: revision, from_wall_ms: wall_ms, to_wall_ms: 0 };
        self.picked.seen.extend(self.seen.replace(next));
    }

    /// Whether the event has ended a version that is worth recording.
    pub fn wants(&mut self, event: &Event, wall_ms: u64) -> bool {
        let Some(ended) = event.lasting_prev() else { return false };
        if wall_ms.saturating_sub(ended.wall_ms) >= SHORT_LIFE_MS || event.kind() == EventKind::Delete {
            return true;
        }
        let hash = xxh3_64(ended.key);
        let Some(run) = self.runs.get_mut(&hash) else {
            if self.runs.len() < RUNS_MAX {
                self.runs.insert(hash, Run { versions: 1, last_wall_ms: wall_ms });
            }
            return true;
        };
        let continues = wall_ms.saturating_sub(run.last_wall_ms) < SHORT_LIFE_MS;
        *run = Run { versions: if continues { run.versions.saturating_add(1) } else { 1 }, last_wall_ms: wall_ms };
        run.versions <= HOT_AFTER
    }

    /// Queues the version that an event of this state has ended. A user gets only as many bytes as
    /// are still free of twice `bytes_max`, so a flood leaves room for the others.
    pub fn pick(&mut self, state: &State, event: &Event, end: Point, bytes_max: usize) {
        let Some(ended) = event.lasting_prev() else { return };
        let authors = state.authors_of(event);
        let user = user_of(authors[1].map(Arc::as_ref));
        let is_deleted = event.kind() == EventKind::Delete;
        if !is_deleted && self.is_below_floor(user, &ended, end) {
            return;
        }
        let picked = &mut self.picked;
        let share = match picked.shares.get_mut(user) {
            Some(share) => share,
            None => picked.shares.entry(user.to_owned()).or_default(),
        };
        let bytes = weight(ended.key.len() + ended.value.len());
        if share.bytes + bytes + picked.bytes <= 2 * bytes_max {
            share.bytes += bytes;
            picked.bytes += bytes;
            picked.versions.push((event.clone(), end, authors.map(Option::<&_>::cloned)));
        } else if is_deleted {
            let hole = Hole::of(&ended, end);
            share.refused.get_or_insert_with(|| hole.clone()).include(hole);
        }
    }

    fn is_below_floor(&self, user: &str, ended: &KeyVersion<&[u8]>, end: Point) -> bool {
        let floor = self.floors.get(user).filter(|floor| end.wall_ms < floor.until_wall_ms);
        floor.is_some_and(|floor| end.wall_ms.saturating_sub(ended.wall_ms) < floor.life_ms)
    }

    /// Takes the new versions, with the part of the log that they come from.
    pub fn take(&mut self) -> Picked {
        let now_ms = self.seen.map_or(0, |seen| seen.to_wall_ms);
        self.runs.retain(|_, run| now_ms.saturating_sub(run.last_wall_ms) < SHORT_LIFE_MS);
        self.floors.retain(|_, floor| now_ms < floor.until_wall_ms);
        let mut picked = std::mem::take(&mut self.picked);
        picked.seen.extend(self.seen);
        picked
    }
}

impl Picked {
    /// Copies the versions out of their events. Don't hold the intake meanwhile.
    pub fn into_batch(self) -> Batch {
        let copy = |(event, end, [written_by, ended_by]): (Event, Point, Authors)| {
            let past = Past::of(&event.lasting_prev()?, end, event.kind() == EventKind::Delete);
            Some(Arc::new(Past { written_by, ended_by, ..past }))
        };
        let refused = self.shares.into_iter().filter_map(|(user, share)| Some((user, share.refused?)));
        Batch {
            versions: self.versions.into_iter().filter_map(copy).collect(),
            holes: refused.collect(),
            seen: self.seen,
            purges: Vec::new(),
        }
    }
}
