//! The bug bank: a mutation test of the checkers. A *mistake* is a bug that real systems have had,
//! which we planted in our own code and can switch on. If the checkers missed a planted bug, they
//! would miss a real bug of that kind too.
//!
//! [`EXPECTED`] describes each mistake, and names the checkers that should find it and the fault
//! profile to use. [`run_bank`] enables the mistakes one at a time, and counts how many seeds it
//! must run until a checker reports a violation. It repeats this search with several ranges of
//! seeds, since a single search could succeed by luck.

use std::{collections::BTreeMap, fmt};

use ringfence_probes::Bug;

use crate::{
    schedule::{Pattern, Profile},
    several::several,
    techniques::Technique,
};

/// The expected result for one mistake.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    pub bug: Bug,
    /// A one-sentence description.
    pub what: &'static str,
    /// The checkers that may be the first to find the mistake.
    pub checkers: &'static [&'static str],
    /// The profile that finds the mistake in the fewest seeds.
    pub profile: Profile,
    /// True if a few seeds find the mistake, in which case `--bug-bank quick` includes the mistake.
    pub quick: bool,
}

impl Expected {
    /// The scenario that triggers the mistake. `None` if a profile triggers it.
    #[must_use]
    pub fn scenario(&self) -> Option<&'static str> {
        match self.bug {
            Bug::CalledFounderFounds => Some("lone-founder"),
            Bug::CandidateSkipsLargePing => Some("two-lose-large-messages"),
            Bug::ReplacedDiskVotes => Some("former-disk"),
            Bug::ReadersVoteNotCompared => Some("former-leader-of-three"),
            Bug::ReadersVoteKept | Bug::AnyFollowerConfirms => Some("former-leader-of-five"),
            Bug::EachRestoreFounds => Some("restore-everywhere"),
            _ => None,
        }
    }

    /// The length of the seeds, if the mistake needs faults that outlast a small seed.
    #[must_use]
    pub fn seconds(&self) -> Option<u32> {
        matches!(self.bug, Bug::LostAnswerForgotten | Bug::LateClaimStays).then_some(60)
    }
}

/// Generates the table of expected results, from one line for each mistake.
macro_rules! expected {
    ($($bug:ident, $profile:ident $(($pattern:ident))?, $quick:literal, [$($checker:literal),*], $what:literal;)*) => {
        &[$(Expected {
            bug: Bug::$bug,
            what: $what,
            checkers: &[$($checker),*],
            profile: Profile::$profile $((Pattern::$pattern))?,
            quick: $quick,
        },)*]
    };
}

/// All mistakes.
pub const EXPECTED: &[Expected] = expected! {
    LastCallTakesClaim, Default, true, ["one_owner"], "The last call to arrive takes a claim over, and withdraws another call's grant.";
    HoldValidTooLong, Default, true, ["one_owner"], "A holder is told that its lease lasts a fifth longer than its TTL.";
    HoldJudgedOnLaggingState, Network, true, ["holds"], "A follower judges a holder's claim before it has applied the renewal.";
    LostHolderQueuesAgain, Default, true, ["holds"], "A holder whose claim is lost gets a new one, and isn't told.";
    VoteBeforeSync, Storm, true, ["raft", "durability"], "A vote is answered before it is synced.";
    AppendBeforeSync, Storm, true, ["raft", "durability", "replicas"], "An append is acknowledged before it is synced.";
    SyncErrorIgnored, Disk, false, ["raft", "durability", "progress"], "A sync's error is ignored.";
    LocalReadOnFormerLeader, Network, true, ["revision_order", "linearizable_keys"], "A node that believes that it leads answers linearizable reads without asking a quorum.";
    LeaseNotCarriedOver, Default, true, ["leases", "progress"], "A new leader starts sessions' deadlines from an older clock.";
    ExpiryByFollowersClock, Default, true, ["replicas"], "Each replica expires sessions by its own clock.";
    RenewalFromReceipt, Network, true, ["one_owner", "leases"], "The client counts a lease from when the renewal's answer arrived.";
    TokenResetBySnapshot, Default, true, ["tokens", "replicas"], "A snapshot forgets the counter that tokens come from.";
    QueueMissingInSnapshot, Default, true, ["replicas", "one_owner", "queue_order"], "A snapshot forgets the queues.";
    RetriesMissingInSnapshot, Storm, false, ["replicas", "one_effect"], "A snapshot forgets remembered replies.";
    NoRetryTable, Network, true, ["one_effect", "linearizable_keys"], "Replies aren't remembered at all.";
    WatchResumesLate, Network, true, ["watches"], "A watch resumes one revision too late.";
    WatchResumesEarly, Network, true, ["watches"], "A watch resumes one revision too early.";
    UncommittedEvent, Default, true, ["watches"], "An event is delivered before its entry is committed.";
    ProgressAhead, Default, true, ["watches"], "Progress is reported ahead of events that are still to be sent.";
    AppliedTwiceAfterRestart, Storm, true, ["replicas"], "The last entry of a snapshot is applied once more after a restart.";
    SnapshotInTwoSteps, Default, false, ["revision_order", "linearizable_keys", "reads"], "A snapshot is installed in two steps, and readers see the middle.";
    PurgeBeforeSnapshot, Storm, true, ["durability", "raft", "progress"], "The log is purged before the snapshot that covers it is durable.";
    VoterSwappedInOneStep, Members, true, ["raft", "durability", "replicas"], "A voter is swapped for another without a joint configuration.";
    HashMapOrder, Default, true, ["replicas"], "The result of applying an entry depends on the order of a hash map.";
    ReleaseFreesSuccessor, Default, true, ["one_owner", "queue_order"], "An expired owner's late release frees its successor.";
    CancelledWaiterStays, Default, true, ["queue_order", "progress"], "A waiter that gave up stays in the queue.";
    ForwardedTwice, Network, false, ["one_effect", "linearizable_keys"], "A forwarded write is applied twice.";
    StaleBehindMinRevision, Default, true, ["revision_order", "reads"], "A stale read ignores the smallest revision that the client asked for.";
    SemaphoreOneTooMany, Default, true, ["one_owner", "queue_order"], "A semaphore admits one more than it has permits.";
    ReaderOvertakesWriter, Default, true, ["queue_order"], "A reader overtakes a writer that waits.";
    ReplyToAnotherCall, Network, false, ["reads", "revision_order", "linearizable_keys", "one_effect"], "On a link, the reply to a cancelled call goes to another call.";
    RepeatedAfterBreak, Network, true, ["one_effect", "linearizable_keys"], "After a link breaks, the client treats its sent calls as unsent, and repeats them.";
    LeftWhenClosing, Storm, false, ["one_effect", "linearizable_keys"], "When a member announces that it is closing, the client repeats its open calls at once.";
    FrameReadTwice, Moments, false, ["watches", "one_effect"], "A link reads a message twice if only a part of the next one has arrived.";
    LevelRaisedTooEarly, Storm, false, ["levels"], "The leader raises the feature level although a member hasn't reported its own.";
    LevelNotAsked, Default, false, ["levels"], "A member checks a write against its own feature level instead of the cluster's.";
    AnewKeepsCreation, Default, false, ["transactions"], "A key that one command deletes and creates again keeps its creation revision.";
    FirstKeyCompared, Default, false, ["transactions"], "A comparison over a range looks at the first key alone.";
    DeletedClaimHasNoHeir, Default, false, ["queue_order", "progress"], "When a transaction deletes a claim, the next waiter gets no grant.";
    PermitsGrantNobody, Default, false, ["queue_order"], "Raising a semaphore's permits grants nothing to its waiters.";
    PermitsMissingInSnapshot, Default, false, ["replicas", "progress"], "A snapshot forgets the permits that were set.";
    RulesNotLookedAtAgain, Default, false, ["terms"], "The state doesn't check the access rules again when it applies a write.";
    WriteOvertakesPredecessor, Default, false, ["terms"], "A write doesn't wait for the previous write of its connection.";
    FormerConnectionWrites, Default, false, ["terms"], "A session's former connection still writes.";
    NamesResetBySnapshot, Default, false, ["replicas", "numbered_names"], "A snapshot forgets the counter for sequential names.";
    ForcedReleaseUnseen, Default, true, ["progress"], "The client doesn't see that its lock was released by force.";
    ChangeSentTwice, Default, false, ["watches"], "Watchers are sent changes twice, which our own client hides.";
    BackupOfTheStale, Default, false, ["revision_order", "linearizable_keys"], "A member takes a backup from its local state without catching up.";
    DeletionsForAll, Default, false, ["watches"], "A watch that excludes deletions receives them.";
    PageBeginsWithLast, Default, false, ["looks"], "A page of locks begins with the last one of the page before.";
    PathListedTwice, Default, false, ["transactions"], "A path is listed once for each key below it.";
    BlankFounds, LostDisk, true, ["durability", "raft", "replicas", "progress"], "A founder whose disk is empty founds the cluster without asking the others.";
    BlankVotes, LostDisk, false, ["durability", "raft", "replicas", "progress"], "A member with an empty disk votes and acknowledges entries before it has caught up.";
    ReadmittedWithoutBarrier, LostDisk, false, ["durability", "raft", "replicas", "progress"], "A member with an empty disk votes again after a snapshot that is older than its loss.";
    ShareBeforeGrant, Fleet(Shards), false, ["shards"], "A process works on a share before the cluster has granted its lock.";
    RunWithoutGuard, Fleet(Sagas), false, ["sagas"], "A worker records a run's progress without proving that it still owns the share.";
    EffectBeforeRecord, Fleet(Sagas), false, ["sagas"], "A worker executes a run's first step before it has recorded the run.";
    RefusedNotUndone, Fleet(Sagas), false, ["sagas"], "A worker undoes the steps before a refused one, but not the refused step itself.";
    PlaceApart, Fleet(Streams), false, ["streams"], "A consumer writes its reactions and its new position in two transactions.";
    ViewHalfNew, Fleet(Views), false, ["views"], "A view shows a new snapshot before it is complete.";
    OneVoteOpens, Fleet(Breaker), false, ["breaker"], "One process's failures open the breaker of the whole fleet.";
    PartLeavesTokens, Fleet(Rate), false, ["rate"], "A process keeps the tokens of a part of the rate that it has released.";
    ZkReplyOutOfTurn, ZooKeeper, false, ["zk_replies", "zk_reads"], "A server answers a read while earlier writes still wait.";
    ZkGroupReversed, ZooKeeper, false, ["zk_writes"], "A server proposes a group of writes in reverse order.";
    ZkWriteOvertakesRead, ZooKeeper, false, ["zk_reads"], "A write overtakes a waiting read of the same node.";
    ZkOwnZxid, ZooKeeper, false, ["zk_zxids"], "A reply carries its own revision, even after a newer one.";
    ZkReplyBeforeEvent, ZooKeeper, false, ["zk_watches"], "A server sends a write's reply before its events.";
    ZkWatchStays, ZooKeeper, false, ["zk_watches"], "A one-shot watch stays after it has fired.";
    ZkMissedChangeIgnored, ZooKeeper, false, ["zk_watches"], "A server restores watches without comparing zxids.";
    ZkLocalSequence, ZooKeeper, false, ["zk_lock"], "Each connection numbers its sequential nodes itself.";
    PredecessorMissed, Calm, false, ["one_owner", "linearizable_locks"], "A search for a claim's predecessor considers only the waiters.";
    PutProclaimsUnseen, Calm, false, ["told_in_time"], "A put that changes a leader's value wakes no observer.";
    FirstAnswerForgotten, Default, false, ["one_effect"], "A retried write is denied, although its first attempt took effect.";
    NestedSessionUnchecked, Calm, false, ["terms"], "The state doesn't check the owners of sessions in nested transactions.";
    RefusalsMisplaced, Moments, false, ["one_effect"], "A full state gives several refusals of one entry to the wrong requests.";
    OnceMarkNotKept, Fleet(Once), false, ["once"], "The record of a finished run is deleted with its caller's session.";
    SnapshotDropsEvents, Moments, false, ["watches"], "A snapshot drops the events that a watch hasn't delivered yet.";
    SnapshotWakesNobody, Moments, false, ["told_in_time"], "A snapshot that contains a grant doesn't wake the waiter.";
    PartsKeptAfterBreak, Moments, false, ["watches"], "The client keeps the first parts of a revision when their stream breaks.";
    PartCountsAsWhole, Moments, false, ["watches"], "A member that stops between two parts tells the client to resume after their revision.";
    LostAnswerForgotten, Moments, false, ["one_effect"], "A member forgets a lost answer when it has waited for a leader in vain.";
    ClockSetBack, Moments, false, ["stamps", "leases"], "A leader that regains its majority ignores the stamps of its pending entries.";
    ReadJoinsRound, Moments, false, ["majorities", "revision_order", "linearizable_keys"], "A read shares a confirmation that the leader gave before the read began.";
    LateClaimStays, Moments, false, ["queue_order"], "The client doesn't withdraw a lock request that arrives after the release.";
    OldestRevisionRefused, Moments, false, ["reads"], "A read at the oldest revision that is kept is refused as compacted.";
    OldestVersionMissing, Moments, false, ["reads", "revision_order"], "After a snapshot, a read at the oldest revision returns the next revision's data.";
    ExpiredSessionRenewed, Moments, false, ["deadlines", "leases"], "When two sessions are renewed exactly at their deadline, the second one survives.";
    ExpiryWakesNobody, Calm, false, ["told_in_time"], "A grant that follows from an expiry doesn't wake the waiter.";
    RestoreKeepsWaiters, Calm, false, ["restores"], "A restore keeps waiting claims, with their old tokens.";
    RestoreWithoutJump, Calm, false, ["restores"], "A restore continues with the backup's revision.";
    RestoreKeepsDeadlines, Calm, false, ["restores"], "A restore doesn't give sessions their whole TTL.";
    LastRefusalCounts, Moments, false, ["certainty"], "The client reports the last refusal of a plain put, although an earlier attempt may be done.";
    LostSessionCounts, Moments, false, ["certainty", "one_effect"], "The client reports a lost session, although an earlier attempt may be done.";
    SnapshotProvesMembership, Mishaps, false, ["raft"], "A member that has lost its log takes part, because it has a snapshot.";
    InstanceNotCompared, Mishaps, false, ["agreement", "raft", "alarms"], "A member accepts the messages of another cluster of the same name.";
    CalledFounderFounds, Calm, true, ["scenario"], "A founder with an empty disk founds a cluster, although a leader has contacted it.";
    HashesNotCompared, Lies, false, ["agreement"], "Members don't compare their state hashes.";
    LateHeartbeatDropped, Calm, false, ["progress"], "The leader drops a heartbeat's answer that takes longer than the heartbeat's interval.";
    LeaderNeverGivesWay, Calm, false, ["progress"], "A leader that can't commit keeps sending heartbeats, so that no other is elected.";
    SnapshotIsNoProgress, Calm, false, ["progress"], "A leader gives way although the snapshot of a member that it needs advances.";
    CandidateSkipsLargePing, Calm, true, ["scenario"], "A member stands for election without testing whether its large messages pass.";
    ReplacedDiskVotes, Calm, true, ["scenario"], "A member's former disk votes again, although another disk has replaced it.";
    EachRestoreFounds, Calm, true, ["scenario"], "Each restored member serves as a cluster of its own.";
    RedisOldClock, Redis, false, ["redis_linearizable", "redis_owners"], "A Redis command reads the state's clock without waiting for a new entry.";
    RedisEndNotCompared, Redis, true, ["redis_linearizable"], "A Redis command's transaction doesn't compare the expiry times of its keys.";
    RedisTokenKept, Redis, false, ["redis_tokens"], "A `SET` with another value keeps the key's creation revision, which is its token.";
    RedisStaleRead, Redis, false, ["redis_linearizable"], "A member answers a Redis command that changes nothing without catching up.";
    SetInTwoEntries, Sets, false, ["sets"], "A member proposes the claims of a set in two log entries.";
    SetTokensUnchecked, Sets, true, ["sets"], "A member keeps a set whose tokens aren't consecutive.";
    GrantAfterUnknownRequeue, Sets, false, ["sets", "one_owner", "linearizable_locks"], "A member reports a grant after a requeue with an unknown outcome.";
    ReadersVoteNotCompared, Calm, true, ["scenario"], "A leader takes a follower's request as a confirmation, whatever its vote.";
    ReadersVoteKept, Calm, true, ["scenario"], "The vote in a follower's request also confirms later reads.";
    AnyFollowerConfirms, Calm, true, ["scenario"], "One follower's request confirms its read, also among five voters.";
    OldAnswerConfirms, Calm, true, ["majorities", "revision_order", "linearizable_keys"], "An answer from before a leader's pause confirms a read after it.";
    OnlyHashesCompared, Calm, false, ["progress"], "A member whose log differs only in entries without effect isn't quarantined.";
    FounderAsksForVotes, Calm, false, ["progress", "raft", "durability"], "A founder asks for votes before it takes part.";
    MinorityFollowerStaysReady, Calm, false, ["agreement"], "The follower of a leader without a majority stays ready.";
    MutedFollowerStaysReady, Calm, false, ["agreement", "progress"], "A follower that can't call its leader stays ready.";
    StalledSnapshotAwaited, Calm, false, ["progress"], "A leader waits for a snapshot whose transfer stands still.";
    StartBeforeRelease, Calm, false, ["progress"], "The simulation starts a server before its old tasks have released sled's file.";
    FailingDiskNotExcused, Calm, false, ["progress"], "The simulation expects a server to keep running on a disk that fails.";
    NoDriftAllowance, Default, true, ["trust"], "The client allows nothing for the drift of clocks.";
    PauseCounted, Storm, true, ["leader_clock"], "The leader's clock counts a pause of its process.";
    OpeningNotRenewed, Default, true, ["deadlines"], "A resent opening of a session is acknowledged without renewing it.";
    GrantedAttemptDismissed, Default, true, ["one_owner"], "A higher attempt's withdrawal dismisses a lower attempt of a granted claim.";
    OwnWriteMissed, Default, true, ["revision_order"], "A follower's stale read misses a write that the follower has acknowledged.";
    FollowerCommitsUnsynced, Default, true, ["majorities"], "A follower commits an announced entry before its own sync.";
    LeaderAnnouncesUnsynced, Default, true, ["majorities"], "A leader announces an entry before its own sync.";
    ReadMissesAnnounced, Default, true, ["majorities", "revision_order", "linearizable_keys"], "A read index covers only what the leader has seen commit.";
    TwoOfFiveCommit, Default, true, ["majorities"], "A leader sends notices among five voters.";
    EarlierTermCommitted, Default, false, ["majorities"], "A follower commits an entry of an earlier term, because the leader has it too.";
    ReplyOfAnotherRequest, Default, false, ["durability", "one_effect", "linearizable_keys"], "A follower takes its replies from the start of an entry.";
    StallCounted, Disk, true, ["stalls"], "The leader's clock runs on while its commits stall.";
    RequestsNotMerged, Disk, true, ["lag"], "A follower passes each waiting request to raft on its own.";
};

/// Returns the expected result for a mistake.
#[must_use]
pub fn expected(bug: Bug) -> Option<&'static Expected> {
    EXPECTED.iter().find(|expected| expected.bug == bug)
}

/// The scope of a search for mistakes.
#[derive(Clone, Debug)]
pub struct Effort {
    /// The mistakes to search for. An empty list means all mistakes.
    pub bugs: Vec<Bug>,
    pub from: u64,
    /// The number of searches for each mistake. Each search starts from a different seed.
    pub starts: u32,
    /// Maximum seeds in one search.
    pub seeds_max: u64,
    /// The number of simulated worlds that run in parallel.
    pub jobs: usize,
}

impl Effort {
    /// Searches five times for each mistake, with at most 200 seeds in each search.
    #[must_use]
    pub fn whole(from: u64, jobs: usize) -> Self {
        Self { bugs: Vec::new(), from, starts: 5, seeds_max: 200, jobs }
    }

    /// Searches once for each `quick` mistake, which takes only a few seeds to find.
    #[must_use]
    pub fn quick_half(from: u64, jobs: usize) -> Self {
        let quick = EXPECTED.iter().filter(|expected| expected.quick);
        Self { bugs: quick.map(|expected| expected.bug).collect(), from, starts: 1, seeds_max: 100, jobs }
    }

    /// Searches once for each mistake that only a special technique finds.
    #[must_use]
    pub fn of_techniques(from: u64, jobs: usize) -> Self {
        let bugs = Bug::ALL.iter().copied().filter(|bug| Technique::needed_for(*bug).is_some());
        Self { bugs: bugs.collect(), from, starts: 1, seeds_max: 100, jobs }
    }
}

/// The result of a successful search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The name of the checker that reported the first violation.
    pub checker: String,
    /// The seed in which the mistake was found.
    pub seed: u64,
    /// The number of seeds tried, including the successful one.
    pub seeds: u64,
}

/// The search results for one mistake.
#[derive(Clone, Debug)]
pub struct Row {
    pub bug: Bug,
    /// The result of each search; `None` if that search missed the mistake.
    pub searches: Vec<Option<Found>>,
}

impl Row {
    /// Returns true if the median search found the mistake, which means that most searches did.
    #[must_use]
    pub fn found(&self) -> bool {
        self.median().is_some()
    }

    /// The median number of seeds that a search took. A failed search counts as the longest.
    #[must_use]
    pub fn median(&self) -> Option<u64> {
        let mut seeds: Vec<u64> =
            self.searches.iter().map(|found| found.as_ref().map_or(u64::MAX, |found| found.seeds)).collect();
        seeds.sort_unstable();
        seeds.get(seeds.len() / 2).copied().filter(|seeds| *seeds != u64::MAX)
    }

    /// Returns the checker that found the mistake most often.
    #[must_use]
    pub fn checker(&self) -> Option<&str> {
        let mut count: BTreeMap<&str, u32> = BTreeMap::new();
        for found in self.searches.iter().flatten() {
            *count.entry(&found.checker).or_default() += 1;
        }
        count.into_iter().max_by_key(|(_, times)| *times).map(|(checker, _)| checker)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let median = self.median().map_or_else(|| "not found".to_owned(), |seeds| seeds.to_string());
        let (checker, times) = (self.checker().unwrap_or("-"), self.searches.iter().flatten().count());
        let seed = self.searches.iter().flatten().map(|found| found.seed).next();
        let seed = seed.map_or_else(String::new, |seed| seed.to_string());
        let of = self.searches.len();
        write!(f, "{:<28}  {checker:<16}  {median:>9}  {times:>3} of {of:<3}  {seed:>9}", self.bug.name())
    }
}

/// The column headings for a [`Row`].
pub const HEAD: &str = "mistake                       found by              seeds    found  with seed";

/// The search results for all mistakes.
#[derive(Clone, Debug, Default)]
pub struct Bank {
    /// One row for each mistake, in the order in which they were tried.
    pub rows: Vec<Row>,
}

impl Bank {
    /// Returns true if every mistake was found.
    #[must_use]
    pub fn all_found(&self) -> bool {
        self.rows.iter().all(Row::found)
    }
}

impl fmt::Display for Bank {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}")?;
        for row in &self.rows {
            writeln!(f, "{row}")?;
        }
        let found = self.rows.iter().filter(|row| row.found()).count();
        writeln!(f, "{found} of {} found", self.rows.len())
    }
}

/// Searches for each mistake. `broken` runs one seed with a mistake, and returns the name of the
/// checker that reported the first violation. `on_row` receives each row when it is ready. Searches
/// for different mistakes run in parallel, but each search runs its seeds one at a time: the first
/// seed reveals most mistakes, so running further seeds in parallel would waste work.
pub fn run_bank(
    effort: &Effort,
    broken: impl Fn(&Expected, u64) -> Option<String> + Sync,
    mut on_row: impl FnMut(&Row),
) -> Bank {
    let wanted = EXPECTED.iter().filter(|expected| effort.bugs.is_empty() || effort.bugs.contains(&expected.bug));
    let row = |expected: &Expected| {
        // The searches use ranges of seeds that don't overlap.
        let starts = (0..u64::from(effort.starts)).map(|start| effort.from + start * effort.seeds_max);
        let searches = starts.map(|from| {
            (from..from + effort.seeds_max).find_map(|seed| {
                let checker = broken(expected, seed)?;
                Some(Found { checker, seed, seeds: seed - from + 1 })
            })
        });
        Row { bug: expected.bug, searches: searches.collect() }
    };
    let mut bank = Bank::default();
    several(wanted, effort.jobs, row, |row| {
        on_row(&row);
        bank.rows.push(row);
    });
    bank
}

/// Runs a seed with a mistake for the given number of simulated seconds, and returns the checker
/// that reported the first violation. Ignores a checker that also reports a violation for this seed
/// when the mistake is disabled.
#[cfg(madsim)]
#[must_use]
pub fn broken(expected: &Expected, seed: u64, seconds: Option<u32>, without: Option<Technique>) -> Option<String> {
    use std::sync::{Mutex, PoisonError};

    use crate::run::{Options, run};

    /// Everything that determines a run without a mistake.
    type Setup = (Option<&'static str>, Profile, u64, Option<u32>, Option<Technique>);
    /// The results of those runs. The searches for most mistakes need the same ones.
    static CONTROLS: Mutex<BTreeMap<Setup, Vec<String>>> = Mutex::new(BTreeMap::new());

    if let Some(kept) =
        crate::regressions::all().iter().find(|kept| kept.mistake == Some(expected.bug) && !expected.quick)
    {
        return kept.broken(seed, true).filter(|_| kept.broken(seed, false).is_none()).map(|it| it.checker.to_owned());
    }
    let seconds = seconds.or(expected.seconds());
    let verdict = |bug| {
        if let Some(scenario) = expected.scenario().and_then(crate::scenarios::by_name) {
            return Vec::from_iter(scenario.run(seed, bug).err().map(|broken| broken.checker.to_owned()));
        }
        let options = Options { profile: Some(expected.profile), seconds, bug, without, ..Options::default() };
        let broken = run(seed, &options).verdict.broken;
        broken.into_iter().map(|broken| broken.checker.to_owned()).collect::<Vec<_>>()
    };
    let found = verdict(Some(expected.bug));
    if found.is_empty() {
        return None;
    }
    let setup = (expected.scenario(), expected.profile, seed, seconds, without);
    let controls = || CONTROLS.lock().unwrap_or_else(PoisonError::into_inner);
    let known = controls().get(&setup).cloned();
    let anyway = known.unwrap_or_else(|| verdict(None));
    controls().insert(setup, anyway.clone());
    found.into_iter().find(|checker| !anyway.contains(checker))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_is_expected_once() {
        let bugs: Vec<Bug> = EXPECTED.iter().map(|expected| expected.bug).collect();
        assert_eq!(bugs, Bug::ALL);
        assert!(bugs.len() >= 24);
        assert!(EXPECTED.iter().all(|expected| !expected.checkers.is_empty() && expected.what.ends_with('.')));
        let known =
            |name: &&str| crate::checkers::names().chain([crate::checkers::SCENARIO]).any(|known| known == *name);
        assert!(EXPECTED.iter().all(|expected| expected.checkers.iter().all(known)));
    }

    #[test]
    fn the_first_seed_counts_whatever_the_number_of_jobs() {
        let broken = |_: &Expected, seed: u64| (seed % 7 == 6).then(|| "keys".to_owned());
        for jobs in [1, 2, 5] {
            let effort = Effort { bugs: vec![Bug::NoRetryTable], from: 1, starts: 3, seeds_max: 10, jobs };
            let bank = run_bank(&effort, broken, |_| {});
            let seeds: Vec<_> = bank.rows[0].searches.iter().flatten().map(|found| (found.seed, found.seeds)).collect();
            assert_eq!(seeds, [(6, 6), (13, 3), (27, 7)]);
            assert_eq!((bank.rows[0].median(), bank.rows[0].checker()), (Some(6), Some("keys")));
        }
    }

    #[test]
    fn a_missed_mistake_fails_the_bank() {
        let effort = Effort { starts: 3, seeds_max: 2, ..Effort::quick_half(1, 2) };
        // Only one of the three searches finds the mistake, so the median search counts as failed.
        let bank = run_bank(&effort, |_, seed| (seed == 1).then(|| "keys".to_owned()), |_| {});
        assert!(!bank.all_found() && bank.rows.iter().all(|row| row.median().is_none()));
        assert!(bank.to_string().contains("not found"), "{bank}");
        let bank = run_bank(&effort, |_, _| Some("keys".to_owned()), |_| {});
        assert!(bank.all_found(), "{bank}");
    }
}
