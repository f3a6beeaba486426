//! The kinds of faults.

use super::fields::{Field, Kept, Ms, Of, Part, Whom};
use crate::history::Machine;

/// A group of faults that a seed enables or disables together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Links that are cut or slow.
    Network,
    /// Messages that are lost, delayed, duplicated or reordered.
    Messages,
    /// Client connections that break or stall.
    Connections,
    /// Processes that exit, hang, and restart.
    Process,
    /// Disks that are slow, full, failing or corrupt.
    Disk,
    /// Clocks that run fast or slow.
    Clocks,
    /// Members that come and go, and leadership that is handed over.
    Members,
    /// Faults that are injected only when a specific rare situation occurs, because they are
    /// harmless at most other times.
    Moments,
    /// Operator errors that involve disks or configuration, and members that apply entries wrongly.
    Mishaps,
}

impl Family {
    /// The families whose faults come at random times.
    pub const AT_RANDOM: [Family; 7] = [
        Family::Network,
        Family::Messages,
        Family::Connections,
        Family::Process,
        Family::Disk,
        Family::Clocks,
        Family::Members,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Family::Network => "network",
            Family::Messages => "messages",
            Family::Connections => "connections",
            Family::Process => "process",
            Family::Disk => "disk",
            Family::Clocks => "clocks",
            Family::Members => "members",
            Family::Moments => "moments",
            Family::Mishaps => "mishaps",
        }
    }
}

/// Generates the enum, its names and its text format from one list.
macro_rules! faults {
    ($(
        $(#[doc = $doc:literal])*
        $fault:ident = $name:literal in $family:ident { $($(#[$field_doc:meta])* $field:ident: $kind:ty,)* }
    )*) => {
        /// A fault. Fields with these names mean the same in every variant:
        ///
        /// - `whom`: the affected server.
        /// - `ms`: the fault's duration.
        /// - `down_ms`: the time until the machine restarts, or is replaced.
        /// - `by_ms`: the added delay, or its maximum if the fault draws each delay.
        /// - `permille`: the share of messages affected, in thousandths.
        /// - `kept`: the part of the unsynced writes that survives.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Fault { $($(#[doc = $doc])* $fault { $($(#[$field_doc])* $field: $kind,)* },)* }

        impl Fault {
            /// The name and family of each kind of fault.
            pub const KINDS: &[(&str, Family)] = &[$(($name, Family::$family),)*];

            /// Describes a kind of fault with the first sentence of its documentation.
            #[must_use]
            pub fn about(kind: &str) -> Option<&'static str> {
                match kind {
                    $($name => concat!($($doc),*).trim_start().split('.').next(),)*
                    _ => None,
                }
            }

            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self { $(Fault::$fault { .. } => $name,)* }
            }

            #[must_use]
            pub fn family(&self) -> Family {
                match self { $(Fault::$fault { .. } => Family::$family,)* }
            }

            /// Returns the name and the formatted value of each field.
            pub(super) fn parts(&self) -> Vec<(&'static str, String)> {
                match self {
                    $(Fault::$fault { $($field,)* } => vec![$((stringify!($field), $field.show()),)*],)*
                }
            }

            /// Builds a fault of the given kind. Takes the fault's fields out of `parts`.
            pub(super) fn from_parts(kind: &str, parts: &mut Parts<'_>) -> Result<Self, String> {
                match kind {
                    $($name => Ok(Fault::$fault { $($field: parts.take(stringify!($field))?,)* }),)*
                    _ => Err(format!("`{kind}` is no fault")),
                }
            }

            /// Returns milder versions of this fault. Each version has one field reduced.
            #[must_use]
            pub fn smaller(&self) -> Vec<Fault> {
                let mut all = Vec::new();
                match self {
                    $(Fault::$fault { $($field,)* } => {
                        $(if let Some(less) = $field.smaller() {
                            let mut fault = self.clone();
                            if let Fault::$fault { $field, .. } = &mut fault {
                                *$field = less;
                            }
                            all.push(fault);
                        })*
                    })*
                }
                all
            }
        }
    };
}

impl Fault {
    /// Returns the server that the fault strikes, or that a transfer makes the leader.
    pub(super) fn victim(&self) -> Option<Whom> {
        let (_, word) = self.parts().into_iter().find(|(name, _)| ["whom", "to"].contains(name))?;
        Whom::read(&word).ok()
    }
}

/// The unparsed fields of a fault.
pub(super) struct Parts<'a>(pub Vec<(&'a str, &'a str)>);

impl<'a> Parts<'a> {
    /// Splits `KIND NAME=VALUE …` into the kind and the fields.
    pub(super) fn split(text: &'a str) -> Result<(&'a str, Self), String> {
        let mut words = text.split_whitespace();
        let kind = words.next().ok_or("no fault")?;
        let parts = words.map(|word| word.split_once('=').ok_or_else(|| format!("`{word}` is not NAME=VALUE")));
        Ok((kind, Self(parts.collect::<Result<_, _>>()?)))
    }

    /// Fails if a field is left over.
    pub(super) fn finish(self, kind: &str) -> Result<(), String> {
        self.0.first().map_or(Ok(()), |(name, _)| Err(format!("{kind} has no `{name}`")))
    }

    pub(super) fn take<T: Field>(&mut self, name: &str) -> Result<T, String> {
        let place = self.0.iter().position(|(found, _)| *found == name);
        let (_, word) = self.0.remove(place.ok_or_else(|| format!("no `{name}=`"))?);
        T::read(word).map_err(|why| format!("{name}: {why}"))
    }
}

faults! {
    /// A server is cut off in both directions, alone or with some clients.
    Alone = "alone" in Network {
        whom: Whom,
        /// The clients that are cut off together with the server, and can reach only that server.
        clients: Vec<u32>,
        ms: Ms,
    }
    /// A server can send, but receives nothing.
    Deaf = "deaf" in Network {
        whom: Whom,
        ms: Ms,
    }
    /// A server can receive, but the messages that it sends are lost.
    Mute = "mute" in Network {
        whom: Whom,
        ms: Ms,
    }
    /// A group of servers and clients is cut off from all other machines.
    Split = "split" in Network {
        side: Vec<Whom>,
        clients: Vec<u32>,
        ms: Ms,
    }
    /// The servers split into two halves, and only one server reaches both.
    Bridge = "bridge" in Network {
        middle: Whom,
        ms: Ms,
    }
    /// A server's links to the other servers are cut and repaired again and again.
    Flap = "flap" in Network {
        whom: Whom,
        /// The length of each period with working links.
        up_ms: Ms,
        /// The length of each cut.
        down_ms: Ms,
        ms: Ms,
    }
    /// All messages from a server are delayed.
    Slow = "slow" in Network {
        whom: Whom,
        by_ms: Ms,
        ms: Ms,
    }
    /// Servers are cut off one by one, and reconnected one by one in another order.
    Swizzle = "swizzle" in Network {
        /// The servers, in the order in which they are cut off.
        cut: Vec<u64>,
        /// The servers, in the order in which they are reconnected.
        mend: Vec<u64>,
        /// The time between two steps.
        step_ms: Ms,
        /// The time between the last cut and the first repair.
        ms: Ms,
    }
    /// A client is cut off from all servers.
    Stranded = "stranded" in Network {
        client: u32,
        ms: Ms,
    }

    /// Some messages arrive late, and later messages may overtake them.
    Late = "late" in Messages {
        of: Of,
        permille: u32,
        by_ms: Ms,
        ms: Ms,
    }
    /// All messages get small random delays, which reorder them.
    Shuffled = "shuffled" in Messages {
        of: Of,
        by_ms: Ms,
        ms: Ms,
    }
    /// Some messages arrive twice.
    Twice = "twice" in Messages {
        of: Of,
        permille: u32,
        by_ms: Ms,
        ms: Ms,
    }
    /// Some messages never arrive.
    Lost = "lost" in Messages {
        of: Of,
        permille: u32,
        ms: Ms,
    }
    /// Some requests are handled, and their senders wait for the answers in vain.
    Unanswered = "unanswered" in Messages {
        of: Of,
        permille: u32,
        ms: Ms,
    }
    /// Some requests are handled, and their connections break before the answers.
    Severed = "severed" in Messages {
        of: Of,
        permille: u32,
        ms: Ms,
    }
    /// Some connections break at once, but a proxy still delivers their requests.
    Strayed = "strayed" in Messages {
        of: Of,
        permille: u32,
        by_ms: Ms,
        ms: Ms,
    }
    /// Some messages never arrive, and the sender waits until its deadline.
    Hanging = "hanging" in Messages {
        of: Of,
        permille: u32,
        ms: Ms,
    }

    /// Client connections to a server break at a boundary between messages.
    Broken = "broken" in Connections {
        whom: Whom,
        permille: u32,
        ms: Ms,
    }
    /// Client connections to a server break in the middle of a message.
    Torn = "torn" in Connections {
        whom: Whom,
        permille: u32,
        ms: Ms,
    }
    /// Connections between a server and clients stall now and then, and deliver their data late.
    Stalled = "stalled" in Connections {
        whom: Whom,
        permille: u32,
        by_ms: Ms,
        ms: Ms,
    }

    /// A server loses power, and may lose some or all of its unsynced writes.
    Kill = "kill" in Process {
        whom: Whom,
        kept: Kept,
        down_ms: Ms,
    }
    /// A server stops gracefully.
    Stop = "stop" in Process {
        whom: Whom,
        down_ms: Ms,
    }
    /// A server pauses, and then resumes as if nothing had happened.
    Pause = "pause" in Process {
        whom: Whom,
        ms: Ms,
    }
    /// A client's machine pauses, and then resumes as if nothing had happened.
    Frozen = "frozen" in Process {
        client: u32,
        ms: Ms,
    }
    /// A client's machine is switched off in the middle of its work, and restarts with no state.
    Off = "off" in Process {
        client: u32,
        down_ms: Ms,
    }
    /// A server crashes again and again.
    Storm = "storm" in Process {
        whom: Whom,
        times: u32,
        kept: Kept,
        /// The time for which the server runs between crashes.
        up_ms: Ms,
        down_ms: Ms,
    }
    /// All servers lose power at once.
    Blackout = "blackout" in Process {
        kept: Kept,
        /// The time until the servers restart, one after the other.
        down_ms: Ms,
    }
    /// The servers restart one by one, and are upgraded to a version with a newer feature level.
    Rolling = "rolling" in Process {
        down_ms: Ms,
        /// The pause before the next server stops.
        gap_ms: Ms,
    }
    /// A server and its disk are lost permanently. A new server replaces it, with a new id and an
    /// empty disk.
    LostDisk = "lost-disk" in Process {
        whom: Whom,
        down_ms: Ms,
    }

    /// A server loses its disk, and is started again with an empty one, under its old id.
    EmptyDisk = "empty-disk" in Process {
        whom: Whom,
        down_ms: Ms,
    }

    /// Syncs take longer.
    SlowSync = "slow-sync" in Disk {
        whom: Whom,
        by_ms: Ms,
        ms: Ms,
    }
    /// A server applies committed entries late. While it lags, it answers from an older state.
    SlowApply = "slow-apply" in Disk {
        whom: Whom,
        by_ms: Ms,
        ms: Ms,
    }
    /// A server's syncs fail. The server exits at the first failure, and is restarted when its
    /// syncs work again.
    FailingSync = "failing-sync" in Disk {
        whom: Whom,
        ms: Ms,
    }
    /// A disk is full. Its server stops at the next write, and restarts when there is space.
    FullDisk = "full-disk" in Disk {
        whom: Whom,
        ms: Ms,
    }
    /// A log record is corrupted while the server is down. The server is then restarted, and may
    /// refuse to start. Eventually a new server replaces it.
    Rot = "rot" in Disk {
        whom: Whom,
        /// The position of the corrupt record, counted back from the end of the log.
        back: u64,
        down_ms: Ms,
        /// The time from the restart until the server is replaced.
        ms: Ms,
    }

    /// A clock runs at a different rate, until another fault changes the rate again.
    Clock = "clock" in Clocks {
        node: Machine,
        /// The drift from true time, in parts per million. A negative value makes the clock run
        /// slow.
        ppm: i64,
    }

    /// A new server joins, and becomes a voter.
    Grow = "grow" in Members {
        /// The time for which the new server stays a learner.
        learns_ms: Ms,
    }
    /// A new server joins as a learner.
    Add = "add" in Members {}
    /// A learner becomes a voter.
    Promote = "promote" in Members {}
    /// A server leaves the cluster, if enough voters remain.
    Remove = "remove" in Members {
        whom: Whom,
    }
    /// A server leaves the cluster, and a new one takes its place.
    Replace = "replace" in Members {
        whom: Whom,
    }
    /// Leadership is handed over.
    Transfer = "transfer" in Members {
        to: Whom,
    }

    /// A server is cut off from the other servers. All clients still reach all servers.
    Apart = "apart" in Moments {
        whom: Whom,
        ms: Ms,
    }
    /// A server gets heartbeats, but no entries. So it keeps its clients, and may need a snapshot.
    Behind = "behind" in Moments {
        whom: Whom,
        ms: Ms,
    }
    /// All servers are cut off from each other. The leader's links are repaired first, so that it
    /// usually stays leader in the same term.
    Leaderless = "leaderless" in Moments {
        ms: Ms,
    }
    /// A server learns late that a quorum has confirmed its linearizable reads.
    SlowConfirm = "slow-confirm" in Moments {
        whom: Whom,
        by_ms: Ms,
        ms: Ms,
    }
    /// A server proposes an empty entry every few milliseconds while it leads, as under many small
    /// writes.
    Busy = "busy" in Moments {
        whom: Whom,
        ms: Ms,
    }
    /// The client that has just got an answer pauses.
    FrozenAfter = "frozen-after" in Moments {
        /// The duration, as a share of the longest TTL among the client's sessions.
        ttl_percent: u32,
    }
    /// The client that has just got an answer is cut off from all servers.
    StrandedAfter = "stranded-after" in Moments {
        /// The duration, as a share of the longest TTL among the client's sessions.
        ttl_percent: u32,
    }
    /// The state's memory limit is set just above its present size.
    FullState = "full-state" in Moments {
        /// Bytes by which the state may still grow.
        room: u32,
        ms: Ms,
    }

    /// A server loses its log, and keeps its snapshots. If it refuses to start, the operator
    /// empties its disk.
    OnlySnapshots = "only-snapshots" in Mishaps {
        whom: Whom,
        down_ms: Ms,
    }
    /// A server loses its snapshots, and keeps its log. If it refuses to start, the operator
    /// empties its disk.
    OnlyLog = "only-log" in Mishaps {
        whom: Whom,
        down_ms: Ms,
    }
    /// A server is replaced by a second cluster that has the same name and listens on the server's
    /// peer address.
    Twin = "twin" in Mishaps {
        whom: Whom,
        /// The time until the operator empties the server's disk, which ends the second cluster.
        ms: Ms,
    }
    /// A server is readmitted with an empty disk, and a follower goes down. Then the leader loses
    /// power, the follower returns, and the server starts on its former disk.
    FormerDisk = "former-disk" in Mishaps {
        whom: Whom,
        /// The time for which the follower misses writes.
        down_ms: Ms,
        /// The time until the leader returns, and the operator empties the former disk.
        ms: Ms,
    }
    /// A server loses power, and a bit flips in its log. It must repair itself.
    DamagedStart = "damaged-start" in Mishaps {
        whom: Whom,
        /// The step of the repair after which the power is cut again; 0 for none.
        crash_step: u32,
        down_ms: Ms,
    }
    /// The same happens to most servers, beginning with `whom`. Later the bits flip back.
    DamagedMajority = "damaged-majority" in Mishaps {
        whom: Whom,
        /// The number of servers that it strikes beyond the smallest majority.
        more: u32,
        ms: Ms,
    }
    /// A bit flips in a file of a running server, which must write the file anew.
    Decay = "decay" in Mishaps {
        whom: Whom,
        part: Part,
    }
    /// The log of a running server is deleted, and the server must write it anew.
    DeletedLog = "deleted-log" in Mishaps {
        whom: Whom,
    }
    /// A disk has less free space than its server's reserve. The server goes on running.
    LowSpace = "low-space" in Mishaps {
        whom: Whom,
        free_mib: u32,
        ms: Ms,
    }
    /// A server restarts, and one read of its disk fails.
    FailedRead = "failed-read" in Mishaps {
        whom: Whom,
        /// The number of reads that succeed first.
        reads: u32,
        down_ms: Ms,
    }
    /// The operator copies a server's disk, and later starts the server from that copy. The
    /// guarantees don't cover this.
    RolledBack = "rolled-back" in Mishaps {
        whom: Whom,
        /// The age of the copy when the server starts from it.
        back_ms: Ms,
    }
    /// A server applies one entry wrongly, by adding a key. The guarantees don't cover this.
    Misapplied = "misapplied" in Mishaps {
        whom: Whom,
    }
}
