//! Switches for planted mistakes. Each is one small change to our sources, of a kind that real
//! systems have shipped.

use std::cell::Cell;

/// Generates the enum, its list and its names.
macro_rules! bank {
    ($($(#[$doc:meta])* $bug:ident = $name:literal,)*) => {
        /// A planted mistake.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Bug { $($(#[$doc])* $bug,)* }

        impl Bug {
            /// All mistakes.
            pub const ALL: &[Bug] = &[$(Bug::$bug,)*];

            /// Returns the name that `--bug` accepts.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Bug::$bug => $name,)* }
            }
        }
    };
}

bank! {
    /// A vote is answered before it is synced.
    VoteBeforeSync = "vote-before-sync",
    /// An append is acknowledged before it is synced.
    AppendBeforeSync = "append-before-sync",
    /// A sync's error is ignored.
    SyncErrorIgnored = "sync-error-ignored",
    /// A node that believes that it leads answers linearizable reads without asking a quorum.
    LocalReadOnFormerLeader = "local-read-on-former-leader",
    /// A new leader starts sessions' deadlines from an older clock.
    LeaseNotCarriedOver = "lease-not-carried-over",
    /// Each replica expires sessions by its own clock.
    ExpiryByFollowersClock = "expiry-by-followers-clock",
    /// The client counts a lease from when the renewal's answer arrived.
    RenewalFromReceipt = "renewal-from-receipt",
    /// A snapshot forgets the counter that tokens come from.
    TokenResetBySnapshot = "token-reset-by-snapshot",
    /// A snapshot forgets the queues.
    QueueMissingInSnapshot = "queue-missing-in-snapshot",
    /// A snapshot forgets remembered replies.
    RetriesMissingInSnapshot = "retries-missing-in-snapshot",
    /// Replies aren't remembered at all.
    NoRetryTable = "no-retry-table",
    /// A watch resumes one revision too late.
    WatchResumesLate = "watch-resumes-late",
    /// A watch resumes one revision too early.
    WatchResumesEarly = "watch-resumes-early",
    /// An event is delivered before its entry is committed.
    UncommittedEvent = "uncommitted-event",
    /// Progress is told ahead of events that are still to be sent.
    ProgressAhead = "progress-ahead",
    /// The last entry of a snapshot is applied once more after a restart.
    AppliedTwiceAfterRestart = "applied-twice-after-restart",
    /// A snapshot is installed in two steps, and readers see the middle.
    SnapshotInTwoSteps = "snapshot-in-two-steps",
    /// The log is purged before the snapshot that covers it is durable.
    PurgeBeforeSnapshot = "purge-before-snapshot",
    /// A voter is swapped for another without a joint configuration.
    VoterSwappedInOneStep = "voter-swapped-in-one-step",
    /// The result of applying an entry depends on the order of a hash map.
    HashMapOrder = "hash-map-order",
    /// An expired owner's late release frees its successor.
    ReleaseFreesSuccessor = "release-frees-successor",
    /// A waiter that gave up stays in the queue.
    CancelledWaiterStays = "cancelled-waiter-stays",
    /// A forwarded write is applied twice.
    ForwardedTwice = "forwarded-twice",
    /// A stale read ignores the smallest revision that the client asked for.
    StaleBehindMinRevision = "stale-behind-min-revision",
    /// A semaphore admits one more than it has permits.
    SemaphoreOneTooMany = "semaphore-one-too-many",
    /// A reader overtakes a writer that waits.
    ReaderOvertakesWriter = "reader-overtakes-writer",
    /// On a link, the answer to a call that was given up goes to another one.
    ReplyToAnotherCall = "reply-to-another-call",
    /// After a link breaks, the client treats its sent calls as unsent, and repeats them.
    RepeatedAfterBreak = "repeated-after-break",
    /// When a member announces that it is closing, the client repeats its open calls at once.
    LeftWhenClosing = "left-when-closing",
    /// A link reads a message twice if only a part of the next one has arrived.
    FrameReadTwice = "frame-read-twice",
    /// The leader raises the feature level although a member hasn't reported its own.
    LevelRaisedTooEarly = "level-raised-too-early",
    /// A member checks a write against its own feature level instead of the cluster's.
    LevelNotAsked = "level-not-asked",
    /// A key that one command deletes and creates again keeps its creation revision.
    AnewKeepsCreation = "anew-keeps-creation",
    /// A comparison over a range looks at the first key alone.
    FirstKeyCompared = "first-key-compared",
    /// When a transaction deletes a claim, the next waiter gets no grant.
    DeletedClaimHasNoHeir = "deleted-claim-has-no-heir",
    /// Raising a semaphore's permits grants nothing to its waiters.
    PermitsGrantNobody = "permits-grant-nobody",
    /// A snapshot forgets the permits that were set.
    PermitsMissingInSnapshot = "permits-missing-in-snapshot",
    /// The state doesn't check the access rules again when it applies a write.
    RulesNotLookedAtAgain = "rules-not-looked-at-again",
    /// A write of a connection doesn't wait for the one before it.
    WriteOvertakesPredecessor = "write-overtakes-predecessor",
    /// A session's former connection still writes.
    FormerConnectionWrites = "former-connection-writes",
    /// A snapshot forgets the counter for sequential names.
    NamesResetBySnapshot = "names-reset-by-snapshot",
    /// The client doesn't see that its lock was released by force.
    ForcedReleaseUnseen = "forced-release-unseen",
    /// Watchers are sent changes twice, which our own client hides.
    ChangeSentTwice = "change-sent-twice",
    /// A member takes a backup from its local state without catching up.
    BackupOfTheStale = "backup-of-the-stale",
    /// A watch that excludes deletions receives them.
    DeletionsForAll = "deletions-for-all",
    /// A page of locks begins with the last one of the page before.
    PageBeginsWithLast = "page-begins-with-last",
    /// A path is listed once for each key below it.
    PathListedTwice = "path-listed-twice",
    /// A founder whose disk is empty founds the cluster without asking the others.
    BlankFounds = "blank-founds",
    /// A member with an empty disk votes and acknowledges entries before it has caught up.
    BlankVotes = "blank-votes",
    /// A member with an empty disk votes again after a snapshot that is older than its loss.
    ReadmittedWithoutBarrier = "readmitted-without-barrier",
    /// A process works on a share before the cluster has granted its lock.
    ShareBeforeGrant = "share-before-grant",
    /// A worker records a run's progress without proving that it still owns the share.
    RunWithoutGuard = "run-without-guard",
    /// A worker executes a run's first step before it has recorded the run.
    EffectBeforeRecord = "effect-before-record",
    /// A worker undoes the steps before a refused one, but not the refused step itself.
    RefusedNotUndone = "refused-not-undone",
    /// A consumer writes its reactions and its new position in two transactions.
    PlaceApart = "place-apart",
    /// A view shows a new snapshot before it is complete.
    ViewHalfNew = "view-half-new",
    /// One process's failures open the breaker of the whole fleet.
    OneVoteOpens = "one-vote-opens",
    /// A process keeps the tokens of a part of the rate that it has released.
    PartLeavesTokens = "part-leaves-tokens",
    /// A server answers a read while earlier writes still wait.
    ZkReplyOutOfTurn = "zk-reply-out-of-turn",
    /// A server proposes a group of writes in reverse order.
    ZkGroupReversed = "zk-group-reversed",
    /// A write overtakes a waiting read of the same node.
    ZkWriteOvertakesRead = "zk-write-overtakes-read",
    /// A reply carries its own revision, even after a newer one.
    ZkOwnZxid = "zk-own-zxid",
    /// A server sends a write's reply before its events.
    ZkReplyBeforeEvent = "zk-reply-before-event",
    /// A one-shot watch stays after it has fired.
    ZkWatchStays = "zk-watch-stays",
    /// A server restores watches without comparing zxids.
    ZkMissedChangeIgnored = "zk-missed-change-ignored",
    /// Each connection numbers its sequential nodes itself.
    ZkLocalSequence = "zk-local-sequence",
    /// A read of the claim before one's own looks only at the waiters.
    PredecessorMissed = "predecessor-missed",
    /// A put that changes a leader's value wakes no observer.
    PutProclaimsUnseen = "put-proclaims-unseen",
    /// A repeated write is forbidden, although its first attempt was done.
    FirstAnswerForgotten = "first-answer-forgotten",
    /// The state doesn't check the owners of sessions in nested transactions.
    NestedSessionUnchecked = "nested-session-unchecked",
    /// A full state gives several refusals of one entry to the wrong requests.
    RefusalsMisplaced = "refusals-misplaced",
    /// The record of a finished run is deleted with its caller's session.
    OnceMarkNotKept = "once-mark-not-kept",
    /// A snapshot drops the events that a watch hasn't delivered yet.
    SnapshotDropsEvents = "snapshot-drops-events",
    /// A snapshot that contains a grant doesn't wake the waiter.
    SnapshotWakesNobody = "snapshot-wakes-nobody",
    /// The client keeps the first parts of a revision when their stream breaks.
    PartsKeptAfterBreak = "parts-kept-after-break",
    /// A member that stops between two parts tells the client to resume after their revision.
    PartCountsAsWhole = "part-counts-as-whole",
    /// A member forgets a lost answer when it has waited for a leader in vain.
    LostAnswerForgotten = "lost-answer-forgotten",
    /// A leader that regains its majority ignores the stamps of its pending entries.
    ClockSetBack = "clock-set-back",
    /// A read shares a confirmation that the leader gave before the read began.
    ReadJoinsRound = "read-joins-round",
    /// The client doesn't withdraw a lock request that arrives after the release.
    LateClaimStays = "late-claim-stays",
    /// A read at the oldest revision that is kept is refused as compacted.
    OldestRevisionRefused = "oldest-revision-refused",
    /// A state from a snapshot answers for its oldest revision with the next one.
    OldestVersionMissing = "oldest-version-missing",
    /// Of two sessions that are renewed at exactly their deadline, the second counts as alive.
    ExpiredSessionRenewed = "expired-session-renewed",
    /// A grant that follows from an expiry doesn't wake the waiter.
    ExpiryWakesNobody = "expiry-wakes-nobody",
    /// A restore keeps waiting claims, with their old tokens.
    RestoreKeepsWaiters = "restore-keeps-waiters",
    /// A restore continues with the backup's revision.
    RestoreWithoutJump = "restore-without-jump",
    /// A restore doesn't give sessions their whole TTL.
    RestoreKeepsDeadlines = "restore-keeps-deadlines",
    /// The client reports the last refusal of a plain put, although an earlier attempt may be done.
    LastRefusalCounts = "last-refusal-counts",
    /// The client reports a lost session, although an earlier attempt may be done.
    LostSessionCounts = "lost-session-counts",
    /// A member that has lost its log takes part, because it has a snapshot.
    SnapshotProvesMembership = "snapshot-proves-membership",
    /// A member accepts the messages of another cluster of the same name.
    InstanceNotCompared = "instance-not-compared",
    /// A founder with an empty disk founds a cluster, although a leader has called it.
    CalledFounderFounds = "called-founder-founds",
    /// Members don't compare their state hashes.
    HashesNotCompared = "hashes-not-compared",
    /// A Redis command reads the state's clock without waiting for a new entry.
    RedisOldClock = "redis-old-clock",
    /// A Redis command's transaction doesn't compare the expiry times of its keys.
    RedisEndNotCompared = "redis-end-not-compared",
    /// A `SET` with another value keeps the key's creation revision, which is its token.
    RedisTokenKept = "redis-token-kept",
    /// A member answers a Redis command that changes nothing without catching up.
    RedisStaleRead = "redis-stale-read",
    /// A member proposes the claims of a set in two log entries.
    SetInTwoEntries = "set-in-two-entries",
    /// A member keeps a set whose tokens aren't consecutive.
    SetTokensUnchecked = "set-tokens-unchecked",
    /// A member reports a grant after a requeue with an unknown outcome.
    GrantAfterUnknownRequeue = "grant-after-unknown-requeue",
}

thread_local! {
    static SWITCHED_ON: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Returns true if this mistake is enabled on this thread.
#[must_use]
pub fn on(bug: Bug) -> bool {
    SWITCHED_ON.get() == Some(bug)
}

/// Plants a mistake in one line: `plant!(Name => return Ok(()))` runs the code after the arrow
/// while that [`Bug`] is enabled, and `plant!(Name if condition => …)` adds a condition.
/// `plant!(Name)` is true while the mistake is enabled.
#[macro_export]
macro_rules! plant {
    ($bug:ident) => {
        $crate::on($crate::Bug::$bug)
    };
    ($bug:ident $(if $condition:expr)? => $mistake:expr) => {
        if $crate::on($crate::Bug::$bug) $(&& $condition)? {
            $mistake;
        }
    };
}

/// Enables one mistake on this thread, or none.
pub fn switch(bug: Option<Bug>) {
    SWITCHED_ON.set(bug);
}
