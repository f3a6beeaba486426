//! Switches for planted bugs, which test the simulation itself. Each planted bug is one small
//! change to our sources, of a kind that real systems have shipped.
//!
//! The comment on each bug is its only description, which `scripts/simulate --list` prints.

use std::cell::Cell;

/// Generates the enum, its list, its names and its descriptions.
macro_rules! bank {
    ($($(#[doc = $doc:literal])+ $bug:ident = $name:literal,)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Bug { $($(#[doc = $doc])+ $bug,)* }

        impl Bug {
            /// All planted bugs.
            pub const ALL: &[Bug] = &[$(Bug::$bug,)*];

            /// Returns the name that `--bug` accepts.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Bug::$bug => $name,)* }
            }

            /// Returns the bug's comment, on one line.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self { $(Bug::$bug => concat!($($doc),+).trim_ascii_start(),)* }
            }
        }
    };
}

bank! {
    /// A claim stores only one attempt. The last call to arrive takes the claim over, and withdraws
    /// it when that call is abandoned.
    LastCallTakesClaim = "last-call-takes-claim",
    /// A holder is told that its lease lasts a fifth longer than its TTL.
    HoldValidTooLong = "hold-valid-too-long",
    /// A follower judges a holder's claim before it has applied the renewal.
    HoldJudgedOnLaggingState = "hold-judged-on-lagging-state",
    /// A call with a token queues a new claim if the old one is lost.
    LostHolderQueuesAgain = "lost-holder-queues-again",
    /// A vote is answered before it is synced.
    VoteBeforeSync = "vote-before-sync",
    /// An append is acknowledged before it is synced.
    AppendBeforeSync = "append-before-sync",
    /// A sync's error is ignored.
    SyncErrorIgnored = "sync-error-ignored",
    /// A start reads the log from the page cache, which still has the data of a failed sync.
    StartTrustsCache = "start-trusts-cache",
    /// A node that believes it is the leader serves linearizable reads without asking a quorum.
    LocalReadOnFormerLeader = "local-read-on-former-leader",
    /// A new leader counts sessions' deadlines from an outdated reading of the clock.
    LeaseNotCarriedOver = "lease-not-carried-over",
    /// Each replica expires sessions by its own clock.
    ExpiryByFollowersClock = "expiry-by-followers-clock",
    /// The client counts its lease from when it receives a renewal's response, instead of from when
    /// it sent the request.
    RenewalFromReceipt = "renewal-from-receipt",
    /// A snapshot omits the revision counter, from which fencing tokens come.
    TokenResetBySnapshot = "token-reset-by-snapshot",
    /// A snapshot omits the lock queues.
    QueueMissingInSnapshot = "queue-missing-in-snapshot",
    /// A snapshot omits the replies that were cached for retries.
    RetriesMissingInSnapshot = "retries-missing-in-snapshot",
    /// The state caches no replies, so a retried write is applied again.
    NoRetryTable = "no-retry-table",
    /// The state doesn't recognise the retry of a write without a session, and applies it again.
    SingleWriteForgotten = "single-write-forgotten",
    /// A watch resumes one revision too late.
    WatchResumesLate = "watch-resumes-late",
    /// A watch resumes one revision too early.
    WatchResumesEarly = "watch-resumes-early",
    /// A watch delivers an event before its entry is committed.
    UncommittedEvent = "uncommitted-event",
    /// A watch reports that it has reached a revision before it has sent that revision's events.
    ProgressAhead = "progress-ahead",
    /// The last entry of a snapshot is applied once more after a restart.
    AppliedTwiceAfterRestart = "applied-twice-after-restart",
    /// A snapshot is installed in two steps, and readers see the state in between.
    SnapshotInTwoSteps = "snapshot-in-two-steps",
    /// The log is purged before the snapshot that covers it is durable.
    PurgeBeforeSnapshot = "purge-before-snapshot",
    /// One voter is replaced by another in a single step, without a joint configuration.
    VoterSwappedInOneStep = "voter-swapped-in-one-step",
    /// The result of applying an entry depends on the order of a hash map.
    HashMapOrder = "hash-map-order",
    /// When an expired owner sends a late release, the lock is taken from its next owner.
    ReleaseFreesSuccessor = "release-frees-successor",
    /// A waiter that gave up stays in the queue.
    CancelledWaiterStays = "cancelled-waiter-stays",
    /// A forwarded write is applied twice.
    ForwardedTwice = "forwarded-twice",
    /// A leader appends a forwarded batch whose ticket names one of its former terms.
    TicketTermIgnored = "ticket-term-ignored",
    /// A leader appends each copy of a forwarded batch.
    EveryCopyAdmitted = "every-copy-admitted",
    /// A follower takes a batch for lost although a snapshot may have held it.
    SnapshotHidesTicket = "snapshot-hides-ticket",
    /// A follower takes a batch for lost although an entry without placements may have held it.
    MissingPlacementsIgnored = "missing-placements-ignored",
    /// A follower takes "not the leader", in answer to a batch's copy, for the first one's fate.
    CopyRefusalCounts = "copy-refusal-counts",
    /// A follower sends a batch again to a leader that checks no tickets.
    UncheckedBatchCopied = "unchecked-batch-copied",
    /// A former leader takes an entry for lost as soon as its own log has dropped it.
    DiscardedEntryLost = "discarded-entry-lost",
    /// A follower takes the leader's "unknown" for a batch that has never arrived.
    UnknownTakenAsUnsent = "unknown-taken-as-unsent",
    /// A client repeats a plain write after two seconds, although its member is only slow.
    PlainWriteImpatient = "plain-write-impatient",
    /// A leader marks an entry's placements as complete, although a full state has left them out.
    GapsNotMarked = "gaps-not-marked",
    /// A stale read ignores the smallest revision that the client asked for.
    StaleBehindMinRevision = "stale-behind-min-revision",
    /// A semaphore admits one more owner than it has permits.
    SemaphoreOneTooMany = "semaphore-one-too-many",
    /// A reader overtakes a writer that waits.
    ReaderOvertakesWriter = "reader-overtakes-writer",
    /// On a link, the response to a cancelled call is delivered to another call.
    ReplyToAnotherCall = "reply-to-another-call",
    /// After a link breaks, the client assumes that its calls in flight were never sent, and
    /// repeats them.
    RepeatedAfterBreak = "repeated-after-break",
    /// When a member announces that it is shutting down, the client repeats its open calls at once.
    LeftWhenClosing = "left-when-closing",
    /// A link reads a message twice if only a part of the next message has arrived.
    FrameReadTwice = "frame-read-twice",
    /// The leader raises the feature level although a member hasn't reported which level it
    /// supports.
    LevelRaisedTooEarly = "level-raised-too-early",
    /// A key that one command deletes and creates again keeps its creation revision.
    AnewKeepsCreation = "anew-keeps-creation",
    /// A comparison over a range checks only the first key.
    FirstKeyCompared = "first-key-compared",
    /// When a transaction deletes a claim, the next waiter gets no grant.
    DeletedClaimHasNoHeir = "deleted-claim-has-no-heir",
    /// Raising a semaphore's permits grants nothing to its waiters.
    PermitsGrantNobody = "permits-grant-nobody",
    /// A snapshot omits the numbers of permits that were set on semaphores.
    PermitsMissingInSnapshot = "permits-missing-in-snapshot",
    /// The state doesn't check the access rules again when it applies a write.
    RulesNotLookedAtAgain = "rules-not-looked-at-again",
    /// A connection's write is applied although the connection's previous write hasn't arrived.
    WriteOvertakesPredecessor = "write-overtakes-predecessor",
    /// A session's former connection can still write after the session has moved.
    FormerConnectionWrites = "former-connection-writes",
    /// A snapshot omits the counter for sequential names.
    NamesResetBySnapshot = "names-reset-by-snapshot",
    /// The client doesn't see that its lock was released by force.
    ForcedReleaseUnseen = "forced-release-unseen",
    /// The server sends a change twice to a watcher. Our own client drops the duplicate.
    ChangeSentTwice = "change-sent-twice",
    /// A member takes a backup from its local state without catching up.
    BackupOfTheStale = "backup-of-the-stale",
    /// A watch receives deletions although it asked to exclude them.
    DeletionsForAll = "deletions-for-all",
    /// A page of the list of locks starts with the last lock of the previous page.
    PageBeginsWithLast = "page-begins-with-last",
    /// A path is listed once for each key below it.
    PathListedTwice = "path-listed-twice",
    /// A founding member with an empty disk bootstraps the cluster without asking the other
    /// founding members.
    BlankFounds = "blank-founds",
    /// A member with an empty disk votes and acknowledges entries before it has caught up.
    BlankVotes = "blank-votes",
    /// A member that lost its disk votes again after installing a snapshot from before the loss.
    ReadmittedWithoutBarrier = "readmitted-without-barrier",
    /// A damaged member moves its files aside before a barrier has committed.
    RepairWithoutBarrier = "repair-without-barrier",
    /// Raft waits for the mending of the log to save a vote, and the mending waits for Raft.
    VoteAwaitsMending = "vote-awaits-mending",
    /// A member acknowledges entries and votes that it has written into a deleted log.
    LostLogAcknowledges = "lost-log-acknowledges",
    /// The damaged files move before the member file records the repair.
    FilesMoveBeforeNote = "files-move-before-note",
    /// A start ignores an interrupted repair, and takes its disk for a new one.
    RepairedFounderFounds = "repaired-founder-founds",
    /// A quarantined member repairs its damaged files.
    QuarantineRepaired = "quarantine-repaired",
    /// A damaged member takes the snapshot of any cluster of its name.
    AnyInstanceRepairs = "any-instance-repairs",
    /// A damaged member takes a snapshot with outdated voters.
    FormerMembersRepair = "former-members-repair",
    /// A damaged member takes a snapshot that lacks a commit that its files show.
    RepairIgnoresCommit = "repair-ignores-commit",
    /// A member repairs itself however often its disk is damaged.
    RepairLoops = "repair-loops",
    /// The leader begins no readmission while another one is under way.
    ReadmissionsInTurn = "readmissions-in-turn",
    /// The leader announces its barrier only until it has written the snapshot.
    BarrierAnnouncedBriefly = "barrier-announced-briefly",
    /// The leader writes a snapshot for a member that has refused the offer.
    RefusedOfferIgnored = "refused-offer-ignored",
    /// A process works on a shard before the cluster has granted the shard's lock to that process.
    ShareBeforeGrant = "share-before-grant",
    /// A saga's worker records a run's progress without proving that it still owns the shard.
    RunWithoutGuard = "run-without-guard",
    /// A saga's worker executes a run's first step before it has recorded the run.
    EffectBeforeRecord = "effect-before-record",
    /// A saga's worker undoes the steps before a refused step, but not the refused step itself.
    RefusedNotUndone = "refused-not-undone",
    /// A stream's consumer commits its writes and its new position in two transactions instead of
    /// one.
    PlaceApart = "place-apart",
    /// A client's cached view exposes a new snapshot that is only partly loaded.
    ViewHalfNew = "view-half-new",
    /// One process's failures open the circuit breaker for the whole fleet.
    OneVoteOpens = "one-vote-opens",
    /// A process keeps its rate limiter's tokens after it has released its part of the rate.
    PartLeavesTokens = "part-leaves-tokens",
    /// The ZooKeeper server answers a read while the connection's earlier writes are still pending.
    ZkReplyOutOfTurn = "zk-reply-out-of-turn",
    /// The ZooKeeper server proposes a batch of writes in reverse order.
    ZkGroupReversed = "zk-group-reversed",
    /// A write overtakes a waiting read of the same node.
    ZkWriteOvertakesRead = "zk-write-overtakes-read",
    /// A ZooKeeper reply uses its own revision as its zxid, even if the connection has already been
    /// sent a newer zxid.
    ZkOwnZxid = "zk-own-zxid",
    /// The ZooKeeper server sends a write's reply before the write's watch events.
    ZkReplyBeforeEvent = "zk-reply-before-event",
    /// A one-shot watch stays active after it has fired.
    ZkWatchStays = "zk-watch-stays",
    /// The ZooKeeper server restores watches without comparing zxids, so it misses changes.
    ZkMissedChangeIgnored = "zk-missed-change-ignored",
    /// Each connection numbers its sequential nodes itself.
    ZkLocalSequence = "zk-local-sequence",
    /// A query for the claim ahead of the caller's claim sees only waiters, and misses the owner.
    PredecessorMissed = "predecessor-missed",
    /// A put that changes an election leader's value doesn't notify the observers.
    PutProclaimsUnseen = "put-proclaims-unseen",
    /// A retried write is refused for lack of rights, although its first attempt succeeded.
    FirstAnswerForgotten = "first-answer-forgotten",
    /// The state doesn't check the owners of sessions in nested transactions.
    NestedSessionUnchecked = "nested-session-unchecked",
    /// When the state is full and several requests of one entry are refused, the refusals go to the
    /// wrong requests.
    RefusalsMisplaced = "refusals-misplaced",
    /// The marker that a run-once job has finished is deleted together with its caller's session.
    OnceMarkNotKept = "once-mark-not-kept",
    /// Installing a snapshot drops the events that a watch hasn't delivered yet.
    SnapshotDropsEvents = "snapshot-drops-events",
    /// Installing a snapshot that contains a grant doesn't wake the waiter.
    SnapshotWakesNobody = "snapshot-wakes-nobody",
    /// When a watch stream breaks within a revision that is sent in parts, the client keeps the
    /// parts that it has received.
    PartsKeptAfterBreak = "parts-kept-after-break",
    /// A member that stops between two parts of a revision tells the client to resume after that
    /// revision.
    PartCountsAsWhole = "part-counts-as-whole",
    /// A member that times out waiting for a leader forgets that an earlier attempt of the write
    /// got no answer.
    LostAnswerForgotten = "lost-answer-forgotten",
    /// A leader that regains its majority starts its clock anew from the log.
    ClockSetBack = "clock-set-back",
    /// A leader refuses even patient callers as soon as it doubts its majority.
    HiccupFailsCallers = "hiccup-fails-callers",
    /// A read reuses a leadership confirmation that was requested before the read began.
    ReadJoinsRound = "read-joins-round",
    /// The client doesn't withdraw a lock request that reaches the cluster after the client has
    /// released the lock.
    LateClaimStays = "late-claim-stays",
    /// A read at the oldest retained revision is refused as compacted.
    OldestRevisionRefused = "oldest-revision-refused",
    /// After loading a snapshot, a read at the oldest retained revision returns the next revision's
    /// data.
    OldestVersionMissing = "oldest-version-missing",
    /// When two sessions are renewed exactly at their deadline, the second session wrongly counts
    /// as alive.
    ExpiredSessionRenewed = "expired-session-renewed",
    /// A grant that follows from an expiry doesn't wake the waiter.
    ExpiryWakesNobody = "expiry-wakes-nobody",
    /// A restore from a backup keeps the waiting claims, with their old tokens.
    RestoreKeepsWaiters = "restore-keeps-waiters",
    /// A restore from a backup continues at the backup's revision, instead of jumping ahead.
    RestoreWithoutJump = "restore-without-jump",
    /// A restore keeps the sessions' old deadlines, instead of giving each session its whole TTL.
    RestoreKeepsDeadlines = "restore-keeps-deadlines",
    /// The client reports a plain put as refused, although an earlier attempt may have been
    /// applied.
    LastRefusalCounts = "last-refusal-counts",
    /// The client reports that a write failed because its session is lost, although an earlier
    /// attempt may have been applied.
    LostSessionCounts = "lost-session-counts",
    /// A member that has lost its log still takes part in Raft, because it has a snapshot.
    SnapshotProvesMembership = "snapshot-proves-membership",
    /// A member accepts the messages of another cluster of the same name.
    InstanceNotCompared = "instance-not-compared",
    /// A founding member with an empty disk bootstraps a cluster, although a leader has contacted
    /// that member.
    CalledFounderFounds = "called-founder-founds",
    /// Members don't compare their state hashes.
    HashesNotCompared = "hashes-not-compared",
    /// The leader drops a heartbeat's answer that takes longer than the heartbeat's interval.
    LateHeartbeatDropped = "late-heartbeat-dropped",
    /// A leader that can't commit keeps sending heartbeats, so that no other is elected.
    LeaderNeverGivesWay = "leader-never-gives-way",
    /// A leader gives way although the snapshot of a member that it needs advances.
    SnapshotIsNoProgress = "snapshot-is-no-progress",
    /// A member stands for election without testing whether its large messages pass.
    CandidateSkipsLargePing = "candidate-skips-large-ping",
    /// A voter stands only once in a term, although its leader falls silent again.
    StandsOncePerTerm = "stands-once-per-term",
    /// A member's former disk votes again, although another disk has replaced it.
    ReplacedDiskVotes = "replaced-disk-votes",
    /// A restored cluster grants locks without waiting out those that its backup lacks.
    RestoreGrantsAtOnce = "restore-grants-at-once",
    /// Each restored member serves as a cluster of its own, without asking the other members.
    EachRestoreFounds = "each-restore-founds",
    /// A restored member founds the cluster without the pledges of a majority.
    RestoredMinorityFounds = "restored-minority-founds",
    /// A member pledges to a restored candidate, although it has pledged to another.
    PledgeReplaced = "pledge-replaced",
    /// A Redis command reads the state's clock without waiting for a new entry to bring that clock
    /// up to date.
    RedisOldClock = "redis-old-clock",
    /// A Redis command's transaction doesn't compare the expiry times of its keys.
    RedisEndNotCompared = "redis-end-not-compared",
    /// A `SET` that changes a key's value keeps the key's creation revision, which serves as the
    /// fencing token.
    RedisTokenKept = "redis-token-kept",
    /// A member answers a Redis command from its local state without catching up, if the command
    /// changes nothing.
    RedisStaleRead = "redis-stale-read",
    /// A member proposes the claims of a lock set in two log entries instead of one.
    SetInTwoEntries = "set-in-two-entries",
    /// A member keeps a lock set whose tokens aren't consecutive.
    SetTokensUnchecked = "set-tokens-unchecked",
    /// A member reports a lock set as granted although its attempt to requeue the set had an
    /// unknown outcome.
    GrantAfterUnknownRequeue = "grant-after-unknown-requeue",
    /// A candidate without `yield_after` yields to a higher priority at once.
    YieldsUnasked = "yields-unasked",
    /// A leader takes a follower's request as a confirmation, whatever its vote.
    ReadersVoteNotCompared = "readers-vote-not-compared",
    /// The vote in a follower's request also confirms later reads.
    ReadersVoteKept = "readers-vote-kept",
    /// One follower's request confirms its read, also among five voters.
    AnyFollowerConfirms = "any-follower-confirms",
    /// An answer from before a leader's pause confirms a read after it.
    OldAnswerConfirms = "old-answer-confirms",
    /// A member whose log differs only in entries without effect isn't quarantined.
    OnlyHashesCompared = "only-hashes-compared",
    /// After a rollback, a new leader takes a commit that it lacks from its predecessor.
    LostCommitTaken = "lost-commit-taken",
    /// A founder asks for votes before it takes part.
    FounderAsksForVotes = "founder-asks-for-votes",
    /// The follower of a leader without a majority stays ready.
    MinorityFollowerStaysReady = "minority-follower-stays-ready",
    /// A follower that can't call its leader stays ready.
    MutedFollowerStaysReady = "muted-follower-stays-ready",
    /// A leader waits for a snapshot whose transfer stands still.
    StalledSnapshotAwaited = "stalled-snapshot-awaited",
    /// The simulation starts a server before its old tasks have released sled's file.
    StartBeforeRelease = "start-before-release",
    /// The simulation expects a server to keep running on a disk that fails.
    FailingDiskNotExcused = "failing-disk-not-excused",
    /// The simulation lets slow disks and hanging chunks outlast their repair.
    DelayOutlastsRepair = "delay-outlasts-repair",
    /// The client allows nothing for the drift of clocks.
    NoDriftAllowance = "no-drift-allowance",
    /// The leader's clock counts a pause of its process.
    PauseCounted = "pause-counted",
    /// A resent opening of a session is acknowledged without renewing the session.
    OpeningNotRenewed = "opening-not-renewed",
    /// A higher attempt's withdrawal dismisses a lower attempt of a granted claim.
    GrantedAttemptDismissed = "granted-attempt-dismissed",
    /// A follower's stale read misses a write that the follower has acknowledged.
    OwnWriteMissed = "own-write-missed",
    /// A follower commits an announced entry before its own sync.
    FollowerCommitsUnsynced = "follower-commits-unsynced",
    /// A leader announces an entry before its own sync.
    LeaderAnnouncesUnsynced = "leader-announces-unsynced",
    /// A read index covers only what the leader has seen commit.
    ReadMissesAnnounced = "read-misses-announced",
    /// A leader sends notices among five voters.
    TwoOfFiveCommit = "two-of-five-commit",
    /// A follower commits an entry of an earlier term, because the leader has it too.
    EarlierTermCommitted = "earlier-term-committed",
    /// A follower takes its replies from the start of an entry.
    ReplyOfAnotherRequest = "reply-of-another-request",
    /// The leader's clock runs on while its commits stall.
    StallCounted = "stall-counted",
    /// A follower passes each waiting request to raft on its own.
    RequestsNotMerged = "requests-not-merged",
    /// A member reports a new watch's refused login as an outage, so its client retries in silence.
    RefusedLoginLooksLikeOutage = "refused-login-looks-like-outage",
    /// A watch whose right was revoked stops delivering, and doesn't end.
    ForbiddenWatchFallsSilent = "forbidden-watch-falls-silent",
    /// A change of any user ends the watches whose first token has expired.
    RecheckSeesExpiry = "recheck-sees-expiry",
}

thread_local! {
    static SWITCHED_ON: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Returns true if this planted bug is enabled on this thread.
#[must_use]
pub fn on(bug: Bug) -> bool {
    SWITCHED_ON.get() == Some(bug)
}

/// Plants a [`Bug`] in one line. Longer code belongs in a `mistakes.rs`, which that line calls.
///
/// | Form | While the bug is enabled |
/// |---|---|
/// | `plant!(Name => return Ok(()))` | Runs the code after the arrow |
/// | `plant!(Name => let jump = 1)` | Gives a variable another value of the same type |
/// | `plant!(Name if condition => …)` | Does either only if the condition holds |
/// | `plant!(Name)` | Is true |
#[macro_export]
macro_rules! plant {
    ($bug:ident) => {
        $crate::on($crate::Bug::$bug)
    };
    ($bug:ident $(if $condition:expr)? => let $variable:ident = $wrong:expr) => {
        let $variable = if $crate::on($crate::Bug::$bug) $(&& $condition)? { $wrong } else { $variable };
    };
    ($bug:ident $(if $condition:expr)? => $mistake:expr) => {
        if $crate::on($crate::Bug::$bug) $(&& $condition)? {
            $mistake;
        }
    };
}

/// Enables this planted bug on the current thread, and disables any other. `None` disables all
/// bugs.
pub fn switch(bug: Option<Bug>) {
    SWITCHED_ON.set(bug);
}
