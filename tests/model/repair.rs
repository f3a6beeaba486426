//! The specification of a member's repair of its damaged files. docs/raft.md explains it.
//!
//! [`spec`](crate::spec) shows that Raft and the readmission are safe. So here a commit is one
//! step, in which two members that take part get the same log. Any members may be damaged, and a
//! repair may crash between any two of its steps.

use stateright::{Model, Property};

use crate::guards::RepairGuard::{self, *};

type Id = usize;
const MEMBERS: [Id; 3] = [0, 1, 2];
const ENTRIES_MAX: u8 = 6;

pub struct Spec {
    pub without: Option<RepairGuard>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct World {
    members: [Member; 3],
    /// The member whose two peers were rolled back. They then commit nothing but its barriers.
    survivor: Option<Id>,
    violation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Member {
    files: Files,
    /// The number of entries in the files, all of which are committed.
    entries: u8,
    lacks_a_write: bool,
    is_quarantined: bool,
    /// The step in the member file, which survives a crash.
    note: Note,
    /// The running process has got a leader's snapshot, and may move the files.
    may_move: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Files {
    #[default]
    Whole,
    Damaged,
    Moved,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Note {
    #[default]
    None,
    Moving,
    Refused,
}

/// The cluster that offers a damaged member a snapshot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Caller {
    Own,
    OtherInstance,
    RemovedMembers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    /// The two other members commit a write.
    OthersWrite,
    OthersAreRolledBack,
    Quarantine,
    Damage,
    /// An operator makes the damaged files whole again, as from the other half of a mirror.
    Mend,
    Offer(Caller),
    WriteNote,
    MoveFiles,
    Crash,
    Found,
    Readmit,
}

impl Member {
    fn takes_part(&self) -> bool {
        self.files == Files::Whole && !self.is_quarantined
    }
}

impl World {
    pub fn violation(&self) -> Option<&'static str> {
        self.violation
    }

    fn others(id: Id) -> [Id; 2] {
        [(id + 1) % 3, (id + 2) % 3]
    }

    /// Commits an entry without this member. Returns the new log.
    fn commit_without(&mut self, id: Id) -> Option<Member> {
        let [one, other] = Self::others(id).map(|other| self.members[other]);
        let leader = if one.entries >= other.entries { one } else { other };
        require(one.takes_part() && other.takes_part() && leader.entries < ENTRIES_MAX)?;
        if leader.lacks_a_write && self.survivor.is_none() {
            self.violation = Some("a leader lacks an acknowledged write");
        }
        let log = Member { entries: leader.entries + 1, ..leader };
        Self::others(id).into_iter().for_each(|other| self.members[other] = log);
        Some(log)
    }
}

impl Spec {
    fn has(&self, guard: RepairGuard) -> bool {
        self.without != Some(guard)
    }

    /// Returns `None` if the member can't take this step now.
    fn take(&self, world: &mut World, id: Id, step: Step) -> Option<()> {
        let member @ Member { files, note, may_move, .. } = world.members[id];
        let is_waiting = files == Files::Damaged && note == Note::None && !may_move;
        require(world.survivor.is_none_or(|survivor| survivor == id))?;
        world.members[id] = match step {
            Step::OthersWrite if world.survivor.is_none() => {
                world.commit_without(id)?;
                Member { lacks_a_write: true, ..member }
            }
            Step::OthersAreRolledBack if is_waiting && member.entries > 1 && world.survivor.is_none() => {
                let empty = Member { lacks_a_write: true, ..Member::default() };
                World::others(id).into_iter().for_each(|other| world.members[other] = empty);
                world.survivor = Some(id);
                member
            }
            Step::Quarantine if member.takes_part() => Member { is_quarantined: true, ..member },
            Step::Damage if files == Files::Whole => Member { files: Files::Damaged, ..member },
            Step::Mend if is_waiting && world.survivor.is_none() => Member { files: Files::Whole, ..member },
            Step::Offer(caller) if is_waiting => self.judge(world, id, caller)?,
            Step::WriteNote if may_move => Member { note: Note::Moving, ..member },
            Step::MoveFiles if files == Files::Damaged => {
                require(note == Note::Moving || (may_move && !self.has(NoteBeforeMove)))?;
                world.violation = self.harm_of_moving(world, id);
                Member { files: Files::Moved, entries: 0, lacks_a_write: true, ..member }
            }
            Step::Crash => Member { may_move: false, ..member },
            Step::Found if files == Files::Moved && !may_move => {
                require(note != Note::Moving || !self.has(RepairedNeverFounds))?;
                world.violation = Some("a member founds a second cluster");
                member
            }
            Step::Readmit if files == Files::Moved => world.commit_without(id)?,
            _ => return None,
        };
        Some(())
    }

    /// Returns the damaged member after an offer of a snapshot.
    fn judge(&self, world: &mut World, id: Id, caller: Caller) -> Option<Member> {
        let member = world.members[id];
        require(!member.is_quarantined || !self.has(QuarantineStays))?;
        match caller {
            Caller::OtherInstance => require(!self.has(SameInstance))?,
            Caller::RemovedMembers => require(!self.has(NewestVoters))?,
            // Two members confirm a read, although only one may have the last writes.
            Caller::Own if !self.has(BarrierBeforeMove) => {
                require(World::others(id).iter().all(|other| world.members[*other].takes_part()))?;
            }
            Caller::Own => {
                if world.commit_without(id)?.entries <= member.entries && self.has(LeaderHasShownCommit) {
                    return Some(Member {
                        note: if self.has(RefusalLasts) { Note::Refused } else { Note::None },
                        ..member
                    });
                }
            }
        }
        Some(Member { may_move: true, ..member })
    }

    fn harm_of_moving(&self, world: &World, id: Id) -> Option<&'static str> {
        let member = world.members[id];
        let lacks_a_write = |other: &Id| world.members[*other].lacks_a_write;
        if member.is_quarantined {
            Some("a quarantined member replaces the files that an operator must judge")
        } else {
            (!member.lacks_a_write && World::others(id).iter().any(lacks_a_write))
                .then_some("a repair leaves an acknowledged write on fewer than two disks")
        }
    }
}

impl Model for Spec {
    type State = World;
    type Action = (Id, Step);

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, _: &World, actions: &mut Vec<(Id, Step)>) {
        use Step::*;
        let offers = [Caller::Own, Caller::OtherInstance, Caller::RemovedMembers].map(Offer);
        let faults = [OthersWrite, OthersAreRolledBack, Quarantine, Damage, Mend, Crash];
        let repair = [WriteNote, MoveFiles, Found, Readmit];
        for step in faults.into_iter().chain(offers).chain(repair) {
            actions.extend(MEMBERS.map(|id| (id, step)));
        }
    }

    fn next_state(&self, before: &World, (id, step): (Id, Step)) -> Option<World> {
        let mut world = *before;
        self.take(&mut world, id, step)?;
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("safe", |_, world: &World| world.violation.is_none())]
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
