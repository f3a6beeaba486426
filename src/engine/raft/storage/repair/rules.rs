//! Decides whether a member may replace its damaged files. A wrong repair could destroy the last
//! copy of a write, so each doubt leaves the decision to an operator.

use std::time::Duration;

#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::storage::{self as pb, repair::Step};

use super::member_file::step;
use crate::{
    codec,
    types::{LogId, SnapshotMeta},
};

/// A disk that is damaged again within this time is dying, and repairs would only fill it.
pub const PAUSE: Duration = Duration::from_secs(24 * 3600);

/// Why a member's files need a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Damage,
    /// The directory is a former disk, or `log` or `snapshots` is absent or outdated. That is no
    /// sign of a dying disk, so [`PAUSE`] neither holds this repair back nor begins with it.
    WrongFolder,
}

/// The reason why a member doesn't repair itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("self_repair is off")]
    Off,
    #[error("it has no intact file .member, which would say whose data these are")]
    NoMemberFile,
    #[error("it is quarantined")]
    Quarantined,
    #[error("its cluster has no other voter")]
    NoOtherVoter,
    #[error("log/db, log/conf or log.synced is a link or a mount point, where only whole folders may be")]
    NotMovable,
    #[error("it has done so within a day, so its disk may be dying. To allow another repair, delete .damaged")]
    RepairedLately,
    #[error("its disk has no room for new files beside the damaged ones")]
    NoRoom,
    #[error(
        "its files show a committed entry that the leader lacks, so the other members may have been rolled back. Keep \
         this directory"
    )]
    LeaderLacksCommit,
    #[error("the only leader that has called it has an outdated list of members, as removed members on old disks have")]
    FormerMembers,
    #[error(
        "no leader has committed an entry without it. If the other members are only down, start them, and then this \
         one. If most members are damaged, keep all their directories, and restore"
    )]
    NoBarrier,
}

/// The facts that a start knows.
pub struct AtStart<'a> {
    pub file: &'a pb::MemberFile,
    /// The folders in `.damaged`.
    pub evidence: &'a [String],
    pub wall_ms: u64,
    pub cause: Cause,
}

impl AtStart<'_> {
    /// Returns the time of the last repair of damage, unless an operator has deleted the evidence.
    pub fn damage_wall_ms(&self) -> Option<u64> {
        let repair = self.file.repair.as_ref().filter(|repair| self.evidence.contains(&repair.folder));
        repair.map(|repair| repair.wall_ms).filter(|wall_ms| *wall_ms != 0)
    }

    /// Checks that the member may wait for its readmission.
    pub fn allows_waiting(&self) -> Result<(), Refusal> {
        let Self { file, wall_ms, cause, .. } = *self;
        // The clock may have been set back.
        let is_recent = |then: &u64| u128::from(wall_ms.abs_diff(*then)) < PAUSE.as_millis();
        let recent = self.damage_wall_ms().filter(is_recent).filter(|_| cause == Cause::Damage);
        #[cfg(madsim)]
        plant!(RepairLoops => let recent = None::<u64>);
        #[cfg(madsim)]
        plant!(QuarantineRepaired if file.quarantined => return Ok(()));
        match () {
            () if file.quarantined => Err(Refusal::Quarantined),
            () if step(file) == Step::Refused => Err(Refusal::LeaderLacksCommit),
            () if file.voters.iter().all(|voter| *voter == file.node) => Err(Refusal::NoOtherVoter),
            () if recent.is_some() => Err(Refusal::RepairedLately),
            () => Ok(()),
        }
    }
}

/// Checks what a member can know before the leader writes a snapshot. `offered` is the entry with
/// the leader's list of members.
pub fn allows_offer(file: &pb::MemberFile, offered: Option<LogId>, has_room: bool) -> Result<(), Refusal> {
    let voters_since = file.voters_since.as_ref().map(codec::log_id_from);
    #[cfg(madsim)]
    plant!(FormerMembersRepair => let voters_since = None);
    if index(offered) < index(voters_since) {
        return Err(Refusal::FormerMembers);
    }
    has_room.then_some(()).ok_or(Refusal::NoRoom)
}

/// Checks that a leader's snapshot may replace the damaged files. `committed` is the last entry
/// that those files show as committed. The snapshot includes the barrier, which a true leader has
/// proposed after that entry.
pub fn allows_replacing(file: &pb::MemberFile, committed: Option<LogId>, sent: &SnapshotMeta) -> Result<(), Refusal> {
    #[cfg(madsim)]
    plant!(RepairIgnoresCommit => let committed = None);
    // A lack of room must not hide a rollback, so the caller checks the room afterwards.
    allows_offer(file, *sent.last_membership.log_id(), true)?;
    if sent.last_membership.voter_ids().all(|voter| voter == file.node) {
        return Err(Refusal::FormerMembers);
    }
    if sent.last_log_id <= committed || index(sent.last_log_id) <= index(committed) {
        return Err(Refusal::LeaderLacksCommit);
    }
    Ok(())
}

fn index(id: Option<LogId>) -> Option<u64> {
    id.map(|id| id.index)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::{
        tests::fixtures::log_id,
        types::{Addresses, Membership, StoredMembership},
    };

    const DAY_MS: u64 = PAUSE.as_millis() as u64;

    fn file() -> pb::MemberFile {
        let voters_since = Some(codec::log_id_to(&log_id(2, 50)));
        pb::MemberFile { node: 3, instance: 7, voters: vec![1, 2, 3], voters_since, ..pb::MemberFile::default() }
    }

    fn at_start(file: &pb::MemberFile, evidence: &[&str], wall_ms: u64) -> Result<(), Refusal> {
        let evidence: Vec<String> = evidence.iter().map(|name| (*name).to_owned()).collect();
        AtStart { file, evidence: &evidence, wall_ms, cause: Cause::Damage }.allows_waiting()
    }

    #[test]
    fn a_quarantined_or_lone_member_never_waits() {
        assert_eq!(at_start(&file(), &[], 0), Ok(()));
        assert_eq!(at_start(&pb::MemberFile { quarantined: true, ..file() }, &[], 0), Err(Refusal::Quarantined));
        for voters in [vec![3], Vec::new()] {
            assert_eq!(at_start(&pb::MemberFile { voters, ..file() }, &[], 0), Err(Refusal::NoOtherVoter));
        }
    }

    #[test]
    fn a_member_that_has_met_a_rollback_never_waits_again() {
        let repair = pb::Repair { step: Step::Refused.into(), ..pb::Repair::default() };
        let file = pb::MemberFile { repair: Some(repair), ..file() };
        assert_eq!(at_start(&file, &[], 0), Err(Refusal::LeaderLacksCommit));
    }

    #[test]
    fn a_second_repair_needs_a_day_or_an_operator() {
        let repair = pb::Repair { folder: "first".to_owned(), wall_ms: 5 * DAY_MS, ..pb::Repair::default() };
        let file = pb::MemberFile { repair: Some(repair), ..file() };
        for wall_ms in [4 * DAY_MS + 1, 5 * DAY_MS, 6 * DAY_MS - 1] {
            assert_eq!(at_start(&file, &["first"], wall_ms), Err(Refusal::RepairedLately));
            assert_eq!(at_start(&file, &["another"], wall_ms), Ok(()));
        }
        assert_eq!(at_start(&file, &["first"], 6 * DAY_MS), Ok(()));
        let evidence = &["first".to_owned()];
        let late_mount = AtStart { file: &file, evidence, wall_ms: 5 * DAY_MS, cause: Cause::WrongFolder };
        assert_eq!((late_mount.allows_waiting(), late_mount.damage_wall_ms()), (Ok(()), Some(5 * DAY_MS)));
    }

    #[test]
    fn only_a_leader_with_all_that_the_files_show_may_replace_them() {
        let judge = |voters: &[u64], since, (term, last)| {
            let nodes: BTreeMap<u64, Addresses> = voters.iter().map(|id| (*id, Addresses::default())).collect();
            let members = Membership::new(vec![BTreeSet::from_iter(voters.iter().copied())], nodes).unwrap();
            let last_membership = StoredMembership::new(Some(log_id(2, since)), members);
            let sent = SnapshotMeta { last_log_id: Some(log_id(term, last)), last_membership };
            allows_replacing(&file(), Some(log_id(4, 100)), &sent)
        };
        assert_eq!(judge(&[1, 2, 3], 50, (4, 101)), Ok(()));
        assert_eq!(judge(&[3, 4, 5], 120, (9, 200)), Ok(()), "the members have changed meanwhile");
        assert_eq!(judge(&[1, 2, 3], 49, (9, 200)), Err(Refusal::FormerMembers));
        assert_eq!(judge(&[3], 120, (9, 200)), Err(Refusal::FormerMembers));
        for last in [(4, 100), (9, 100), (3, 200)] {
            assert_eq!(judge(&[1, 2, 3], 50, last), Err(Refusal::LeaderLacksCommit), "{last:?}");
        }
    }
}
