//! Decides whether a disk is complete, is empty, or must be refused. The server, `ringfenced check`
//! and the simulation all use this code.
//!
//! A member that has lost a vote or an acknowledged entry could help to elect a leader that lacks
//! committed entries. An empty disk is safe, because its member waits for
//! [readmission](crate::membership::readmission). But Raft can't tell a disk that has lost only
//! part of its data from a complete disk, so such a disk must be refused. Three checks detect a
//! partial loss:
//!
//! 1. [`expect_files`] finds missing and emptied files, before anything is opened or written.
//! 2. The log's engine finds files that are truncated or belong to another log.
//! 3. [`Contents::verdict`] compares the identity, the log and the snapshots with each other.

use std::{fs, io, path::Path};

#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::storage::Identity;

use crate::storage::{
    backends::{Flaw, layout},
    log_store::scan::Scan,
    paths::{LOG, Paths, SNAPSHOTS},
    snapshots::SUFFIX,
};

/// Whether a member may start on a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The disk holds everything that its member acknowledged.
    Whole,
    /// The disk holds nothing. Its member founds a cluster, or waits for readmission.
    Empty,
    /// The disk has lost a part of its data.
    Refused(Flaw),
}

/// Checks that none of the log's files is missing from a data directory. Changes nothing.
///
/// # Errors
/// A [`Flaw`] that names the missing file, or an I/O error from the disk.
pub fn expect_files(paths: &Paths) -> io::Result<()> {
    let mut has_snapshots = false;
    // A start and a check list this folder again, and then report the error under its name.
    if let Ok(entries) = fs::read_dir(paths.snapshots()) {
        for entry in entries {
            has_snapshots |= entry?.file_name().to_string_lossy().ends_with(SUFFIX);
        }
    }
    layout::expect_complete(paths, has_snapshots.then_some("snapshots exist"))
}

/// The readable contents of a disk.
pub struct Contents<'a> {
    /// The identity record. On its first start, a member writes this record before anything else.
    pub identity: Option<&'a Identity>,
    pub log: &'a Scan,
    /// The last index in the newest intact snapshot.
    pub covered: Option<u64>,
    /// The newest snapshot that can't be read, if there is one.
    pub unreadable: Option<&'a Flaw>,
}

impl Contents<'_> {
    /// Decides whether the disk is usable. `directory` is used only to build the file paths in a
    /// `Flaw`.
    pub fn verdict(&self, directory: &Path) -> Verdict {
        let Self { identity, log, covered, unreadable } = *self;
        let refused = |name: &str, what: &str| Verdict::Refused(Flaw::new(&directory.join(name), what));
        let has_snapshots = covered.is_some() || unreadable.is_some();
        #[cfg(madsim)]
        plant!(SnapshotProvesMembership if has_snapshots && identity.is_none() => return Verdict::Whole);
        // A member saves the leader's vote before it installs that leader's snapshot. So a snapshot
        // beside an empty log is plausible only if the member has followed a leader.
        let has_followed =
            identity.is_some_and(|identity| identity.takes_part) || log.vote.is_some_and(|vote| vote.committed);
        if has_snapshots && log.end().is_none() && !has_followed {
            return refused(LOG, "it is empty, although snapshots exist");
        }
        let is_unused = log.end().is_none() && log.vote.is_none() && log.committed.is_none();
        match identity {
            None if is_unused => return Verdict::Empty,
            None => return refused(LOG, "the mark identity is missing"),
            Some(_) => {}
        }
        if let Some(purged) = log.purged.map(|purged| purged.index).filter(|purged| covered < Some(*purged)) {
            let what = format!("no whole snapshot covers the log's purged entries up to {purged}");
            return match unreadable {
                Some(flaw) => Verdict::Refused(Flaw::new(&flaw.file, &format!("{}, so {what}", flaw.what))),
                None => refused(SNAPSHOTS, &what),
            };
        }
        // Use the snapshot's last index as the log's end if that index is greater. After a snapshot
        // is installed, the commit index may become durable before the purge that advances the
        // log's end to the snapshot.
        let end = log.end().max(covered);
        if let Some(committed) = log.committed.map(|id| id.index).filter(|committed| end < Some(*committed)) {
            let end = end.unwrap_or(0);
            return refused(LOG, &format!("entry {committed} is marked as committed, but the log ends at {end}"));
        }
        if is_unused && !has_followed { Verdict::Empty } else { Verdict::Whole }
    }
}
