//! The inputs and the result of one step of the policy, and the tests that all its parts share.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use ringfence_consensus::Ineligibility;
use ringfence_proto::{peer::Motive, v1::MemberStatus};

use crate::{
    leadership::{table::Table, timeouts::Timeouts},
    majority::has_majorities,
    network::{leader_contact::Isolation, traffic::Sending},
    types::LeaderId,
};

/// This member's state at one step. An index is 0 if there is no such entry.
#[derive(Clone, Default)]
pub struct Own {
    pub id: u64,
    pub term: u64,
    pub priority: u32,
    /// Raft's leader, if that is this member or its messages still arrive.
    pub leader: Option<u64>,
    /// The time since the leader's last message, or on the leader since a majority acknowledged
    /// one.
    pub silence: Option<Duration>,
    /// The other member that this member's vote names as leader, and the time since its last
    /// message, unless that is long ago.
    pub follows: Option<LeaderId>,
    pub last_heard: Option<Duration>,
    /// Whether raft's elections are switched on.
    pub may_elect: bool,
    /// The voters: two sets during a change, and none while the disk is empty.
    pub voters: Vec<BTreeSet<u64>>,
    /// The index of the newest configuration, and whether it lists this member.
    pub configuration: u64,
    pub is_member: bool,
    pub last: u64,
    pub committed: u64,
    pub applied: u64,
    /// On the leader, the last entry on each member's disk, and the bytes on their way there.
    pub matched: BTreeMap<u64, u64>,
    pub sending: BTreeMap<u64, Sending>,
    pub disk: Disk,
}

#[derive(Clone, Copy, Default)]
pub struct Disk {
    pub is_full: bool,
    /// A restart wouldn't find the log, and the mending takes long.
    pub has_lost_log: bool,
    /// The disk has stalled for too long, and the other members commit without it.
    pub is_left_behind: bool,
    /// The disk stalls, or did a moment ago.
    pub is_unsteady: bool,
}

impl Disk {
    pub fn refuses_entries(self) -> bool {
        self.is_full || self.has_lost_log
    }

    /// Whether a member with this disk may stand for election.
    pub fn may_stand(self) -> bool {
        !self.refuses_entries() && !self.is_unsteady
    }

    /// Returns why a leader with this disk must not act as leader.
    pub fn forbids_leading(self) -> Option<Motive> {
        match self {
            Self { is_full: true, .. } => Some(Motive::DiskFull),
            Self { has_lost_log: true, .. } => Some(Motive::LogDamaged),
            Self { is_left_behind: true, .. } => Some(Motive::DiskStalls),
            _ => None,
        }
    }
}

/// A leader's contact with the other voters. Without it, the server doesn't act as leader, and the
/// cluster's clock stops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    /// A majority acknowledges, or this member doesn't lead.
    #[default]
    Answering,
    /// A majority is still in this leader's term, but answers no heartbeat, as when its raft waits
    /// for a disk. Or this leader was paused, and the others have had no time to answer. Requests
    /// keep waiting, because they may commit.
    Late,
    /// No majority confirms this leader's term. Requests end when their patience does, so that
    /// their clients turn to other members.
    Lost,
}

/// A member's view of the leader that its vote names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// The member leads, or has voted for a candidate.
    #[default]
    NoLeader,
    Hears,
    /// The leader has been silent for the shortest timeout.
    Misses(LeaderId),
}

/// Why a follower stands for election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Dead,
    /// The leader has been silent for this long.
    Silent(Duration),
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decisions {
    /// Whether a majority answers this member, if it leads.
    pub contact: Contact,
    /// Whether the lease clock stands still, although this leader still takes requests.
    pub stops_clock: bool,
    /// Why this member is cut off, if it follows.
    pub isolation: Option<Isolation>,
    /// This member's last applied entry and the leader's last entry, if it applies nothing.
    pub standstill: Option<(u64, u64)>,
    /// Why this leader sends no heartbeats, so that the others can elect.
    pub falls_silent: Option<Motive>,
    /// Why this leader begins a hand-over now, and to which voter; 0 for any that is fit.
    pub hands_over: Option<(Motive, u64)>,
    pub trust: Trust,
    /// The leader against which this follower stands now.
    pub stands: Option<(LeaderId, Cause)>,
    /// The members to ask more often than usual, each with the pause between two requests.
    pub ask: BTreeMap<u64, Duration>,
    /// The time until the next step is due; zero if every change of the log needs one.
    pub next: Option<Duration>,
}

#[derive(Clone, Copy)]
pub struct Step<'a> {
    pub now: Instant,
    /// The time since the last step, without a pause of this process. All patience is measured in
    /// it, so that a member blames nobody for its own pause.
    pub elapsed: Duration,
    /// The whole time since the last step.
    pub gap: Duration,
    pub own: &'a Own,
    pub table: &'a Table,
    pub timeouts: &'a Timeouts,
}

impl Step<'_> {
    /// The whole time since the last step, if this process was paused in it.
    pub fn pause(&self) -> Option<Duration> {
        (self.gap > self.elapsed).then_some(self.gap)
    }

    /// Like `elapsed`, for a follower. It steps at every look, so it can tell shorter pauses.
    pub fn ran_between_looks(&self) -> Duration {
        if self.gap > self.timeouts.look * 2 { self.timeouts.look } else { self.gap }
    }

    pub fn leads(&self) -> bool {
        self.own.leader == Some(self.own.id)
    }

    pub fn voters(&self) -> impl Iterator<Item = u64> {
        self.own.voters.iter().flatten().copied()
    }

    /// Whether the voters that count are a majority.
    pub fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        has_majorities(&self.voters().filter(|id| counts(*id)).collect(), &self.own.voters)
    }

    pub fn ask_voters(&self, pause: Duration) -> BTreeMap<u64, Duration> {
        self.voters().map(|id| (id, pause)).collect()
    }
}

/// Checks by a member's status that it could win an election and lead.
///
/// # Errors
/// The reason why it couldn't. A member that takes no part yet lags by an unknown amount.
pub fn fit_to_lead(status: &MemberStatus) -> Result<(), Ineligibility> {
    match status {
        MemberStatus { disk_full: true, .. } => Err(Ineligibility::DiskFull),
        MemberStatus { disk_stalled: true, .. } => Err(Ineligibility::DiskStalls),
        _ if !status.waits_for.is_empty() => Err(Ineligibility::Lags { behind: 0 }),
        _ => Ok(()),
    }
}
