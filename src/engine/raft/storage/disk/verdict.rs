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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        tests::fixtures::{log_id, scratch},
        types::Vote,
    };

    /// A log with these last, purged and committed indexes.
    fn log(last: Option<u64>, purged: Option<u64>, committed: Option<u64>) -> Scan {
        let mut log = Scan::default();
        [log.last, log.purged, log.committed] = [last, purged, committed].map(|index| Some(log_id(1, index?)));
        log
    }

    /// `takes_part` is `None` for a log without an identity.
    fn judge(takes_part: Option<bool>, log: &Scan, covered: Option<u64>) -> &'static str {
        let identity = takes_part.map(|takes_part| Identity { takes_part, ..Identity::default() });
        match (Contents { identity: identity.as_ref(), log, covered, unreadable: None }).verdict(Path::new("data")) {
            Verdict::Whole => "whole",
            Verdict::Empty => "empty",
            Verdict::Refused(_) => "refused",
        }
    }

    #[test]
    fn a_snapshot_proves_that_a_log_is_missing() {
        let directory = scratch();
        let paths = Paths::new(directory.path());
        fs::create_dir(paths.snapshots()).unwrap();
        fs::write(paths.snapshots().join("other"), "").unwrap();
        expect_files(&paths).unwrap();
        fs::write(paths.snapshots().join(format!("1-1{SUFFIX}")), "").unwrap();
        expect_files(&paths).unwrap_err();
    }

    #[test]
    fn a_log_is_empty_only_if_it_has_nothing_and_never_took_part() {
        let unused = Scan::default();
        let verdicts = [None, Some(false), Some(true)].map(|takes_part| judge(takes_part, &unused, None));
        assert_eq!(verdicts, ["empty", "empty", "whole"]);
        let mut voted = Scan::default();
        voted.vote = Some(Vote::new(1, 2));
        for used in [voted, log(Some(1), None, None)] {
            assert_eq!([None, Some(false)].map(|takes_part| judge(takes_part, &used, None)), ["refused", "whole"]);
        }
    }

    #[test]
    fn a_snapshot_beside_an_empty_log_needs_a_member_that_has_followed() {
        let mut empty = Scan::default();
        let verdicts = [None, Some(false), Some(true)].map(|takes_part| judge(takes_part, &empty, Some(5)));
        assert_eq!(verdicts, ["refused", "refused", "whole"]);
        empty.vote = Some(Vote::new_committed(1, 2));
        assert_eq!(judge(Some(false), &empty, Some(5)), "whole");
    }

    #[test]
    fn a_snapshot_must_cover_the_purged_entries() {
        let verdicts = [None, Some(4), Some(5), Some(6)].map(|end| judge(Some(true), &log(None, Some(5), None), end));
        assert_eq!(verdicts, ["refused", "refused", "whole", "whole"]);
    }

    #[test]
    fn the_log_or_a_snapshot_must_hold_the_committed_entry() {
        for (end, verdict) in [(4, "refused"), (5, "whole"), (6, "whole")] {
            assert_eq!(judge(Some(true), &log(Some(end), None, Some(5)), None), verdict);
            assert_eq!(judge(Some(true), &log(Some(1), None, Some(5)), Some(end)), verdict);
        }
    }
}
