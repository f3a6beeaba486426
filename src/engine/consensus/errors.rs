//! The errors of the consensus layer, grouped by how the caller can react.

/// Why a proposal failed. Each variant says whether the entry may still be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node isn't the leader. The entry is certainly not in the log.
    #[error("this node doesn't lead")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// The outcome is unknown: the entry may have been applied, or may still be.
    #[error("it is not known whether the write was done")]
    Unknown,
    /// The node is stopping or has failed. The entry is certainly not in the log.
    #[error("the node has stopped")]
    Stopped,
}

/// Why there is no read index.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// This node isn't the leader.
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
    /// The other member isn't the leader. The request certainly had no effect.
    #[error("the member doesn't lead")]
    NotLeader {
        /// The leader, as far as that member knows.
        leader: Option<u64>,
    },
    /// The member is unreachable or unknown, or refuses this cluster. The request certainly had no
    /// effect.
    #[error("the member can't be reached: {0}")]
    Unreachable(String),
    /// The request was sent, but its outcome is unknown.
    #[error("no answer came, and it is not known whether it was done: {0}")]
    Unknown(String),
}

impl ForwardError {
    /// Returns only the cause of the error, without saying whether the request took effect.
    pub fn reason(&self) -> String {
        match self {
            Self::NotLeader { .. } => self.to_string(),
            Self::Unreachable(why) | Self::Unknown(why) => why.clone(),
        }
    }
}

/// Why a membership change or leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// This node isn't the leader. Nothing was changed.
    #[error("this node doesn't lead")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// A member with this id already exists.
    #[error(
        "node {0} is a member already; a learner that was added with wrong addresses can be removed and added again"
    )]
    MemberExists(u64),
    /// No such member.
    #[error("node {0} is not a member")]
    MemberUnknown(u64),
    /// The address or id is invalid.
    #[error("not usable: {0}")]
    InvalidAddress(String),
    /// The learner is too far behind to vote, or doesn't answer.
    #[error(
        "node {id} {}lacks {behind} entries of the log; a learner must answer, have received some entries, and lack \
         at most {limit}, unless the promotion is forced", if *.silent { "doesn't answer, and " } else { "" }
    )]
    LearnerLags {
        /// The learner.
        id: u64,
        /// The number of entries that the learner lacks.
        behind: u64,
        /// The largest lag that allows a promotion.
        limit: u64,
        /// The learner doesn't answer.
        silent: bool,
    },
    /// Removing this voter would leave no live majority. Nothing was changed.
    #[error(
        "without node {id} the cluster would lose its quorum: {needed} of the remaining voters must answer, and \
         {reachable} do; no answer from node {}", listed(.silent)
    )]
    QuorumAtRisk {
        /// The voter that was to be removed.
        id: u64,
        /// The number of remaining voters that answer.
        reachable: u64,
        /// The size of a majority of the remaining voters.
        needed: u64,
        /// The remaining voters that don't answer.
        silent: Vec<u64>,
    },
    /// With one more voter, these members' settings could found a second cluster. Nothing was
    /// changed.
    #[error(
        "node {} could found a second cluster after a lost disk, because its setting members lists no majority of the \
         voters. Set join = true there, restart it, and promote again", listed(.0)
    )]
    UnsafeFounding(Vec<u64>),
    /// The last voter can't be removed.
    #[error("node {0} is the last voter")]
    LastVoter(u64),
    /// Only voters can lead.
    #[error("node {0} is not a voter")]
    NotAVoter(u64),
    /// There are other voters, but none of them can take over leadership. Nothing was changed.
    #[error("{}", .0.iter().map(Ineligible::to_string).collect::<Vec<_>>().join("; "))]
    CannotLead(Vec<Ineligible>),
    /// Another change is under way. Nothing was done.
    #[error("another change of the members is under way")]
    Busy,
    /// The outcome is unknown. List the members to find out whether the change took effect.
    #[error("it is not known whether it was done: {0}")]
    Unknown(String),
    /// The leader is unreachable. Nothing was changed.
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
    /// The reason.
    pub why: Ineligibility,
}

/// Why a voter can't take leadership over now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ineligibility {
    /// The voter doesn't answer.
    #[error("it can't be reached: {0}")]
    Unreachable(String),
    /// The voter didn't catch up in time, and would lose the election.
    #[error("it lacks {behind} entries of the log")]
    Lags {
        /// The number of log entries that the voter lacks.
        behind: u64,
    },
    /// The voter's disk is full.
    #[error("its disk is full")]
    DiskFull,
    /// The voter's disk is stalled, or was a moment ago.
    #[error("its disk stalls, or did a moment ago")]
    DiskStalls,
}

/// Joins node ids with commas, for messages and metadata.
pub fn listed(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
