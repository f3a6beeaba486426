//! Reads the state of a stopped member, for a restore when a majority of disks is gone.
//!
//! The whole log is applied, committed or not, because the member can't know which of its last
//! entries were acknowledged to clients. Applying an unacknowledged entry is harmless: a client
//! must expect that an unanswered write may have taken effect.

use std::{
    fs::{self, File, Metadata},
    io::{self, BufReader},
    path::Path,
    time::UNIX_EPOCH,
};

use ringfence_codec::backup_etcd::Restored as Found;
use ringfence_core::{State, levels::LEVEL_NEWEST, query::Stats};
use ringfence_proto::storage::BackupHeader;

use super::{
    error::{RestoreError, unreadable},
    file_copy::{FileCopy, Missing, Replayed, snapshot_files},
};
use crate::{
    offline::check::{self, Examined},
    storage::{
        backends::ReadLog,
        log_store::scan::Scan,
        paths::Paths,
        repair::member_file,
        snapshots::{files::reload, format},
    },
    types::{LogId, Payload},
};

/// Reads the data directory `source` without changing it. The directory's log is copied into
/// `scratch`.
pub fn read_directory(source: &Path, scratch: &Path, skips_missing: bool) -> Result<(Found, Missing), RestoreError> {
    // A torn copy may pass the checks, although sled has dropped a part of it.
    if let Some(salvaged) = salvage(source, true, skips_missing)? {
        return Ok(salvaged);
    }
    match read_whole(source, scratch) {
        Err(RestoreError::Incomplete { file, what }) => match salvage(source, false, skips_missing)? {
            Some(salvaged) => Ok(salvaged),
            None if skips_missing => newest_snapshot(source)?.ok_or(RestoreError::NothingLeft { file, what }),
            None => Err(RestoreError::Incomplete { file, what }),
        },
        read => Ok((read?, Missing::default())),
    }
}

/// Reads `source` without sled, if [`FileCopy::is_torn`] equals `is_torn`.
fn salvage(source: &Path, is_torn: bool, skips_missing: bool) -> Result<Option<(Found, Missing)>, RestoreError> {
    let _lock = check::lock(source)?;
    let fits = |copy: &FileCopy| copy.is_torn == is_torn && (copy.has_marker || skips_missing);
    let Some(copy) = FileCopy::open(source).filter(fits) else { return Ok(None) };
    let Some(Replayed { state, wall_ms, snapshot, missing }) = copy.replay(skips_missing) else { return Ok(None) };
    let mut found = fs::metadata(snapshot.unwrap_or_else(|| Paths::new(source).log().db()))
        .and_then(|file| found(copy.identity.cluster, copy.identity.node, &file, state))
        .map_err(|error| unreadable(source.to_owned(), error))?;
    found.header.taken_wall_ms = wall_ms.unwrap_or(found.header.taken_wall_ms);
    Ok(Some((found, missing)))
}

/// Reads the newest intact snapshot of a directory whose log is of no use.
fn newest_snapshot(source: &Path) -> Result<Option<(Found, Missing)>, RestoreError> {
    let _lock = check::lock(source)?;
    let paths = Paths::new(source);
    // The log would say whose snapshots belong here.
    let owner = fs::read(paths.member()).ok().and_then(|bytes| member_file::decode(&bytes));
    for file in snapshot_files(&paths.snapshots()).into_iter().rev() {
        let read = reload(&file).and_then(|()| read_snapshot(BufReader::new(File::open(&file)?)));
        match read.map_err(|error| unreadable(file, error)) {
            Ok(found) if owner.as_ref().is_none_or(|owner| owner.cluster == found.header.cluster) => {
                return Ok(Some((found, Missing { lacks_log: true, ..Missing::default() })));
            }
            Ok(_) | Err(RestoreError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Reads a directory on which its member could start.
fn read_whole(source: &Path, scratch: &Path) -> Result<Found, RestoreError> {
    let copies = tempfile::tempdir_in(scratch).map_err(|error| RestoreError::Io { path: scratch.to_owned(), error })?;
    let Examined { report, log, lock: _lock } = check::examine(source, copies.path())?;
    let Some(log) = log.filter(|_| !report.refused && !report.unused) else {
        let damage = report.damage.into_iter().next().map(|damage| (damage.file, damage.what));
        let (file, what) = damage.unwrap_or_else(|| (source.to_owned(), "nothing is stored there".to_owned()));
        return Err(RestoreError::Incomplete { file, what });
    };
    let read = || {
        let (mut covered, mut state) = (None, State::default());
        if let Some(newest) = report.snapshots.last() {
            let mut input = BufReader::new(File::open(Paths::new(source).snapshots().join(&newest.name))?);
            let (_, meta, snapshot) = format::read_any(&mut input)?;
            (covered, state) = (meta.last_log_id, snapshot);
        }
        apply_log(log.log(), covered, &mut state)?;
        found(report.cluster, report.node, &fs::metadata(Paths::new(source).marker())?, state)
    };
    read().map_err(|error| unreadable(source.to_owned(), error))
}

pub fn read_snapshot(mut input: BufReader<File>) -> io::Result<Found> {
    let (cluster, _, state) = format::read_any(&mut input)?;
    found(cluster, 0, &input.get_ref().metadata()?, state)
}

/// Applies the entries after `covered`, which is the last entry in the snapshot.
fn apply_log(log: &dyn ReadLog, covered: Option<LogId>, state: &mut State) -> io::Result<()> {
    // A crash during the installation of a leader's snapshot may leave old entries that the
    // snapshot supersedes. Those must not be applied.
    let mut is_superseded = false;
    Scan::visiting(log, |entry| match (covered, entry.payload) {
        (Some(last), _) if entry.log_id.index <= last.index => {
            is_superseded = entry.log_id.index == last.index && entry.log_id != last;
        }
        (_, Payload::Normal(proposal)) if !is_superseded => drop(state.apply(&proposal.entry)),
        _ => {}
    })
    .map(drop)
}

/// Builds a backup header for this state. `file` is the most recently written file, so its
/// modification time gives the state's age.
fn found(cluster: u64, node: u64, file: &Metadata, state: State) -> io::Result<Found> {
    let stats = state.read(&Stats).map_err(io::Error::other)?;
    if stats.level > LEVEL_NEWEST {
        let what = format!("it uses feature level {}, and this version understands {LEVEL_NEWEST}", stats.level);
        return Err(io::Error::new(io::ErrorKind::Unsupported, what));
    }
    let taken_wall_ms = file.modified()?.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    let header =
        BackupHeader { cluster, node, revision: stats.revision, taken_wall_ms, stale: true, ..BackupHeader::default() };
    Ok(Found { header, state, without_password: Vec::new() })
}
