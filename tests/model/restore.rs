//! The specification of how restored members agree on one founder. docs/raft.md explains it.
//!
//! Three members were restored, and two have empty disks. Any call or answer may be lost, and any
//! member may restart. A request for a pledge may arrive at any later time, and many times.

use stateright::{Model, Property};

use crate::guards::RestoreGuard::{self, *};

type Id = usize;
const MEMBERS: usize = 5;
/// The members below this id were restored.
const RESTORED: usize = 3;
const ATTEMPTS_MAX: u8 = 2;

pub struct Spec {
    pub without: Option<RestoreGuard>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct World {
    members: [Member; MEMBERS],
    violation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub struct Pledge {
    candidate: Id,
    attempt: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Member {
    pledge: Option<Pledge>,
    /// How often this member has stood.
    attempts: u8,
    /// As a candidate, the members whose answers had its pledge, one bit for each.
    counted: u8,
    /// The founder of the cluster in which this member votes.
    cluster: Option<Id>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Stand,
    /// The candidate has heard of a lower one, or of a cluster.
    Withdraw,
    /// A candidate's call arrives.
    Give(Pledge),
    /// This member's answer reaches the candidate.
    Count(Id),
    Drop,
    Restart,
    Found,
    /// This founder's cluster readmits the member, and promotes it.
    Join(Id),
    /// The founder's cluster acknowledges a write.
    Serve,
}

impl World {
    pub fn violation(&self) -> Option<&'static str> {
        self.violation
    }
}

fn is_majority(members: usize) -> bool {
    2 * members > MEMBERS
}

impl Spec {
    fn has(&self, guard: RestoreGuard) -> bool {
        self.without != Some(guard)
    }

    /// Returns `None` if the member can't take this step now.
    fn take(&self, world: &mut World, id: Id, step: Step) -> Option<()> {
        let member @ Member { pledge, attempts, counted, cluster } = world.members[id];
        let is_candidate = pledge.is_some_and(|pledge| pledge.candidate == id);
        require(cluster.is_none() || matches!(step, Step::Withdraw | Step::Serve))?;
        world.members[id] = match step {
            Step::Stand if id < RESTORED && pledge.is_none() && attempts < ATTEMPTS_MAX => {
                let attempt = if self.has(AttemptHasNewId) { attempts } else { 0 };
                Member { pledge: Some(Pledge { candidate: id, attempt }), attempts: attempts + 1, ..member }
            }
            Step::Withdraw if is_candidate && (cluster.is_none() || !self.has(FounderKeepsPledge)) => {
                let counted = if self.has(AttemptHasNewId) { 0 } else { counted };
                Member { pledge: None, counted, ..member }
            }
            Step::Give(asked) if asked.candidate < id && asked.attempt < world.members[asked.candidate].attempts => {
                require(pledge.is_none() || !self.has(OnePledge))?;
                Member { pledge: Some(asked), counted: 0, ..member }
            }
            Step::Count(other) if is_candidate && other != id && world.members[other].pledge == pledge => {
                Member { counted: counted | 1 << other, ..member }
            }
            Step::Drop if !is_candidate => {
                // An answer from before the candidacy shows no pledge either.
                require(world.members[pledge?.candidate].pledge != pledge || !self.has(AnswerFollowsPledge))?;
                Member { pledge: None, ..member }
            }
            Step::Restart => Member { pledge: pledge.filter(|_| self.has(PledgeIsStored)), counted: 0, ..member },
            Step::Found if is_candidate => {
                require(is_majority(1 + counted.count_ones() as usize) || !self.has(MajorityPledges))?;
                if world.members.iter().any(|member| member.cluster.is_some()) {
                    world.violation = Some("two members have each founded a cluster");
                }
                Member { cluster: Some(id), counted: 0, ..member }
            }
            Step::Join(founder) if world.members[founder].cluster == Some(founder) => {
                Member { cluster: Some(founder), counted: 0, ..member }
            }
            Step::Serve if cluster == Some(id) => {
                let voters = world.members.iter().filter(|member| member.cluster == cluster).count();
                require(is_majority(voters) || !self.has(MajorityVotes))?;
                if !is_majority(voters) {
                    world.violation = Some("the loss of a minority's disks would lose an acknowledged write");
                }
                member
            }
            _ => return None,
        };
        Some(())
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
        let attempts_of = |candidate| (0..ATTEMPTS_MAX).map(move |attempt| Give(Pledge { candidate, attempt }));
        let with_others =
            (0..RESTORED).flat_map(attempts_of).chain((0..MEMBERS).map(Count)).chain((0..RESTORED).map(Join));
        for step in [Stand, Withdraw, Drop, Restart, Found, Serve].into_iter().chain(with_others) {
            actions.extend((0..MEMBERS).map(|id| (id, step)));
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
