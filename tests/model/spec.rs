//! The specification: Raft among three voters, with the early commit, the read confirmation, and
//! the readmission of an empty disk. docs/raft.md explains them, and what the model leaves out.
//!
//! A member may at any time send any message that its state allows. The message arrives at once, or
//! never, or the network keeps it. A kept message may reach any other member, at any time, and
//! many times. There are no clocks, so nothing here relies on a timeout or a lease.

use stateright::{Model, Property};

use crate::{
    guards::Guard::{self, *},
    log::{Index, Log, Term},
};

type Id = usize;
const MEMBERS: [Id; 3] = [0, 1, 2];
pub const LATE_MAX: usize = 2;

/// The limits of one search. Restarts, reads and lost messages have none.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub terms: Term,
    /// The entries that all leaders together propose, barriers included.
    pub entries: u8,
    /// The messages that the network keeps at one time.
    pub late: usize,
    /// A further disk is lost only after the readmission of the last one.
    pub lost_disks: u8,
}

pub struct Spec {
    pub bounds: Bounds,
    pub without: Option<Guard>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct World {
    members: [Member; 3],
    late: [Option<Message>; LATE_MAX],
    /// A bit for each term that has had its candidate.
    used_terms: u8,
    proposed: u8,
    /// This also serves as the run id of the member whose disk is empty.
    lost_disks: u8,
    seen: Seen,
}

/// The observations that the properties judge. No member acts on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Seen {
    /// All entries that any member has applied.
    applied: Log,
    /// For each of them, the vote of the member that applied it first.
    applied_under: Log,
    conflict: bool,
    stale_read: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Member {
    vote: Term,
    log: Log,
    /// A restart keeps the vote, and the log up to here.
    synced: Index,
    /// The member has lost its disk, and awaits its readmission.
    is_blank: bool,
    role: Role,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Role {
    #[default]
    Follower,
    Candidate,
    Leader(Leader),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Leader {
    /// An acknowledgement still counts after its sender has lost its disk.
    matched: [Index; 3],
    /// 0 until an entry of this term commits.
    committed: Index,
    announced: Index,
    /// The barrier, and the run of the member that it readmits.
    barrier: Option<(Index, u8)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub struct Message {
    pub from: Id,
    /// The sender's vote.
    pub term: Term,
    pub body: Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub enum Body {
    RequestVote((Term, Index)),
    Grant,
    /// A prefix of the leader's log. It stands for Raft's search and the entries after it.
    Append(Log),
    Acknowledge(Index),
    /// The leader's disk has this prefix.
    Notice(Log),
    /// The leader asks a voter to confirm a read index that misses an applied entry. The question
    /// about any other read is harmless, and acts like an empty `Append`.
    ConfirmStaleRead,
    /// A follower asks for a read index. The read began when this index was applied somewhere.
    AskReadIndex(Index),
    /// A snapshot, and the run that it is meant for.
    Readmit(Log, u8),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Stand(Term),
    Propose,
    ProposeBarrier,
    Sync,
    Announce,
    ReadUnconfirmed,
    Restart,
    LoseDisk,
    Receive(Message),
    /// Sends a message that the network keeps in this slot.
    SendLate(usize, Message),
}

impl Spec {
    /// Whether a guard lets a step happen. A removed guard always does.
    fn passes(&self, guard: Guard, condition: bool) -> bool {
        condition || !self.has(guard)
    }

    fn has(&self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    fn read_index(&self, member: &Member, leader: &Leader) -> Index {
        match leader.committed {
            0 if self.has(ReadCoversEarlierTerms) => member.log.end(),
            committed if self.has(ReadCoversNotices) => committed.max(leader.announced),
            committed => committed,
        }
    }

    /// Lists the messages that this member may send now.
    fn messages(&self, world: &World, id: Id, mut send: impl FnMut(Body)) {
        let member @ Member { vote, log, synced, .. } = world.members[id];
        let applied = world.seen.applied.end();
        match member.role {
            Role::Candidate => send(Body::RequestVote(log.last())),
            Role::Follower if vote == 0 => {}
            Role::Follower => {
                send(Body::Grant);
                send(Body::AskReadIndex(applied));
                // Raft counts replicas only for entries of the leader's own term.
                let own = (1..=synced).filter(|index| log.term_at(*index) == vote);
                own.for_each(|index| send(Body::Acknowledge(index)));
            }
            Role::Leader(leader) => {
                (0..=log.end()).for_each(|index| send(Body::Append(log.up_to(index))));
                (1..=leader.announced).for_each(|index| send(Body::Notice(log.up_to(index))));
                if self.read_index(&member, &leader) < applied {
                    send(Body::ConfirmStaleRead);
                }
                if let Some((barrier, run)) = leader.barrier
                    && self.passes(BarrierCommits, leader.committed >= barrier)
                {
                    let oldest = if self.has(SnapshotCoversBarrier) { barrier } else { 0 };
                    (oldest..=barrier.max(leader.committed)).for_each(|end| send(Body::Readmit(log.up_to(end), run)));
                }
            }
        }
    }

    /// Returns `None` if the member refuses the message.
    fn receive(&self, world: &mut World, id: Id, Message { from, term, body }: Message) -> Option<()> {
        require(from != id)?;
        let member = &mut world.members[id];
        let before @ Member { vote, log, is_blank, .. } = *member;
        let may_follow = term >= vote;
        match (body, &mut member.role) {
            (Body::RequestVote(last), _) => {
                require(term > vote && last >= log.last() && self.passes(BlankNeverVotes, !is_blank))?;
                member.follow(term);
            }
            (Body::Grant, Role::Candidate) if term == vote => member.role = Role::Leader(Leader::default()),
            (Body::Append(entries), _) => {
                require(may_follow && self.passes(BlankNeverAppends, !is_blank))?;
                member.follow(term);
                if !log.starts_with(entries) {
                    member.synced = member.synced.min(log.shared(entries));
                    member.log = entries;
                }
            }
            (Body::Acknowledge(index), Role::Leader(leader)) if term == vote => {
                leader.matched[from] = leader.matched[from].max(index);
            }
            (Body::Notice(entries), Role::Follower) => {
                require(log.starts_with(entries) && self.passes(NoticeOfCurrentTerm, may_follow))?;
                member.follow(term);
                // A notice that waits for the follower's sync acts like one that arrives after it.
                let durable = if self.has(FollowerSyncsFirst) { entries.up_to(member.synced) } else { entries };
                if self.passes(EntryOfLeadersTerm, durable.last().0 == term) {
                    world.seen.apply(durable, member.vote);
                }
            }
            (Body::ConfirmStaleRead, _) => {
                require(self.passes(VoterComparesVote, may_follow) && self.passes(BlankNeverConfirms, !is_blank))?;
                world.seen.stale_read = true;
            }
            (Body::AskReadIndex(applied), Role::Leader(leader)) => {
                require(self.passes(LeaderComparesVote, term == vote))?;
                world.seen.stale_read |= self.read_index(&before, leader) < applied;
            }
            (Body::Readmit(snapshot, run), _) => {
                require(is_blank && may_follow && self.passes(SnapshotNamesRun, run == world.lost_disks))?;
                let vote = if self.has(SnapshotBringsVote) { term } else { vote };
                *member = Member { vote, log: snapshot, synced: snapshot.end(), ..Member::default() };
            }
            _ => return None,
        }
        Some(())
    }

    /// Returns `None` if the member can't take this step now.
    fn take(&self, world: &mut World, id: Id, step: Step) -> Option<()> {
        let has_blank = world.members.iter().any(|member| member.is_blank);
        let member = &mut world.members[id];
        let before @ Member { vote, log, synced, is_blank, .. } = *member;
        match (step, &mut member.role) {
            (Step::Stand(term), _) => {
                require(world.used_terms & (1 << term) == 0 && self.passes(BlankNeverStands, !is_blank))?;
                world.used_terms |= 1 << term;
                member.follow(term);
                member.role = Role::Candidate;
            }
            (Step::Propose, Role::Leader(_)) if world.proposed < self.bounds.entries => {
                world.proposed += 1;
                member.log.push(vote);
            }
            (Step::ProposeBarrier, Role::Leader(leader)) if has_blank && self.has(BarrierIsNew) => {
                leader.barrier = Some((log.end() + 1, world.lost_disks));
                self.take(world, id, Step::Propose)?;
            }
            (Step::ProposeBarrier, Role::Leader(leader)) if has_blank && leader.committed > 0 => {
                leader.barrier = Some((leader.committed, world.lost_disks));
            }
            (Step::Sync, _) if synced < log.end() => member.synced += 1,
            (Step::Announce, Role::Leader(leader)) => {
                leader.announced = leader.announced.max(if self.has(LeaderSyncsFirst) { synced } else { log.end() });
            }
            (Step::ReadUnconfirmed, Role::Leader(leader)) if !self.has(FreshConfirmation) => {
                world.seen.stale_read |= self.read_index(&before, leader) < world.seen.applied.end();
            }
            (Step::Restart, _) => *member = Member { log: log.up_to(synced), role: Role::Follower, ..before },
            (Step::LoseDisk, _) if !has_blank && world.lost_disks < self.bounds.lost_disks => {
                world.lost_disks += 1;
                *member = Member { is_blank: true, ..Member::default() };
            }
            (Step::Receive(message), _) => self.receive(world, id, message)?,
            (Step::SendLate(slot, message), _) => world.late[slot] = Some(message),
            _ => return None,
        }
        Some(())
    }
}

impl Member {
    /// Stores a newer vote. One queue writes entries and votes, so this syncs the log too.
    fn follow(&mut self, term: Term) {
        if term > self.vote {
            *self = Self { vote: term, synced: self.log.end(), role: Role::Follower, ..*self };
        }
    }
}

impl Seen {
    fn apply(&mut self, entries: Log, vote: Term) {
        self.conflict |= !entries.starts_with(self.applied) && !self.applied.starts_with(entries);
        for index in self.applied.end() + 1..=entries.end() {
            self.applied.push(entries.term_at(index));
            self.applied_under.push(vote);
        }
    }
}

impl World {
    /// Raft's own commit rule, which a leader follows after each of its steps.
    fn commit(&mut self, id: Id) {
        let Member { vote, log, synced, role: Role::Leader(ref mut leader), .. } = self.members[id] else { return };
        let mut durable = leader.matched;
        durable[id] = synced;
        durable.sort_unstable();
        if durable[1] > leader.committed && log.term_at(durable[1]) == vote {
            leader.committed = durable[1];
            self.seen.apply(log.up_to(leader.committed), vote);
            // Lower values decide nothing any more, and would only multiply the states.
            leader.matched = leader.matched.map(|index| index.max(leader.committed));
            leader.announced = leader.announced.max(leader.committed);
        }
    }

    /// False for some messages that can never have an effect. Dropping them saves states.
    fn may_matter(&self, &Message { from, term, body }: &Message) -> bool {
        let mut roles = self.members.iter().filter(|member| member.vote == term).map(|member| member.role);
        match body {
            Body::Grant => roles.any(|role| role == Role::Candidate),
            Body::Acknowledge(index) => roles.any(|role| matches!(role, Role::Leader(it) if it.matched[from] < index)),
            Body::AskReadIndex(applied) => applied > 0,
            _ => true,
        }
    }

    /// Names the promise that is broken, if any.
    pub fn violation(&self) -> Option<&'static str> {
        let Seen { applied, applied_under, conflict, stale_read } = self.seen;
        let lacks_entry = |leader: &Member| {
            (applied.shared(leader.log) + 1..=applied.end()).any(|index| applied_under.term_at(index) <= leader.vote)
        };
        // This looks one election ahead, and so reaches one term beyond the bounds.
        let logs = || self.members.iter().filter(|member| !member.is_blank).map(|member| member.log);
        let can_win = |log: Log| logs().filter(|voter| log.last() >= voter.last()).count() >= 2;
        if conflict {
            Some("two members apply different entries at one index")
        } else if self.members.iter().any(|member| matches!(member.role, Role::Leader(_)) && lacks_entry(member)) {
            Some("a later leader lacks an applied entry")
        } else if logs().any(|log| !log.starts_with(applied) && can_win(log)) {
            Some("a member that lacks an applied entry can win the next election")
        } else {
            stale_read.then_some("a read is stale")
        }
    }
}

impl Model for Spec {
    type State = World;
    type Action = (Id, Step);

    /// Member 1 has elected member 0 in term 1.
    fn init_states(&self) -> Vec<World> {
        let voter = Member { vote: 1, ..Member::default() };
        let leader = Member { role: Role::Leader(Leader::default()), ..voter };
        vec![World { members: [leader, voter, Member::default()], used_terms: 1 << 1, ..World::default() }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<(Id, Step)>) {
        use Step::*;
        for id in MEMBERS {
            let term = world.members[id].vote;
            let own = [Propose, ProposeBarrier, Sync, Announce, ReadUnconfirmed, Restart, LoseDisk];
            actions.extend(own.map(|step| (id, step)));
            actions.extend((term + 1..=self.bounds.terms).map(|term| (id, Stand(term))));
            actions.extend(world.late.iter().flatten().map(|message| (id, Receive(*message))));
            self.messages(world, id, |body| {
                let message = Message { from: id, term, body };
                actions.extend(MEMBERS.map(|to| (to, Receive(message))));
                actions.extend((0..self.bounds.late).map(|slot| (id, SendLate(slot, message))));
            });
        }
    }

    fn next_state(&self, before: &World, (id, step): (Id, Step)) -> Option<World> {
        let mut world = *before;
        self.take(&mut world, id, step)?;
        world.commit(id);
        world.late = world.late.map(|slot| slot.filter(|message| world.may_matter(message)));
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("safe", |_, world: &World| world.violation().is_none())]
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
