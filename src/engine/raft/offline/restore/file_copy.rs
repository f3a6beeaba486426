//! Reads a data directory that was copied while its member ran.
//!
//! Each file of such a copy dates from another moment, so no member may start on it. But its newest
//! intact snapshot and the entries that follow without a gap give a state that the member once had.

use std::{
    fs::{self, File},
    io::BufReader,
    path::{Path, PathBuf},
};

use ringfence_core::State;
use ringfence_proto::storage as pb;

use crate::{
    storage::{
        backends::{Mark, salvage::Salvaged},
        disk::{self, directory},
        log_store::record,
        snapshots::{SUFFIX, files::reload, format},
    },
    types::{LogEntry, LogId, Payload},
};

/// A directory whose log is readable at least in parts.
pub struct FileCopy {
    pub identity: pb::Identity,
    /// Whether the log's files date from different moments.
    pub is_torn: bool,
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
    /// Whether the state has every entry of which the copy has a trace.
    pub is_complete: bool,
}

impl FileCopy {
    /// Returns `None` for a fault that copying doesn't explain, such as another member's files.
    pub fn open(source: &Path) -> Option<Self> {
        let log = Salvaged::read(&source.join("log")).ok()?;
        let identity: pb::Identity = record::open_mark(Mark::Identity, log.mark(Mark::Identity)?).ok()?;
        if identity.format > disk::FORMAT || source.join(directory::RESTORING).try_exists().ok()? {
            return None;
        }
        Some(Self { identity, is_torn: log.is_torn()?, log, snapshots: source.join("snapshots") })
    }

    /// Returns `None` if the copy has neither a snapshot nor the log's first entries.
    pub fn replay(&self) -> Option<Replayed> {
        let (snapshot, mut last, mut state) = match self.newest_snapshot() {
            Some((file, last, state)) => (Some(file), last, state),
            None => (None, self.entry(0)?.log_id, State::default()),
        };
        let wall_ms_of = |entry: &LogEntry| match &entry.payload {
            Payload::Normal(proposal) => Some(proposal.entry.wall_ms),
            _ => None,
        };
        let mut wall_ms = self.entry(last.index).as_ref().and_then(wall_ms_of);
        // An entry of an earlier leader is left from a truncation.
        while let Some(entry) = self.entry(last.index + 1).filter(|entry| entry.log_id > last) {
            if let Payload::Normal(proposal) = &entry.payload {
                state.apply(&proposal.entry);
            }
            (last, wall_ms) = (entry.log_id, wall_ms_of(&entry).or(wall_ms));
        }
        let is_complete = self.log.last_index() <= last.index;
        (last.index > 0).then_some(Replayed { state, wall_ms, snapshot, is_complete })
    }

    fn entry(&self, index: u64) -> Option<LogEntry> {
        record::open_entry(index, &self.log.record(index)?).ok()
    }

    fn newest_snapshot(&self) -> Option<(PathBuf, LogId, State)> {
        let mut files: Vec<PathBuf> = fs::read_dir(&self.snapshots).ok()?.flatten().map(|entry| entry.path()).collect();
        files.retain(|file| file.to_string_lossy().ends_with(SUFFIX));
        files.sort();
        files.into_iter().rev().find_map(|file| {
            reload(&file).ok()?;
            let (meta, state) =
                format::read(&mut BufReader::new(File::open(&file).ok()?), self.identity.cluster).ok()?;
            Some((file, meta.last_log_id?, state))
        })
    }
}
