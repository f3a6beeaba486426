//! Reads a data directory that is damaged, or that was copied while its member ran.
//!
//! No member may start on such a directory. But its newest intact snapshot and the entries that
//! follow without a gap give a state that the member once had.

use std::{
    fmt,
    fs::{self, File},
    io::BufReader,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use ringfence_core::State;
use ringfence_proto::storage as pb;

use crate::{
    storage::{
        backends::{Mark, reader::salvage::Salvaged},
        disk,
        log_store::record,
        paths::Paths,
        snapshots::{self, SUFFIX, files::reload, format},
    },
    types::{LeaderId, LogEntry, LogId, Payload},
};

/// The most runs of missing entries that a message lists.
const RUNS_SHOWN_MAX: usize = 10;

/// A directory whose log is readable at least in parts.
pub struct FileCopy {
    pub identity: pb::Identity,
    /// Whether the database and its sync marker date from different moments.
    pub is_torn: bool,
    /// Whether the marker is intact and this log's, so that a lost end of the log shows.
    pub has_marker: bool,
    /// Whether the marker names a batch of which the database has no trace.
    lacks_end: bool,
    log: Salvaged,
    snapshots: PathBuf,
}

/// The newest state in a copy.
pub struct Replayed {
    pub state: State,
    /// The leader's wall clock at the last applied entry, if the copy has that entry.
    pub wall_ms: Option<u64>,
    /// The snapshot that the replay began with.
    pub snapshot: Option<PathBuf>,
    pub missing: Missing,
}

/// The entries that a salvaged state lacks, although the directory shows that they existed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    /// The indexes of the entries that can't be read.
    pub unreadable: Vec<RangeInclusive<u64>>,
    /// The number of intact entries after the first of those.
    pub later: u64,
    /// Whether the state has those later entries.
    pub has_later: bool,
    /// Whether an unknown number of entries is missing from the log's end.
    pub lacks_end: bool,
    /// Whether the log is gone or unreadable, so that the state is a snapshot's.
    pub lacks_log: bool,
}

impl FileCopy {
    /// Returns `None` if the log doesn't say whose it is.
    pub fn open(source: &Path) -> Option<Self> {
        let paths = Paths::new(source);
        let log = Salvaged::read(&paths).ok()?;
        let identity: pb::Identity = record::open_mark(Mark::Identity, log.mark(Mark::Identity)?).ok()?;
        if identity.format > disk::FORMAT || paths.restoring().try_exists().ok()? {
            return None;
        }
        let batches = log.batches();
        let (found, marked) = batches.unwrap_or_default();
        // A killed member may have begun one more batch.
        let is_torn = !(marked..=marked + 1).contains(&found);
        Some(Self {
            identity,
            is_torn,
            has_marker: batches.is_some(),
            lacks_end: found < marked,
            log,
            snapshots: paths.snapshots(),
        })
    }

    /// Applies the entries up to the first missing one, or with `skips_missing` all intact ones.
    /// Returns `None` if that leaves nothing.
    pub fn replay(&self, skips_missing: bool) -> Option<Replayed> {
        let (snapshot, mut last, mut state) = match self.newest_snapshot() {
            Some((file, last, state)) => (Some(file), last, state),
            None => (None, LogId { leader_id: LeaderId { term: 0, node_id: 0 }, index: 0 }, State::default()),
        };
        let wall_ms_of = |entry: &LogEntry| match &entry.payload {
            Payload::Normal(proposal) => Some(proposal.entry.wall_ms),
            _ => None,
        };
        let mut wall_ms = self.entry(last.index).as_ref().and_then(wall_ms_of);
        let mut applied = last.index;
        let mut missing = Missing { has_later: skips_missing, lacks_end: self.lacks_end, ..Missing::default() };
        let mut end = self.last_known();
        for index in self.log.indexes_after(last.index) {
            let Some(entry) = self.entry(index) else {
                end = end.max(index);
                continue;
            };
            // An entry of an earlier leader is left from a truncation.
            if entry.log_id <= last {
                continue;
            }
            missing.unreadable.extend(Some(last.index + 1..=index - 1).filter(|run| !run.is_empty()));
            last = entry.log_id;
            missing.later += u64::from(!missing.unreadable.is_empty());
            if missing.later == 0 || skips_missing {
                if let Payload::Normal(proposal) = &entry.payload {
                    state.apply(&proposal.entry);
                }
                (applied, wall_ms) = (index, wall_ms_of(&entry).or(wall_ms));
            }
        }
        missing.unreadable.extend(Some(last.index + 1..=end).filter(|run| !run.is_empty()));
        (applied > 0).then_some(Replayed { state, wall_ms, snapshot, missing })
    }

    fn entry(&self, index: u64) -> Option<LogEntry> {
        record::open_entry(index, &self.log.record(index)?).ok()
    }

    /// The highest index that a mark or a snapshot's name shows.
    fn last_known(&self) -> u64 {
        let mark = |mark| record::open_mark::<pb::LogId>(mark, self.log.mark(mark)?).ok().map(|id| id.index);
        let covered = |file: PathBuf| snapshots::last_entry(file.file_name()?.to_str()?).map(|last| last.index);
        let newest = snapshot_files(&self.snapshots).pop().and_then(covered);
        mark(Mark::Committed).max(mark(Mark::Purged)).max(newest).unwrap_or(0)
    }

    fn newest_snapshot(&self) -> Option<(PathBuf, LogId, State)> {
        snapshot_files(&self.snapshots).into_iter().rev().find_map(|file| {
            reload(&file).ok()?;
            let (meta, state) =
                format::read(&mut BufReader::new(File::open(&file).ok()?), self.identity.cluster).ok()?;
            Some((file, meta.last_log_id?, state))
        })
    }
}

/// Lists the snapshots in a folder, oldest first.
pub fn snapshot_files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|file| file.to_string_lossy().ends_with(SUFFIX));
    files.sort();
    files
}

impl Missing {
    pub fn is_empty(&self) -> bool {
        self.unreadable.is_empty() && !self.lacks_end && !self.lacks_log
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.lacks_log {
            return write!(f, "the log can't be read. The state is that of the newest intact snapshot");
        }
        let run = |run: &RangeInclusive<u64>| match run.start() == run.end() {
            true => format!("entry {}", run.start()),
            false => format!("entries {} to {}", run.start(), run.end()),
        };
        let mut parts: Vec<String> = self.unreadable.iter().take(RUNS_SHOWN_MAX).map(run).collect();
        if let further @ 1.. = self.unreadable.len() - parts.len() {
            parts.push(format!("{further} further runs of entries"));
        }
        parts.extend(self.lacks_end.then(|| "its end".to_owned()));
        write!(f, "the log lacks {}", parts.join(", "))?;
        match (self.later, self.has_later) {
            (0, _) => Ok(()),
            (later, true) => write!(
                f,
                ". The {later} intact entries after the gap are applied, so no member ever had this state: later \
                 transactions may have ended differently, and locks may have other owners"
            ),
            (later, false) => write!(
                f,
                ". The state ends before the gap, and lacks the {later} intact entries after it. To apply those too, \
                 empty the new directory, and restore again with --skip-missing"
            ),
        }
    }
}
