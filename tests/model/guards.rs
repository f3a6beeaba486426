//! The rules that keep Ringfence's changes to Raft safe. The model can leave out any one of them.

macro_rules! guards {
    ($($(#[$doc:meta])+ $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum Guard { $($(#[$doc])+ $name,)* }

        pub const GUARDS: &[Guard] = &[$(Guard::$name,)*];
    };
}

guards! {
    /// A leader announces only entries that are on its disk.
    LeaderSyncsFirst,
    /// A follower commits only entries that are on its disk.
    FollowerSyncsFirst,
    /// A follower commits only up to an entry that the announcing leader created.
    EntryOfLeadersTerm,
    /// A follower ignores a notice from before its newest vote.
    NoticeOfCurrentTerm,
    /// A read index covers all announced entries.
    ReadCoversNotices,
    /// Until a leader has committed an entry of its own, its read index covers its whole log.
    ReadCoversEarlierTerms,
    /// A leader asks a voter after the read began, and trusts no earlier answer.
    FreshConfirmation,
    /// A voter confirms no leader from before its newest vote.
    VoterComparesVote,
    /// A follower's request confirms its read only if it carries the leader's vote.
    LeaderComparesVote,
    /// A member with an empty disk asks for no votes.
    BlankNeverStands,
    /// It grants no vote.
    BlankNeverVotes,
    /// It accepts no entries.
    BlankNeverAppends,
    /// It confirms no read.
    BlankNeverConfirms,
    /// The barrier is an entry that the leader proposes after it has seen the empty disk.
    BarrierIsNew,
    /// The leader waits until the barrier has committed.
    BarrierCommits,
    /// The readmitting snapshot includes the barrier.
    SnapshotCoversBarrier,
    /// The readmitted member stores the leader's vote.
    SnapshotBringsVote,
    /// The member ignores a snapshot that was meant for an earlier run.
    SnapshotNamesRun,
}
