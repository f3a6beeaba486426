//! Fills the archive from its three sources: the stored file, the applied log, and the history in a
//! snapshot.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use parking_lot::{Mutex, MutexGuard};
use ringfence_core::{
    Author, Entry, Event, EventKind, Outcome, State,
    query::{Changes, Stats},
};
use ringfence_proto::peer::{KeyRecords, Purge, Stretch};
use ringfence_replica::{Observer, Replica};

use super::{
    archive::Archive,
    batch::Batch,
    holes::Hole,
    intake::Intake,
    past::{Point, may_expire, user_of},
    purges::Purges,
};
use crate::proposer::wall_ms;

/// The default of the setting `key_record_bytes`: about 90 000 versions of 100 bytes.
pub const KEY_RECORD_BYTES: u64 = 32 << 20;
/// The bytes of a snapshot's history that are read at once.
const SLICE_BYTES: usize = 256 << 10;

pub struct KeyRecord {
    replica: Weak<Replica>,
    bytes_max: AtomicUsize,
    /// Entries are applied under this mutex, so hold it briefly.
    arriving: Mutex<Arriving>,
    /// Lock it only on a blocking thread: a search or a trim holds it for milliseconds.
    archive: Mutex<Archive>,
    /// The file's content and its cluster's instance id, until the member knows its own.
    stored: Mutex<Option<(u64, Archive)>>,
    /// All known purges. The archive follows when it settles.
    purges: Mutex<Purges>,
    /// The digest of the purges in the file.
    saved_purges: AtomicU64,
}

#[derive(Default)]
struct Arriving {
    intake: Intake,
    /// The file's instance id, and its last stretch. A replay of those entries adds nothing.
    stored: Option<(u64, Stretch)>,
    /// The last snapshot, until its history is recorded.
    snapshot: Option<State>,
}

impl Default for KeyRecord {
    fn default() -> Self {
        Self::of(Weak::new())
    }
}

impl Observer for KeyRecord {
    fn decided(&self, _leader: u64, _index: u64, entry: &Entry, outcome: &Outcome) {
        // The entry that readmits a member has no time.
        if entry.wall_ms == 0 && outcome.changes.is_empty() {
            return;
        }
        let wall_ms = if entry.wall_ms == 0 { wall_ms() } else { entry.wall_ms };
        let Arriving { intake, stored, .. } = &mut *self.arriving.lock();
        intake.reached(Point { revision: outcome.revision, wall_ms });
        for change in &outcome.changes {
            for event in &change.events {
                if intake.wants(event, wall_ms)
                    && let Some(replica) = self.replica.upgrade()
                    && !stored.is_some_and(|(id, seen)| id == replica.instance() && has(&seen, change.revision))
                {
                    let end = Point { revision: change.revision, wall_ms };
                    replica.peek(|state| intake.pick(state, event, end, self.bytes_max()));
                }
            }
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        let mut arriving = self.arriving.lock();
        arriving.intake.skipped_to(state.read(&Stats).unwrap_or_default().revision, wall_ms());
        arriving.snapshot = Some(state.clone());
    }
}

fn has(seen: &Stretch, revision: u64) -> bool {
    seen.after_revision < revision && revision <= seen.last_revision
}

impl KeyRecord {
    pub fn of(replica: Weak<Replica>) -> Self {
        Self {
            replica,
            bytes_max: AtomicUsize::new(KEY_RECORD_BYTES as usize),
            arriving: Mutex::default(),
            archive: Mutex::default(),
            stored: Mutex::default(),
            purges: Mutex::default(),
            saved_purges: AtomicU64::new(0),
        }
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    pub fn set_bytes_max(&self, bytes: usize) {
        self.bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Adds a message from the file of this instance. Call it before any entry is applied.
    pub fn load(&self, instance: u64, records: KeyRecords) {
        if let Some(last) = records.seen.last() {
            self.arriving.lock().stored = Some((instance, *last));
        }
        let mut stored = self.stored.lock();
        let (_, archive) = stored.get_or_insert_with(|| (instance, Archive::default()));
        archive.add(Batch::decode(records), self.bytes_max());
    }

    /// Brings the archive up to date with the applied log and the purges, and locks it. Call it on
    /// a blocking thread.
    pub(super) fn settled(&self) -> MutexGuard<'_, Archive> {
        let mut archive = self.archive.lock();
        let instance = self.replica.upgrade().map_or(0, |replica| replica.instance());
        if let Some((_, stored)) = self.stored.lock().take_if(|_| instance != 0).filter(|(id, _)| *id == instance) {
            self.learn(stored.purges().list());
            let newer = std::mem::replace(&mut *archive, stored).take_all();
            archive.add(newer, self.bytes_max());
        }
        let mut arriving = self.arriving.lock();
        arriving.intake.floors.append(&mut archive.floors);
        let (picked, snapshot) = (arriving.intake.take(), arriving.snapshot.take());
        drop(arriving);
        archive.add(Batch { purges: self.purges(), ..picked.into_batch() }, self.bytes_max());
        if let Some(snapshot) = snapshot {
            self.add_history(&mut archive, &snapshot);
        }
        archive
    }

    /// Brings the archive up to date, and returns the digest of its purges. Blocks.
    pub fn settle(&self) -> u64 {
        self.settled().purges().digest()
    }

    /// Records the changes in a snapshot's history that the archive lacks. So an upgrade, a crash
    /// or a short absence leaves no gap.
    fn add_history(&self, archive: &mut Archive, state: &State) {
        let stats = state.read(&Stats).unwrap_or_default();
        let known = archive.seen().into_iter().find(|seen| has(seen, stats.compacted + 1));
        let mut after = known.map_or(stats.compacted, |seen| seen.last_revision);
        let mut intake = Intake::default();
        intake.skipped_to(after, wall_ms());
        while after < stats.revision {
            let slice = Changes { from: after + 1, bytes_max: SLICE_BYTES, before: true };
            let Ok(changes) = state.read(&slice) else { return };
            let mut holes = Vec::new();
            for change in &changes {
                let end = Point { revision: change.revision, wall_ms: change.events.first().map_or(0, Event::wall_ms) };
                intake.reached(end);
                for event in &change.events {
                    if may_expire(event.key()) {
                        holes.extend(doubtful_deletion(state, event, end));
                    } else if intake.wants(event, end.wall_ms) {
                        intake.pick(state, event, end, self.bytes_max());
                    }
                }
            }
            after = changes.last().map_or(stats.revision, |change| change.revision);
            if changes.is_empty() {
                intake.reached(Point { revision: after, wall_ms: wall_ms() });
            }
            let mut batch = intake.take().into_batch();
            batch.holes.append(&mut holes);
            archive.add(batch, self.bytes_max());
        }
    }

    /// Adds purges, and returns whether any was new.
    pub fn learn(&self, purges: &[Purge]) -> bool {
        self.purges.lock().add(purges)
    }

    pub fn purges(&self) -> Vec<Purge> {
        self.purges.lock().list().to_vec()
    }

    pub fn purges_digest(&self) -> u64 {
        self.purges.lock().digest()
    }

    pub fn has_saved_purges(&self) -> bool {
        self.saved_purges.load(Ordering::Relaxed) == self.purges_digest()
    }

    /// Notes that the file has the purges with this digest.
    pub fn saved(&self, purges_digest: u64) {
        self.saved_purges.store(purges_digest, Ordering::Relaxed);
    }

    /// Returns the records for a new file, and the digest of their purges. Blocks.
    pub fn take_all(&self) -> (Batch, u64) {
        let mut archive = self.settled();
        (archive.take_all(), archive.purges().digest())
    }

    /// Returns the records to append to a file that already has these bytes of them, or `None` if
    /// it must be written anew. Blocks.
    pub fn take_unsaved(&self, saved_bytes: usize) -> Option<Batch> {
        self.settled().take_unsaved(self.bytes_max().checked_sub(saved_bytes)?)
    }
}

/// The history doesn't say whether a deleted key had an expiry time. So the record neither offers
/// such a key for a restore, nor denies that it existed.
fn doubtful_deletion(state: &State, event: &Event, end: Point) -> Option<(String, Hole)> {
    let author = state.authors_of(event)[1].map(Arc::as_ref);
    let is_doubtful = event.kind() == EventKind::Delete && author != Some(&Author::KeyExpiry);
    let ended = event.lasting_prev().filter(|_| is_doubtful)?;
    Some((user_of(author).to_owned(), Hole::of(&ended, end)))
}
