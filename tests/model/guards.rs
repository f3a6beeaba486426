//! The rules that keep Ringfence's changes to Raft safe. The model can leave out any one of them.

macro_rules! guards {
    ($kind:ident in $all:ident: $($(#[$doc:meta])+ $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum $kind { $($(#[$doc])+ $name,)* }

        pub const $all: &[$kind] = &[$($kind::$name,)*];
    };
}

guards! {
    Guard in GUARDS:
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

guards! {
    FateGuard in FATE_GUARDS:
    /// The sender opens a ticket before it sends the batch.
    TicketOpensFirst,
    /// It takes a batch for lost only once it has applied an entry of a later leader.
    SenderAppliesLaterEntry,
    /// It doesn't if it has installed a snapshot meanwhile.
    SnapshotLeavesDoubt,
    /// Nor if an entry of the ticket's leader came without its placements.
    MissingPlacementsLeaveDoubt,
    /// It relies on a leader's checks only for a ticket that names a term.
    OnlyTicketWithTermIsChecked,
    /// It believes a refusal only if it has sent no other copy.
    OnlySoleCopyIsRefused,
    /// A leader appends a batch only in its ticket's term.
    LeaderChecksTerm,
    /// It appends one copy of each ticket.
    LeaderAdmitsOneCopy,
    /// It refuses a ticket that a later one of the same sender has reported as closed.
    LeaderRefusesClosedTicket,
}

guards! {
    RepairGuard in REPAIR_GUARDS:
    /// The damaged files stay until an entry has committed without their member.
    BarrierBeforeMove,
    /// The member file records the repair before any file moves.
    NoteBeforeMove,
    /// A member with that record founds no cluster.
    RepairedNeverFounds,
    /// A quarantined member doesn't repair itself.
    QuarantineStays,
    /// The member takes a snapshot only from the instance in its member file.
    SameInstance,
    /// It takes none whose voters are older than those in that file.
    NewestVoters,
    /// It takes none that ends before a commit that the damaged files show.
    LeaderHasShownCommit,
    /// It stores that refusal, because the leader's log grows.
    RefusalLasts,
}

guards! {
    RestoreGuard in RESTORE_GUARDS:
    /// A candidate founds the cluster only with the pledges of most members.
    MajorityPledges,
    /// A member has one pledge at a time, and a candidate's own counts as that one.
    OnePledge,
    /// The pledge outlasts a restart.
    PledgeIsStored,
    /// A member drops its pledge only for an answer to a call that began after the pledge.
    AnswerFollowsPledge,
    /// A candidate that stands again counts no pledge to its earlier attempt.
    AttemptHasNewId,
    /// A founder never withdraws.
    FounderKeepsPledge,
    /// The cluster serves only once most members are its voters.
    MajorityVotes,
}
