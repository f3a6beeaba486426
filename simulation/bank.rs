//! The bug bank: a mutation test of the checkers. A *mistake* is a bug that real systems have had,
//! which we planted in our own code and can switch on. If the checkers missed a planted bug, they
//! would miss a real bug of that kind too.
//!
//! [`Bug`] describes each mistake. [`EXPECTED`] names the checkers that should find it and the
//! fault profile to use. [`run_bank`] enables the mistakes one at a time, and counts how many seeds
//! it must run until a checker reports a violation. It repeats this search with several ranges of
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
    /// See [`Bug::description`].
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
            Bug::StandsOncePerTerm => Some("second-silence"),
            Bug::ReplacedDiskVotes => Some("former-disk"),
            Bug::ReadersVoteNotCompared => Some("former-leader-of-three"),
            Bug::ReadersVoteKept | Bug::AnyFollowerConfirms => Some("former-leader-of-five"),
            Bug::RestoreGrantsAtOnce => Some("restore"),
            Bug::EachRestoreFounds => Some("restore-everywhere"),
            Bug::TicketTermIgnored => Some("late-batch"),
            Bug::EveryCopyAdmitted => Some("repeated-batch"),
            Bug::SnapshotHidesTicket => Some("batch-in-snapshot"),
            Bug::MissingPlacementsIgnored => Some("batch-from-disk"),
            Bug::UncheckedBatchCopied => Some("severed-unchecked"),
            Bug::DiscardedEntryLost => Some("discarded-entry"),
            Bug::UnknownTakenAsUnsent => Some("discarded-batch"),
            Bug::PlainWriteImpatient => Some("slow-disks"),
            Bug::RepairWithoutBarrier => Some("damaged-majority"),
            Bug::FilesMoveBeforeNote => Some("damaged-founder"),
            Bug::RepairedFounderFounds => Some("damaged-founder"),
            Bug::QuarantineRepaired => Some("damaged-identity"),
            Bug::AnyInstanceRepairs => Some("damaged-beside-other-instance"),
            Bug::FormerMembersRepair => Some("damaged-beside-former-members"),
            Bug::RepairIgnoresCommit => Some("damaged-beside-rollback"),
            Bug::RepairLoops => Some("damaged-twice"),
            Bug::ReadmissionsInTurn | Bug::BarrierAnnouncedBriefly => Some("damaged-pair"),
            Bug::RefusedOfferIgnored => Some("damaged-without-room"),
            Bug::RestoredMinorityFounds | Bug::PledgeReplaced => Some("restore-behind-partition"),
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
    ($($bug:ident, $profile:ident $(($pattern:ident))?, $quick:literal, [$($checker:literal),*];)*) => {
        &[$(Expected {
            bug: Bug::$bug,
            what: Bug::$bug.description(),
            checkers: &[$($checker),*],
            profile: Profile::$profile $((Pattern::$pattern))?,
            quick: $quick,
        },)*]
    };
}

/// All mistakes.
pub const EXPECTED: &[Expected] = expected! {
    LastCallTakesClaim, Default, true, ["one_owner"];
    HoldValidTooLong, Default, true, ["one_owner"];
    HoldJudgedOnLaggingState, Network, true, ["holds"];
    LostHolderQueuesAgain, Default, true, ["holds"];
    VoteBeforeSync, Storm, true, ["raft", "durability"];
    AppendBeforeSync, Storm, true, ["raft", "durability", "replicas"];
    SyncErrorIgnored, Disk, false, ["raft", "durability", "progress"];
    StartTrustsCache, Disk, true, ["raft", "majorities", "durability", "progress"];
    LocalReadOnFormerLeader, Network, true, ["revision_order", "linearizable_keys"];
    LeaseNotCarriedOver, Default, true, ["leases", "progress"];
    ExpiryByFollowersClock, Default, true, ["replicas"];
    RenewalFromReceipt, Network, true, ["one_owner", "leases"];
    TokenResetBySnapshot, Default, true, ["tokens", "replicas"];
    QueueMissingInSnapshot, Default, true, ["replicas", "one_owner", "queue_order"];
    RetriesMissingInSnapshot, Storm, false, ["replicas", "one_effect"];
    NoRetryTable, Network, true, ["one_effect", "linearizable_keys"];
    SingleWriteForgotten, Network, false, ["one_effect", "linearizable_keys", "numbered_names"];
    WatchResumesLate, Network, true, ["watches"];
    WatchResumesEarly, Network, true, ["watches"];
    UncommittedEvent, Default, true, ["watches"];
    ProgressAhead, Default, true, ["watches"];
    AppliedTwiceAfterRestart, Storm, true, ["replicas"];
    SnapshotInTwoSteps, Default, false, ["revision_order", "linearizable_keys", "reads"];
    PurgeBeforeSnapshot, Storm, true, ["durability", "raft", "progress"];
    VoterSwappedInOneStep, Members, true, ["raft", "durability", "replicas"];
    HashMapOrder, Default, true, ["replicas"];
    ReleaseFreesSuccessor, Default, true, ["one_owner", "queue_order"];
    CancelledWaiterStays, Default, true, ["queue_order", "progress"];
    ForwardedTwice, Network, false, ["one_effect", "linearizable_keys"];
    TicketTermIgnored, Calm, true, ["scenario"];
    EveryCopyAdmitted, Calm, true, ["scenario"];
    SnapshotHidesTicket, Calm, true, ["scenario"];
    MissingPlacementsIgnored, Calm, true, ["scenario"];
    CopyRefusalCounts, Fates, true, ["one_effect", "linearizable_keys"];
    UncheckedBatchCopied, Calm, true, ["scenario"];
    DiscardedEntryLost, Calm, true, ["scenario"];
    UnknownTakenAsUnsent, Calm, true, ["scenario"];
    PlainWriteImpatient, Calm, true, ["scenario"];
    GapsNotMarked, Fates, true, ["one_effect", "linearizable_keys"];
    StaleBehindMinRevision, Default, true, ["revision_order", "reads"];
    SemaphoreOneTooMany, Default, true, ["one_owner", "queue_order"];
    ReaderOvertakesWriter, Default, true, ["queue_order", "one_owner"];
    ReplyToAnotherCall, Network, false, ["reads", "revision_order", "linearizable_keys", "one_effect"];
    RepeatedAfterBreak, Network, true, ["one_effect", "linearizable_keys"];
    LeftWhenClosing, Storm, false, ["one_effect", "linearizable_keys"];
    FrameReadTwice, Moments, false, ["watches", "one_effect"];
    LevelRaisedTooEarly, Storm, false, ["levels"];
    AnewKeepsCreation, Default, false, ["transactions"];
    FirstKeyCompared, Default, false, ["transactions"];
    DeletedClaimHasNoHeir, Default, false, ["queue_order", "progress"];
    PermitsGrantNobody, Default, false, ["queue_order"];
    PermitsMissingInSnapshot, Default, false, ["replicas", "progress"];
    RulesNotLookedAtAgain, Default, false, ["terms"];
    WriteOvertakesPredecessor, Default, false, ["terms"];
    FormerConnectionWrites, Default, false, ["terms"];
    NamesResetBySnapshot, Default, false, ["replicas", "numbered_names"];
    ForcedReleaseUnseen, Default, true, ["progress"];
    ChangeSentTwice, Default, false, ["watches"];
    BackupOfTheStale, Default, false, ["revision_order", "linearizable_keys"];
    DeletionsForAll, Default, false, ["watches"];
    PageBeginsWithLast, Default, false, ["looks"];
    PathListedTwice, Default, false, ["transactions"];
    BlankFounds, LostDisk, true, ["durability", "raft", "replicas", "progress"];
    BlankVotes, LostDisk, false, ["durability", "raft", "replicas", "progress"];
    ReadmittedWithoutBarrier, LostDisk, false, ["durability", "raft", "replicas", "progress"];
    RepairWithoutBarrier, Calm, true, ["scenario"];
    VoteAwaitsMending, Calm, false, ["progress"];
    LostLogAcknowledges, Calm, false, ["majorities", "raft"];
    FilesMoveBeforeNote, Calm, true, ["scenario"];
    RepairedFounderFounds, Calm, true, ["scenario"];
    QuarantineRepaired, Calm, true, ["scenario"];
    AnyInstanceRepairs, Calm, true, ["scenario"];
    FormerMembersRepair, Calm, true, ["scenario"];
    RepairIgnoresCommit, Calm, true, ["scenario"];
    RepairLoops, Calm, true, ["scenario"];
    ReadmissionsInTurn, Calm, true, ["scenario"];
    BarrierAnnouncedBriefly, Calm, true, ["scenario"];
    RefusedOfferIgnored, Calm, true, ["scenario"];
    ShareBeforeGrant, Fleet(Shards), false, ["shards"];
    RunWithoutGuard, Fleet(Sagas), false, ["sagas"];
    EffectBeforeRecord, Fleet(Sagas), false, ["sagas"];
    RefusedNotUndone, Fleet(Sagas), false, ["sagas"];
    PlaceApart, Fleet(Streams), false, ["streams"];
    ViewHalfNew, Fleet(Views), false, ["views"];
    OneVoteOpens, Fleet(Breaker), false, ["breaker"];
    PartLeavesTokens, Fleet(Rate), false, ["rate"];
    ZkReplyOutOfTurn, ZooKeeper, false, ["zk_replies", "zk_reads"];
    ZkGroupReversed, ZooKeeper, false, ["zk_writes"];
    ZkWriteOvertakesRead, ZooKeeper, false, ["zk_reads"];
    ZkOwnZxid, ZooKeeper, false, ["zk_zxids"];
    ZkReplyBeforeEvent, ZooKeeper, false, ["zk_watches"];
    ZkWatchStays, ZooKeeper, false, ["zk_watches"];
    ZkMissedChangeIgnored, ZooKeeper, false, ["zk_watches"];
    ZkLocalSequence, ZooKeeper, false, ["zk_lock"];
    PredecessorMissed, Calm, false, ["one_owner", "linearizable_locks"];
    PutProclaimsUnseen, Calm, false, ["told_in_time"];
    FirstAnswerForgotten, Default, false, ["one_effect"];
    NestedSessionUnchecked, Calm, false, ["terms"];
    RefusalsMisplaced, Moments, false, ["one_effect"];
    OnceMarkNotKept, Fleet(Once), false, ["once"];
    SnapshotDropsEvents, Moments, false, ["watches"];
    SnapshotWakesNobody, Moments, false, ["told_in_time"];
    PartsKeptAfterBreak, Moments, false, ["watches"];
    PartCountsAsWhole, Moments, false, ["watches"];
    LostAnswerForgotten, Moments, false, ["one_effect"];
    ClockSetBack, Hiccups, true, ["leader_clock", "stamps", "leases"];
    HiccupFailsCallers, Hiccups, true, ["hiccups"];
    ReadJoinsRound, Moments, false, ["majorities", "revision_order", "linearizable_keys"];
    LateClaimStays, Moments, false, ["queue_order"];
    OldestRevisionRefused, Moments, false, ["reads"];
    OldestVersionMissing, Moments, false, ["reads", "revision_order"];
    ExpiredSessionRenewed, Moments, false, ["deadlines", "leases"];
    ExpiryWakesNobody, Calm, false, ["told_in_time"];
    RestoreKeepsWaiters, Calm, false, ["restores"];
    RestoreWithoutJump, Calm, false, ["restores"];
    RestoreKeepsDeadlines, Calm, false, ["restores"];
    LastRefusalCounts, Moments, false, ["certainty"];
    LostSessionCounts, Moments, false, ["certainty", "one_effect"];
    SnapshotProvesMembership, Mishaps, false, ["raft"];
    InstanceNotCompared, Mishaps, false, ["agreement", "raft", "alarms"];
    CalledFounderFounds, Calm, true, ["scenario"];
    HashesNotCompared, Lies, false, ["agreement"];
    LateHeartbeatDropped, Calm, false, ["progress"];
    LeaderNeverGivesWay, Calm, false, ["progress"];
    SnapshotIsNoProgress, Calm, false, ["progress"];
    CandidateSkipsLargePing, Calm, true, ["scenario"];
    StandsOncePerTerm, Calm, true, ["scenario"];
    ReplacedDiskVotes, Calm, true, ["scenario"];
    RestoreGrantsAtOnce, Calm, true, ["scenario"];
    EachRestoreFounds, Calm, true, ["scenario"];
    RestoredMinorityFounds, Calm, true, ["scenario"];
    PledgeReplaced, Calm, true, ["scenario"];
    RedisOldClock, Redis, false, ["redis_linearizable", "redis_owners"];
    RedisEndNotCompared, Redis, true, ["redis_linearizable"];
    RedisTokenKept, Redis, false, ["redis_tokens"];
    RedisStaleRead, Redis, false, ["redis_linearizable"];
    SetInTwoEntries, Sets, false, ["sets"];
    SetTokensUnchecked, Sets, true, ["sets"];
    GrantAfterUnknownRequeue, Sets, false, ["sets", "one_owner", "linearizable_locks"];
    YieldsUnasked, Sets, false, ["priorities"];
    ReadersVoteNotCompared, Calm, true, ["scenario"];
    ReadersVoteKept, Calm, true, ["scenario"];
    AnyFollowerConfirms, Calm, true, ["scenario"];
    OldAnswerConfirms, Calm, true, ["majorities", "revision_order", "linearizable_keys"];
    OnlyHashesCompared, Calm, false, ["progress"];
    LostCommitTaken, Calm, false, ["no panic", "progress"];
    FounderAsksForVotes, Calm, false, ["progress", "raft", "durability"];
    MinorityFollowerStaysReady, Calm, false, ["agreement"];
    MutedFollowerStaysReady, Calm, false, ["agreement", "progress"];
    StalledSnapshotAwaited, Calm, false, ["progress"];
    StartBeforeRelease, Calm, false, ["progress"];
    FailingDiskNotExcused, Calm, false, ["progress"];
    DelayOutlastsRepair, Calm, false, ["progress"];
    NoDriftAllowance, Default, true, ["trust"];
    PauseCounted, Storm, true, ["leader_clock"];
    OpeningNotRenewed, Default, true, ["deadlines"];
    GrantedAttemptDismissed, Default, true, ["one_owner"];
    OwnWriteMissed, Default, true, ["revision_order"];
    FollowerCommitsUnsynced, Default, true, ["majorities"];
    LeaderAnnouncesUnsynced, Default, true, ["majorities"];
    ReadMissesAnnounced, Default, true, ["majorities", "revision_order", "linearizable_keys"];
    TwoOfFiveCommit, Default, true, ["majorities"];
    EarlierTermCommitted, Default, false, ["majorities"];
    ReplyOfAnotherRequest, Default, false, ["durability", "one_effect", "linearizable_keys"];
    StallCounted, Disk, true, ["stalls"];
    RequestsNotMerged, Disk, true, ["lag"];
    RefusedLoginLooksLikeOutage, Default, false, ["last_words"];
    ForbiddenWatchFallsSilent, Default, false, ["last_words"];
    RecheckSeesExpiry, Default, false, ["bystanders"];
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
        write!(f, "{:<28}  {checker:<16}  {median:>9}  {times:>3} of {of:<3}  {seed:>9}", self.bug.name())?;
        if self.found() { Ok(()) } else { write!(f, "\n  {}", self.bug.description()) }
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

    // A kept schedule can't leave out a technique.
    if !expected.quick
        && without.is_none()
        && let Some(kept) = crate::regressions::all().iter().find(|kept| kept.mistake == Some(expected.bug))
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
        let others = [crate::checkers::SCENARIO, crate::checkers::NO_PANIC];
        let known = |name: &&str| crate::checkers::names().chain(others).any(|known| known == *name);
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
        assert!(bank.to_string().contains("\n  A vote is answered before it is synced.\n"), "{bank}");
        let bank = run_bank(&effort, |_, _| Some("keys".to_owned()), |_| {});
        assert!(bank.all_found(), "{bank}");
    }
}
