//! What can go wrong with what was asked of consensus, sorted by what the caller can do about it.

/// Why an entry may not have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node doesn't lead. The entry is surely not in the log.
    #[error("this node doesn't lead")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// The entry may be applied, now or later, or never.
    #[error("it is not known whether the write was done")]
    Unknown,
    /// The node is stopping or has failed. The entry is surely not in the log.
    #[error("the node has stopped")]
    Stopped,
}

/// Why there is no read index.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// This node doesn't lead.
    #[error("this node doesn't lead")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// No quorum confirmed in time that this node still leads.
    #[error("no quorum answered in time")]
    NoQuorum,
    /// The node is stopping or has failed.
    #[error("the node has stopped")]
    Stopped,
}

/// Why a request to another member got no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// That member doesn't lead. Surely nothing was done.
    #[error("the member doesn't lead")]
    NotLeader {
        /// The leader, as far as that member knows.
        leader: Option<u64>,
    },
    /// The member can't be reached, isn't known, or refuses this cluster. Surely nothing was done.
    #[error("the member can't be reached: {0}")]
    Unreachable(String),
    /// The request was sent and may be done, now or later, or never.
    #[error("no answer came, and it is not known whether it was done: {0}")]
    Unknown(String),
}

impl ForwardError {
    /// What stood in the way, without what it means for the request.
    pub fn reason(&self) -> String {
        match self {
            Self::NotLeader { .. } => self.to_string(),
            Self::Unreachable(why) | Self::Unknown(why) => why.clone(),
        }
    }
}

/// Why the members don't change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// This node doesn't lead. Nothing was done.
    #[error("this node doesn't lead")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// The id is a member's already.
    #[error(
        "node {0} is a member already; a learner that was added with wrong addresses can be removed and added again"
    )]
    MemberExists(u64),
    /// No such member.
    #[error("node {0} is not a member")]
    MemberUnknown(u64),
    /// An address or an id that can't be one.
    #[error("not usable: {0}")]
    InvalidAddress(String),
    /// The learner is too far behind to vote, or doesn't answer.
    #[error(
        "node {id} {}lacks {behind} entries of the log; a learner must answer, have taken some, and lack at most {limit}, unless the \
         promotion is forced", if *.silent { "doesn't answer, and " } else { "" }
    )]
    LearnerLags {
        /// The learner.
        id: u64,
        /// How many entries it lacks.
        behind: u64,
        /// How many it may lack.
        limit: u64,
        /// It doesn't answer.
        silent: bool,
    },
    /// Without this voter those left could not decide. Nothing was done.
    #[error(
        "without node {id} the cluster would stand still: {needed} of the voters left must answer, and {reachable} do; no answer from \
         node {}", listed(.silent)
    )]
    QuorumAtRisk {
        /// The voter that was to be removed.
        id: u64,
        /// How many of the voters left answer.
        reachable: u64,
        /// How many of them are a majority.
        needed: u64,
        /// Those that don't.
        silent: Vec<u64>,
    },
    /// Without this voter nobody could vote.
    #[error("node {0} is the last voter")]
    LastVoter(u64),
    /// Only voters can lead.
    #[error("node {0} is not a voter")]
    NotAVoter(u64),
    /// None of the voters that were asked can take leadership over; at least one was. Nothing was
    /// done.
    #[error("{}", .0.iter().map(Ineligible::to_string).collect::<Vec<_>>().join("; "))]
    CannotLead(Vec<Ineligible>),
    /// Another change is under way. Nothing was done.
    #[error("another change of the members is under way")]
    Busy,
    /// It may be done, now or later, or never: look at the members.
    #[error("it is not known whether it was done: {0}")]
    Unknown(String),
    /// The member that leads can't be reached. Nothing was done.
    #[error("the member can't be reached: {0}")]
    Unreachable(String),
    /// The node is stopping or has failed. Nothing was done.
    #[error("the node has stopped")]
    Stopped,
}

/// A voter that can't take leadership over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("node {id} can't lead: {why}")]
pub struct Ineligible {
    /// The voter.
    pub id: u64,
    /// Why.
    pub why: Ineligibility,
}

/// Why a voter can't take leadership over now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ineligibility {
    /// It doesn't answer.
    #[error("it can't be reached: {0}")]
    Unreachable(String),
    /// It doesn't catch up in time, and would lose the election.
    #[error("it lacks {behind} entries of the log")]
    Lags {
        /// Entries that it lacks.
        behind: u64,
    },
    /// Its disk is full.
    #[error("its disk is full")]
    DiskFull,
    /// Its disk stalls.
    #[error("its disk stalls, or did a moment ago")]
    DiskStalls,
}

/// Node ids, for people and for metadata.
pub fn listed(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
