//! Coverage marks: counters for rare states, each of which a large run of seeds must reach at least
//! once.

use std::{cell::RefCell, collections::BTreeMap};

use crate::hooks::{Happening, happened};

/// Generates the constants and their list.
macro_rules! marks {
    ($($(#[$doc:meta])* $mark:ident = $name:literal,)*) => {
        $($(#[$doc])* pub const $mark: &str = $name;)*

        /// All marks that the seeds must reach. If a large set of seeds misses any mark, the
        /// injected faults are too mild.
        pub const ALL: &[&str] = &[$($mark,)*];
    };
}

marks! {
    /// A leader's power was cut before the newest entries in its log were synced.
    LEADER_LOST_POWER = "leader lost power between append and sync",
    /// Entries or a vote were written, and the power was cut before they were synced.
    WRITES_LOST = "power was cut before a sync",
    DISK_FAILED = "disk failed under the log",
    /// A member started while the page cache had writes that its disk lacked.
    CACHE_AHEAD_OF_DISK = "start after a failed sync",
    /// A follower removed entries that conflict with the leader's.
    LOG_TRUNCATED = "follower truncated its log",
    LOG_PURGED = "log was purged after a snapshot",
    SNAPSHOT_BUILT = "snapshot was built",
    /// A snapshot from the leader replaced a state that was in use.
    SNAPSHOT_INSTALLED = "snapshot was installed over a running state",
    /// A read needed an old version that had been spilled out of memory.
    HISTORY_READ_BACK = "history was read back into memory",
    STARTED_WITH_SNAPSHOT = "server started from its snapshot",
    /// All members were upgraded, and the cluster raised its feature level.
    LEVEL_RAISED = "feature level was raised",
    /// The access rules changed after a write was authorized, and before it was applied.
    RULES_CHANGED = "rules changed while a write was on its way",
    /// A connection's write arrived before the write that precedes it.
    PREDECESSOR_MISSING = "write of a connection overtook the one before it",
    /// A write arrived over a connection after the write's session had moved to another connection.
    ATTACHED_ELSEWHERE = "write came over a connection that was left",
    /// A semaphore was given fewer permits than it had owners.
    OWNERS_ABOVE_PERMITS = "permits were made fewer than owners",
    VOTE_REFUSED = "vote was refused",
    JOINT_CONFIGURATION = "joint configuration was applied",
    /// A leader finished a change of voters that its predecessor had begun.
    CHANGE_FINISHED = "joint configuration left behind was left",
    /// Leadership was handed over on demand.
    LEADERSHIP_TRANSFERRED = "leadership was transferred",
    /// A new leader took over the clock while sessions existed.
    SESSIONS_TAKEN_OVER = "new leader took over sessions",
    /// A leader noticed that it had been paused, and didn't advance the state's clock by the length
    /// of the pause.
    LEADER_PAUSED = "leader noticed that it was paused",
    /// A former leader, or a leader without a quorum, was asked for a linearizable read.
    READ_ON_FORMER_LEADER = "linearizable read refused by a former leader",
    /// A leader noticed that no majority answered it any more.
    QUORUM_LOST = "leader noticed that it was cut off",
    /// A leader proposed a write and no quorum answered.
    WRITE_WITHOUT_QUORUM = "write ended without an answer of a quorum",
    WRITE_FORWARDED = "write was forwarded",
    BATCH_LOST = "batch was resent because its term ended without it",
    BATCH_COPIED = "batch was sent again to the same leader",
    /// The state's limit refused some of an entry's requests, so the entry names no batch's place.
    ENTRY_WITH_GAPS = "entry lacked a refused request",
    COMMITTED_EARLY = "follower committed an entry on a notice",
    ANSWERED_BY_FOLLOWER = "follower took a reply from its own state",
    /// A retried request got the cached reply of its first attempt.
    RETRY_REMEMBERED = "retry was answered from the remembered replies",
    /// The same for a write that has an id instead of a session.
    SINGLE_WRITE_REMEMBERED = "single write was answered from the remembered replies",
    /// A stale read asked for a minimum revision that the member didn't have yet.
    STALE_READ_WAITED = "stale read waited for its smallest revision",
    /// A session expired, and its lock was granted to a waiter.
    WAITER_GRANTED_AFTER_EXPIRY = "waiter was granted after an expiry",
    /// A client tried to renew an expired session.
    RENEWAL_AFTER_EXPIRY = "renewal arrived after expiry",
    /// A lease ran out according to the client's own clock.
    LEASE_LAPSED = "lease ran out where its client counts it",
    /// A session expired in the cluster while its client was cut off from all servers.
    EXPIRED_WHILE_CUT_OFF = "session expired while its owner was cut off",
    /// A client released a claim that had already ended.
    RELEASED_TOO_LATE = "claim was released after its end",
    /// A write was refused because its fencing token no longer owned the lock.
    FENCED_WRITE_REFUSED = "write was refused for its token",
    /// A waiter gave up, and its claim was withdrawn.
    CLAIM_WITHDRAWN = "waiter's claim was withdrawn",
    /// An abandoned call left its claim to another call.
    CLAIM_KEPT_FOR_ANOTHER_CALL = "claim outlived an abandoned call",
    /// An attempt reached the log after a newer attempt for the same claim.
    ATTEMPT_OVERTAKEN = "attempt arrived after a newer one",
    /// A claim was removed while its caller was still waiting for the lock.
    CLAIM_LOST_WAITING = "claim was lost while it waited",
    /// A client's short call, or a call that waits for a lock, was answered on a link.
    CALL_ON_LINK = "call went over a link",
    /// A client's short call, or a call that waits for a lock, was answered over gRPC.
    CALL_OVER_GRPC = "call went over gRPC",
    /// A watch was opened on a link.
    WATCH_ON_LINK = "watch went over a link",
    /// A watch was opened over gRPC.
    WATCH_OVER_GRPC = "watch went over gRPC",
    /// A link broke while calls were in flight.
    LINK_BROKE = "link broke under calls",
    /// A watch continued at another member or on another stream.
    WATCH_RESUMED = "watch was resumed",
    /// A snapshot replaced the state under an open watch.
    WATCHED_THROUGH_SNAPSHOT = "watch fell back to history",
    /// A watch asked for a compacted revision.
    WATCH_COMPACTED = "watch was told that its past is compacted",
    /// A client waited for a lock by watching the claim before its own.
    PREDECESSOR_AWAITED = "claim's predecessor was awaited",
    /// A caller retried a write after the caller's permission to write had been revoked.
    RETRY_AFTER_REVOCATION = "retry was answered after its right was revoked",
    /// A caller named another user's session.
    FOREIGN_SESSION_REFUSED = "another user's session was refused",
    /// The state was full, and refused several requests of one entry while it admitted others.
    SEVERAL_REFUSED = "full state refused several requests of an entry",
    /// A snapshot replaced the state while a watch had events to deliver.
    SNAPSHOT_OVER_EVENTS = "snapshot arrived while events waited",
    /// A snapshot replaced the state while a caller waited for a lock.
    SNAPSHOT_OVER_WAITERS = "snapshot arrived while a caller waited for a lock",
    /// A watch's stream broke between two parts of a revision.
    BROKE_BETWEEN_PARTS = "stream broke between the parts of a revision",
    /// A leader regained its majority in the same term.
    LED_AGAIN = "leader regained its majority in the same term",
    /// A session expired in the same entry that held its renewal.
    RENEWAL_IN_LAST_ENTRY = "renewal was in the entry that ended its session",
    /// A majority of the voters lost their disks.
    MAJORITY_LOST = "majority lost its disks",
    /// Members restored a backup while they restarted and lost their links.
    RESTORED_UNDER_FAULTS = "backup was restored under faults",
    /// A server refused to start because some of its files were missing.
    DISK_REFUSED = "server refused half a disk",
    /// A server met a second cluster of the same name at a member's address.
    OTHER_INSTANCE = "server reported a second cluster",
}

/// An operator found a quarantined member. That happens only under faults that the guarantees don't
/// cover.
pub const QUARANTINED: &str = "member was quarantined";

/// Replication asked for purged entries. This mark is counted but not required, because fewer than
/// one seed in two hundred reaches it. The tests of log reads cover the case.
pub const PURGED_UNDER_READER: &str = "log was purged under a stream to a follower";

/// Only the profile `sets` must reach this mark.
pub const REQUEUE_UNKNOWN: &str = "requeue ended with an unknown outcome";

// Kept schedules must reach these states, in which their bugs struck. Random seeds needn't.
pub const MINORITY_LEADER_REFUSED: &str = "follower stayed with the majority against its leader's commits";
pub const LEADER_REFUSED_BY_MAJORITY: &str = "leader was quarantined by refusals alone";
pub const DIVERGED_SNAPSHOT_STOPPED: &str = "diverged leader stopped its snapshot";
pub const PURGE_OVERTAKES_FOLLOWER: &str = "purge was asked for entries that a follower lacks";
pub const STREAM_ABANDONED: &str = "replication stream was abandoned with unanswered requests";

/// The marks at which faults aim. Only a server's own tasks may hit them. That excludes the state
/// machine's marks, because the checkers run its code too.
pub const TARGETS: &[&str] = &[
    BATCH_COPIED,
    BATCH_LOST,
    CHANGE_FINISHED,
    CLAIM_WITHDRAWN,
    ENTRY_WITH_GAPS,
    JOINT_CONFIGURATION,
    LEADERSHIP_TRANSFERRED,
    LEADER_PAUSED,
    LED_AGAIN,
    LOG_PURGED,
    LOG_TRUNCATED,
    QUORUM_LOST,
    SESSIONS_TAKEN_OVER,
    SNAPSHOT_BUILT,
    SNAPSHOT_INSTALLED,
    STARTED_WITH_SNAPSHOT,
    VOTE_REFUSED,
    WRITE_WITHOUT_QUORUM,
];

thread_local! {
    static HITS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts one occurrence of a rare state. `mark` is one of [`ALL`], or any other name worth
/// counting.
pub fn hit(mark: &'static str) {
    HITS.with_borrow_mut(|hits| *hits.entry(mark).or_default() += 1);
    if TARGETS.contains(&mark) {
        happened(Happening::Mark(mark));
    }
}

/// Returns this thread's counts, and resets them.
pub fn take() -> BTreeMap<&'static str, u64> {
    HITS.with_borrow_mut(std::mem::take)
}
