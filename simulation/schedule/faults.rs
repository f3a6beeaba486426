//! The kinds of faults.

use super::fields::{Field, Kept, Ms, Of, Whom};
use crate::history::Machine;

/// Faults that belong together, and are switched on and off together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Links that are cut or slow.
    Network,
    /// Messages that get lost, late, twice or out of order.
    Messages,
    /// Connections of clients that break and stall.
    Connections,
    /// Processes that end, hang, and come back.
    Process,
    /// Disks that are slow, full, failing or rotten.
    Disk,
    /// Clocks that run fast or slow.
    Clocks,
    /// Members that come and go, and leadership that is handed over.
    Members,
    /// Faults that are drawn only for a rare moment, at which they hurt.
    Moments,
    /// Mistakes of operators with disks and configurations, and members that apply entries wrongly.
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

    /// In words.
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

/// Makes the enum, its names and its text from one list.
macro_rules! faults {
    ($(
        $(#[$doc:meta])*
        $fault:ident = $name:literal in $family:ident { $($(#[$field_doc:meta])* $field:ident: $kind:ty,)* }
    )*) => {
        /// A fault, with how long it lasts where it lasts.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Fault { $($(#[$doc])* $fault { $($(#[$field_doc])* $field: $kind,)* },)* }

        impl Fault {
            /// Names of all kinds, with their families.
            pub const KINDS: &[(&str, Family)] = &[$(($name, Family::$family),)*];

            /// Its kind.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self { $(Fault::$fault { .. } => $name,)* }
            }

            /// Its family.
            #[must_use]
            pub fn family(&self) -> Family {
                match self { $(Fault::$fault { .. } => Family::$family,)* }
            }

            /// Its parts, with their names.
            pub(super) fn parts(&self) -> Vec<(&'static str, String)> {
                match self {
                    $(Fault::$fault { $($field,)* } => vec![$((stringify!($field), $field.show()),)*],)*
                }
            }

            /// From its kind and its parts, which it takes out of `parts`.
            pub(super) fn from_parts(kind: &str, parts: &mut Parts<'_>) -> Result<Self, String> {
                match kind {
                    $($name => Ok(Fault::$fault { $($field: parts.take(stringify!($field))?,)* }),)*
                    _ => Err(format!("`{kind}` is no fault")),
                }
            }

            /// Faults that do less, each in one respect.
            #[must_use]
            pub fn smaller(&self) -> Vec<Fault> {
                let mut all = Vec::new();
                match self {
                    $(Fault::$fault { $($field,)* } => {
                        // A fault without parts has nothing to say here.
                        let _ = &mut all;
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

/// Parts of a fault on the way in.
pub(super) struct Parts<'a>(pub Vec<(&'a str, &'a str)>);

impl Parts<'_> {
    fn take<T: Field>(&mut self, name: &str) -> Result<T, String> {
        let place = self.0.iter().position(|(found, _)| *found == name);
        let (_, word) = self.0.remove(place.ok_or_else(|| format!("no `{name}=`"))?);
        T::read(word).map_err(|why| format!("{name}: {why}"))
    }
}

faults! {
    /// A server is cut off from all others, in both directions; and from all clients but those on
    /// its side.
    Alone = "alone" in Network {
        /// The server.
        whom: Whom,
        /// Clients that still reach it, and nobody else.
        clients: Vec<u32>,
        /// How long.
        ms: Ms,
    }
    /// A server hears nothing from anybody, and is heard.
    Deaf = "deaf" in Network {
        /// The server.
        whom: Whom,
        /// How long.
        ms: Ms,
    }
    /// A server is heard by nobody, and hears.
    Mute = "mute" in Network {
        /// The server.
        whom: Whom,
        /// How long.
        ms: Ms,
    }
    /// A set of servers with some clients is cut off from all others.
    Split = "split" in Network {
        /// The servers on the one side.
        side: Vec<Whom>,
        /// The clients on that side.
        clients: Vec<u32>,
        /// How long.
        ms: Ms,
    }
    /// One server sees all; the others are two halves that don't see each other.
    Bridge = "bridge" in Network {
        /// The server that sees all others.
        middle: Whom,
        /// How long.
        ms: Ms,
    }
    /// A server's links to the other servers are cut and mended again and again.
    Flap = "flap" in Network {
        /// The server.
        whom: Whom,
        /// How long they are mended each time.
        up_ms: Ms,
        /// How long they are cut each time.
        down_ms: Ms,
        /// How long in all.
        ms: Ms,
    }
    /// Everything that a server sends takes longer.
    Slow = "slow" in Network {
        /// The server.
        whom: Whom,
        /// By how much.
        by_ms: Ms,
        /// How long.
        ms: Ms,
    }
    /// Servers are cut off one by one, and mended one by one in another order.
    Swizzle = "swizzle" in Network {
        /// In which order they are cut off.
        cut: Vec<u64>,
        /// In which order they are mended.
        mend: Vec<u64>,
        /// Between two of them.
        step_ms: Ms,
        /// Between the last cut and the first mending.
        ms: Ms,
    }
    /// A client is cut off from all servers.
    Stranded = "stranded" in Network {
        /// The client.
        client: u32,
        /// How long.
        ms: Ms,
    }

    /// Some messages arrive late; what is sent later may overtake them.
    Late = "late" in Messages {
        /// The messages affected.
        of: Of,
        /// How many of a thousand.
        permille: u32,
        /// By how much at most.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// All messages arrive a little late, each by another time, so that their order is another.
    Shuffled = "shuffled" in Messages {
        /// The messages affected.
        of: Of,
        /// By how much at most.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// Some messages arrive twice.
    Twice = "twice" in Messages {
        /// The messages affected.
        of: Of,
        /// How many of a thousand.
        permille: u32,
        /// How much later the second at most.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// Some messages never arrive.
    Lost = "lost" in Messages {
        /// The messages affected.
        of: Of,
        /// How many of a thousand.
        permille: u32,
        /// How long this goes on.
        ms: Ms,
    }
    /// Some messages arrive and are done, and their answers never come.
    Unanswered = "unanswered" in Messages {
        /// The messages affected.
        of: Of,
        /// How many of a thousand.
        permille: u32,
        /// How long this goes on.
        ms: Ms,
    }
    /// Some messages never arrive, and the sender waits to its deadline.
    Hanging = "hanging" in Messages {
        /// The messages affected.
        of: Of,
        /// How many of a thousand.
        permille: u32,
        /// How long this goes on.
        ms: Ms,
    }

    /// Connections between a server and clients break between two messages.
    Broken = "broken" in Connections {
        /// The server.
        whom: Whom,
        /// With how many of a thousand messages.
        permille: u32,
        /// How long this goes on.
        ms: Ms,
    }
    /// Connections between a server and clients break inside of a message.
    Torn = "torn" in Connections {
        /// The server.
        whom: Whom,
        /// With how many of a thousand messages.
        permille: u32,
        /// How long this goes on.
        ms: Ms,
    }
    /// Connections between a server and clients stand still now and then, and deliver late what was
    /// sent.
    Stalled = "stalled" in Connections {
        /// The server.
        whom: Whom,
        /// With how many of a thousand messages.
        permille: u32,
        /// How long they stand still at most.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }

    /// Power of a server is cut: what it had not synced is lost, or a part of it.
    Kill = "kill" in Process {
        /// The server.
        whom: Whom,
        /// The part of the unsynced writes that survives.
        kept: Kept,
        /// After how long it is started again.
        down_ms: Ms,
    }
    /// A server is asked to stop, and does.
    Stop = "stop" in Process {
        /// The server.
        whom: Whom,
        /// After how long it is started again.
        down_ms: Ms,
    }
    /// A server pauses, and then resumes as if nothing had happened.
    Pause = "pause" in Process {
        /// The server.
        whom: Whom,
        /// How long.
        ms: Ms,
    }
    /// A client's machine pauses, and then resumes as if nothing had happened.
    Frozen = "frozen" in Process {
        /// The client.
        client: u32,
        /// How long.
        ms: Ms,
    }
    /// A client's machine is switched off in the middle of its work, and restarts with no state.
    Off = "off" in Process {
        /// The client.
        client: u32,
        /// After how long it comes back.
        down_ms: Ms,
    }
    /// A server that crashes again and again.
    Storm = "storm" in Process {
        /// The server.
        whom: Whom,
        /// How often.
        times: u32,
        /// The part of the unsynced writes that survives each crash.
        kept: Kept,
        /// How long it runs each time.
        up_ms: Ms,
        /// How long it is down each time.
        down_ms: Ms,
    }
    /// Power of all servers is cut at once.
    Blackout = "blackout" in Process {
        /// The part of the unsynced writes that survives on each server.
        kept: Kept,
        /// After how long they are started again, one after the other.
        down_ms: Ms,
    }
    /// Restarts the servers one by one, with a version that has a newer feature level.
    Rolling = "rolling" in Process {
        /// How long each is down.
        down_ms: Ms,
        /// How long until the next.
        gap_ms: Ms,
    }
    /// A server and its disk are gone for good; another takes its place, with a new id and an empty
    /// disk.
    LostDisk = "lost-disk" in Process {
        /// The server.
        whom: Whom,
        /// After how long it is replaced.
        down_ms: Ms,
    }

    /// A server loses its disk, and is started again with an empty one, under its old number.
    EmptyDisk = "empty-disk" in Process {
        /// The server.
        whom: Whom,
        /// After how long it is started again.
        down_ms: Ms,
    }

    /// Syncs take longer.
    SlowSync = "slow-sync" in Disk {
        /// The server.
        whom: Whom,
        /// So long at most.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// A server applies committed entries late. A member that is behind answers from an older
    /// state.
    SlowApply = "slow-apply" in Disk {
        /// The server.
        whom: Whom,
        /// By how much.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// Syncs fail. A server that meets one stops; it is started again when they work.
    FailingSync = "failing-sync" in Disk {
        /// The server.
        whom: Whom,
        /// How long this goes on.
        ms: Ms,
    }
    /// Nothing more can be written. A server that meets this stops; it is started again when there
    /// is room.
    FullDisk = "full-disk" in Disk {
        /// The server.
        whom: Whom,
        /// How long this goes on.
        ms: Ms,
    }
    /// A log record is corrupted while the server is down. The server is told to start, may refuse,
    /// and is eventually replaced.
    Rot = "rot" in Disk {
        /// The server.
        whom: Whom,
        /// How many records stand behind it in the log.
        back: u64,
        /// How long it is down.
        down_ms: Ms,
        /// How long after that it is replaced.
        ms: Ms,
    }

    /// A clock's rate changes, until another change.
    Clock = "clock" in Clocks {
        /// The machine whose clock changes.
        node: Machine,
        /// Parts per million more than true time; less, if negative.
        ppm: i64,
    }

    /// A new server joins, and becomes a voter.
    Grow = "grow" in Members {
        /// How long it only learns.
        learns_ms: Ms,
    }
    /// A new server joins, and only learns.
    Add = "add" in Members {}
    /// A server that only learns becomes a voter.
    Promote = "promote" in Members {}
    /// A server leaves the cluster; no more than are above the founding number, or three.
    Remove = "remove" in Members {
        /// The server.
        whom: Whom,
    }
    /// A server leaves the cluster, and a new one takes its place.
    Replace = "replace" in Members {
        /// The server.
        whom: Whom,
    }
    /// Leadership is handed over.
    Transfer = "transfer" in Members {
        /// The new leader.
        to: Whom,
    }

    /// A server is cut off from the other servers. All clients still reach all servers.
    Apart = "apart" in Moments {
        /// The server.
        whom: Whom,
        /// How long.
        ms: Ms,
    }
    /// All servers are cut off from each other. The leader's links return first, so that it usually
    /// keeps its term.
    Leaderless = "leaderless" in Moments {
        /// How long.
        ms: Ms,
    }
    /// A server learns late that its reads are confirmed.
    SlowConfirm = "slow-confirm" in Moments {
        /// The server.
        whom: Whom,
        /// By how much.
        by_ms: Ms,
        /// How long this goes on.
        ms: Ms,
    }
    /// The state's memory is bounded just above its present size.
    FullState = "full-state" in Moments {
        /// Bytes by which the state may still grow.
        room: u32,
        /// How long.
        ms: Ms,
    }

    /// A server loses its log, and keeps its snapshots. If it refuses to start, the operator
    /// empties its disk.
    OnlySnapshots = "only-snapshots" in Mishaps {
        /// The server.
        whom: Whom,
        /// After how long it is started again.
        down_ms: Ms,
    }
    /// A server loses its snapshots, and keeps its log. The operator acts as for `only-snapshots`.
    OnlyLog = "only-log" in Mishaps {
        /// The server.
        whom: Whom,
        /// After how long it is started again.
        down_ms: Ms,
    }
    /// A second cluster of the same name takes a server's place, at its peer address.
    Twin = "twin" in Mishaps {
        /// The server.
        whom: Whom,
        /// After how long the operator empties its disk.
        ms: Ms,
    }
    /// The operator copies a server's disk, and later starts the server from that copy. The
    /// guarantees don't cover this.
    RolledBack = "rolled-back" in Mishaps {
        /// The server.
        whom: Whom,
        /// The age of the copy when it is put back.
        back_ms: Ms,
    }
    /// A server puts a key of its own with one entry. The guarantees don't cover this.
    Misapplied = "misapplied" in Mishaps {
        /// The server.
        whom: Whom,
    }
}
