//! Conditions of a member that need an operator.

use std::time::SystemTime;

/// A condition that this member has noticed, and that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// The kind of condition.
    pub kind: AlarmKind,
    /// A message for the operator: which members are affected, whether writes may be lost, and what
    /// to do.
    pub message: String,
    /// When this member first noticed the condition.
    pub since: SystemTime,
}

/// The kinds of [`Alarm`], the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlarmKind {
    /// This member's state differs from the majority's. It serves no requests and doesn't vote.
    Quarantined,
    /// This member's state differs from the leader's, and neither state is shared by a majority.
    /// The member refuses linearizable reads, and keeps voting.
    Differs,
    /// This member has a leader, but applies none of the leader's waiting entries.
    NothingCommits,
    /// A follower has lost entries that it acknowledged to this leader.
    LogReverted,
    /// This member has found damaged files, and hasn't repaired them yet.
    Damaged,
    /// A member's address is used by another cluster of the same name.
    OtherInstance,
    /// This member's configuration is unsafe: if it lost its disk, it could bootstrap a second
    /// cluster.
    UnsafeFounding,
    /// This member has repaired damaged files, and still keeps the evidence.
    Repaired,
    /// This member's wall clock differs from the others', so the times in records may mislead.
    ClockSkew,
    /// The cluster was restored, and waits out the locks that its backup lacks.
    Restored,
}

impl AlarmKind {
    /// All kinds.
    pub const ALL: [Self; 10] = [
        Self::Quarantined,
        Self::Differs,
        Self::NothingCommits,
        Self::LogReverted,
        Self::Damaged,
        Self::OtherInstance,
        Self::UnsafeFounding,
        Self::Repaired,
        Self::ClockSkew,
        Self::Restored,
    ];

    /// The name in statuses, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Quarantined => "quarantined",
            Self::Differs => "differs",
            Self::NothingCommits => "nothing_commits",
            Self::LogReverted => "log_reverted",
            Self::Damaged => "damaged",
            Self::OtherInstance => "other_instance",
            Self::UnsafeFounding => "unsafe_founding",
            Self::Repaired => "repaired",
            Self::ClockSkew => "clock_skew",
            Self::Restored => "restored",
        }
    }
}
