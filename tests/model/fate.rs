//! The specification of a forwarded write's fate. docs/raft.md explains the rule.
//!
//! One follower sends one write, in batches with tickets. Raft is reduced to its result: one log,
//! of which each new leader keeps any prefix that has all applied entries. Two members can lead.
//! A ticket names no term if its sender hasn't heard the leader yet, and no leader checks such a
//! ticket. A sent copy arrives at any time, or never.

use stateright::{Model, Property};

use crate::guards::FateGuard::{self, *};

const TERMS: u8 = 3;
const TICKETS: usize = 3;
const COPIES: u8 = 2;

pub struct Spec {
    pub without: Option<FateGuard>,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub struct World {
    /// The sender may repeat such a write although it may have been applied, as with a claim.
    is_repeatable: bool,
    term: u8,
    leader: usize,
    log: Vec<Entry>,
    /// The number of entries that the sender has applied.
    applied: usize,
    /// The newest ticket is the only one that may be open.
    tickets: Vec<Ticket>,
    knows: Knowledge,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct Entry {
    term: u8,
    ticket: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Ticket {
    term: u8,
    leader: usize,
    /// Whether the leader is told `term`, and so checks the ticket.
    names_term: bool,
    /// Whether the sender relies on that leader's checks.
    is_checked: bool,
    sent: u8,
    arrived: u8,
    /// Whether a copy has reached the present leader in its term.
    is_seen: bool,
}

/// The state of the newest ticket, as its sender sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Knowledge {
    /// The write wasn't applied, and may be sent.
    #[default]
    Lost,
    NotOpenYet,
    Undecided,
    InDoubt,
    Applied,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Elect {
        leader: usize,
        keeps: usize,
    },
    Send {
        names_term: bool,
    },
    Open,
    SendCopy,
    /// A member that refuses the copy says so if `is_answered`.
    Arrive {
        ticket: usize,
        is_answered: bool,
    },
    Apply {
        has_placements: bool,
    },
    InstallSnapshot,
    HearOfNewLeader,
}

impl World {
    pub fn violation(&self) -> Option<&'static str> {
        let applied: Vec<usize> = self.log[..self.applied].iter().filter_map(|entry| entry.ticket).collect();
        if !self.is_repeatable && applied.len() > 1 {
            return Some("a write was applied twice");
        }
        let checked = applied.iter().filter(|ticket| self.tickets[**ticket].names_term);
        (!checked.is_sorted_by(|a, b| a < b)).then_some("a copy was applied after a later one")
    }
}

impl Spec {
    fn has(&self, guard: FateGuard) -> bool {
        self.without != Some(guard)
    }

    fn arrive(&self, world: &mut World, number: usize, is_answered: bool) {
        let is_closed = world.tickets[number + 1..].iter().any(|later| later.is_seen && later.names_term);
        let is_newest = number + 1 == world.tickets.len();
        let ticket = &mut world.tickets[number];
        ticket.arrived += 1;
        let is_other_term = ticket.names_term && ticket.term != world.term && self.has(LeaderChecksTerm);
        if ticket.leader != world.leader || is_other_term {
            let is_certain = ticket.sent == 1 || !self.has(OnlySoleCopyIsRefused);
            if is_answered && is_newest && is_certain && world.knows != Knowledge::Applied {
                world.knows = Knowledge::Lost;
            }
            return;
        }
        let is_second = std::mem::replace(&mut ticket.is_seen, true) && self.has(LeaderAdmitsOneCopy);
        if !(ticket.names_term && (is_second || (is_closed && self.has(LeaderRefusesClosedTicket)))) {
            world.log.push(Entry { term: world.term, ticket: Some(number) });
        }
    }

    fn apply(&self, world: &mut World, has_placements: bool) {
        let entry = world.log[world.applied];
        world.applied += 1;
        let Some(ticket) = world.tickets.last().filter(|_| world.knows == Knowledge::Undecided) else { return };
        if entry.term > ticket.term && ticket.is_checked {
            world.knows = Knowledge::Lost;
        } else if has_placements && entry.ticket == Some(world.tickets.len() - 1) {
            world.knows = Knowledge::Applied;
        } else if !has_placements && entry.term == ticket.term && self.has(MissingPlacementsLeaveDoubt) {
            world.knows = Knowledge::InDoubt;
        }
    }
}

impl Model for Spec {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        [false, true].map(|is_repeatable| World { is_repeatable, term: 1, ..World::default() }).into()
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        for keeps in (world.applied..=world.log.len()).filter(|_| world.term < TERMS) {
            steps.extend([0, 1].map(|leader| Step::Elect { leader, keeps }));
        }
        let may_send = world.knows == Knowledge::Lost || (world.is_repeatable && world.knows != Knowledge::Applied);
        if may_send && world.tickets.len() < TICKETS {
            steps.extend([true, false].map(|names_term| Step::Send { names_term }));
        }
        steps.extend((world.knows == Knowledge::NotOpenYet).then_some(Step::Open));
        if let Some(newest) = world.tickets.last().filter(|_| world.knows == Knowledge::Undecided) {
            steps.extend((newest.is_checked && newest.sent < COPIES).then_some(Step::SendCopy));
            steps.extend((newest.term < world.term).then_some(Step::HearOfNewLeader));
        }
        for (ticket, _) in world.tickets.iter().enumerate().filter(|(_, it)| it.arrived < it.sent) {
            steps.extend([false, true].map(|is_answered| Step::Arrive { ticket, is_answered }));
        }
        if world.applied < world.log.len() {
            steps.extend([true, false].map(|has_placements| Step::Apply { has_placements }));
            steps.push(Step::InstallSnapshot);
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match step {
            Step::Elect { leader, keeps } => {
                (next.term, next.leader) = (world.term + 1, leader);
                next.log.truncate(keeps);
                next.log.push(Entry { term: next.term, ticket: None });
                next.tickets.iter_mut().for_each(|ticket| ticket.is_seen = false);
            }
            Step::Send { names_term } => {
                let is_checked = names_term || !self.has(OnlyTicketWithTermIsChecked);
                let (term, leader) = (world.term, world.leader);
                next.tickets.push(Ticket { term, leader, names_term, is_checked, sent: 1, ..Ticket::default() });
                next.knows = if self.has(TicketOpensFirst) { Knowledge::Undecided } else { Knowledge::NotOpenYet };
            }
            Step::Open => next.knows = Knowledge::Undecided,
            Step::SendCopy => next.tickets.last_mut()?.sent += 1,
            Step::Arrive { ticket, is_answered } => self.arrive(&mut next, ticket, is_answered),
            Step::Apply { has_placements } => self.apply(&mut next, has_placements),
            Step::InstallSnapshot => {
                next.applied += 1;
                if world.knows == Knowledge::Undecided && self.has(SnapshotLeavesDoubt) {
                    next.knows = Knowledge::InDoubt;
                }
            }
            Step::HearOfNewLeader if self.has(SenderAppliesLaterEntry) => return None,
            Step::HearOfNewLeader => next.knows = Knowledge::Lost,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("safe", |_, world: &World| world.violation().is_none())]
    }
}
