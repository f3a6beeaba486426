//! Hooks that report events inside servers and clients to their world as they happen.

use std::{any::Any, cell::RefCell, rc::Rc, time::Duration};

#[cfg(madsim)]
use madsim::task::NodeId;

/// A message of raft, or a client's call, that is about to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind: `append`, `stream` (appends in order), `vote`, `snapshot`, `transfer`, `forward`,
    /// `knock`, `call`, or `reset` (the end of a cancelled call).
    pub kind: &'static str,
    /// 1 if a server sends it, 0 for a client; which one is known by where it happens.
    pub from: u64,
    /// The server that is to get it; 0 where the sender doesn't know.
    pub to: u64,
}

/// The fate of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fate {
    /// It arrives.
    #[default]
    Deliver,
    /// It arrives so much later; later ones may overtake it.
    Delay(Duration),
    /// It arrives twice, the second time so much later.
    Twice(Duration),
    /// It never arrives; the sender learns that at once.
    Lose,
    /// It arrives and is done, and its answer never comes.
    LoseAnswer,
    /// It never arrives, and the sender waits until its own deadline.
    Hang,
}

/// The fate of a segment of a connection's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transit {
    /// It arrives so much later, behind all before it.
    Arrives(Duration),
    /// Nothing comes through now. It is sent again.
    Stalls,
    /// The connection breaks after a delay, and delivers a part of the segment as its last bytes.
    Breaks {
        /// The delay.
        late: Duration,
        /// The part delivered, in thousandths of the segment.
        permille: u16,
    },
}

impl Default for Transit {
    fn default() -> Self {
        Self::Arrives(Duration::from_millis(1))
    }
}

/// Something to which a fault may be tied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Happening {
    /// A vote was written, and is not yet synced.
    VoteWritten,
    /// Entries were written, and are not yet synced.
    EntriesWritten,
    /// Entries were synced, and nobody was told yet.
    EntriesSynced,
    /// A lock was granted.
    Granted,
    /// A snapshot was half received.
    SnapshotHalfReceived,
    /// A snapshot was received and is about to be installed.
    SnapshotReceived,
    /// A change of members was proposed.
    MembersProposed,
    /// A change of voters is half done: the leader that makes it has applied the configuration with
    /// both groups.
    VotersHalfChanged,
    /// This node became leader.
    Led,
    /// A write is about to be forwarded to the leader.
    WriteForwarded,
    /// A caller began to wait for a lock on a member that doesn't lead.
    WaitBegun,
    /// A watch's reader pauses, so that events pile up.
    WatchHeldUp,
    /// A part of a revision was sent, and the next is about to follow.
    PartSent,
    /// An attempt of a numbered write ended without an answer. Told of the leader.
    AnswerLost,
    /// A client sends a numbered write, and will wait long for it. Told of the leader.
    NumberedWriteSent,
    /// A session is about to expire.
    SessionNearEnd,
    /// A client is about to write, and to read on this member as soon as it has the answer.
    ReadFollowsWrite,
    /// A client is about to ask for a lock that it releases at once. Told of the leader.
    LockAsked,
    /// A client is about to send several writes at once. Told of the leader.
    BurstBegun,
}

/// The world that listens.
pub trait World {
    /// Something happened on the current node.
    fn happened(&self, happening: Happening);
    /// A message is about to leave the current node.
    fn fate(&self, message: Message) -> Fate;
    /// A segment of a connection is about to leave one node for the other.
    #[cfg(madsim)]
    fn transit(&self, from: NodeId, to: NodeId) -> Transit;
    /// The clients on the current node may have links.
    fn links(&self) -> bool;
    /// How long the current node, a server, takes before it applies what is committed.
    fn apply_time(&self) -> Duration {
        Duration::ZERO
    }
    /// The current node, a server, is about to apply entries.
    fn applies(&self);
    /// How long the current node, a server, takes to learn that a read is confirmed.
    fn confirm_time(&self) -> Duration;
    /// The size of a part of a revision, if it is smaller than the protocol's.
    fn part_bytes(&self) -> Option<usize>;
    /// How long a server pauses between two parts of a revision.
    fn part_gap(&self) -> Duration;
    /// The bound of the state's memory, if there is one now.
    fn state_bytes_max(&self) -> Option<u64>;
    /// An attempt of a numbered put in this session ended without an answer.
    fn unanswered(&self, session: u64);
    /// How fast the current node's clock runs, in parts per million more than true time (negative:
    /// slower).
    fn drift_ppm(&self) -> i64;
    /// The time since the world began by the current node's clock, in nanoseconds.
    fn local_ns(&self) -> u64;
    /// The client on the current node received the acknowledgement of this session's renewal. It
    /// sent the renewal at `sent_ns`, in nanoseconds of true time since the world began.
    fn renewed(&self, session: u64, ttl: Duration, sent_ns: u64);
    /// The current node is about to answer that it votes for this candidate in this term of raft.
    fn voted(&self, term: u64, candidate: u64);
    /// The current node, a server, received a message of this call (`/package.Service/Method`).
    fn received(&self, _path: &str, _message: &dyn Any) {}
}

thread_local! {
    static WORLD: RefCell<Option<Rc<dyn World>>> = const { RefCell::new(None) };
}

/// Puts a world in its place on this thread, or takes it away.
pub fn listen(world: Option<Rc<dyn World>>) {
    WORLD.set(world);
}

fn ask<T: Default>(question: impl FnOnce(&dyn World) -> T) -> T {
    // Cloned, so that the world may be replaced while it answers.
    let world = WORLD.with_borrow(Clone::clone);
    world.map(|world| question(&*world)).unwrap_or_default()
}

/// See [`World::happened`].
pub fn happened(happening: Happening) {
    ask(|world| world.happened(happening));
}

/// See [`World::apply_time`].
#[must_use]
pub fn apply_time() -> Duration {
    ask(|world| world.apply_time())
}

/// See [`World::applies`].
pub fn applies() {
    ask(|world| world.applies());
}

/// See [`World::confirm_time`].
#[must_use]
pub fn confirm_time() -> Duration {
    ask(|world| world.confirm_time())
}

/// See [`World::part_bytes`].
#[must_use]
pub fn part_bytes() -> Option<usize> {
    ask(|world| world.part_bytes())
}

/// See [`World::part_gap`].
#[must_use]
pub fn part_gap() -> Duration {
    ask(|world| world.part_gap())
}

/// See [`World::state_bytes_max`].
#[must_use]
pub fn state_bytes_max() -> Option<u64> {
    ask(|world| world.state_bytes_max())
}

/// See [`World::unanswered`].
pub fn unanswered(session: u64) {
    ask(|world| world.unanswered(session));
}

/// See [`World::fate`].
#[must_use]
pub fn fate(message: Message) -> Fate {
    ask(|world| world.fate(message))
}

/// See [`World::transit`].
#[cfg(madsim)]
#[must_use]
pub fn transit(from: NodeId, to: NodeId) -> Transit {
    ask(|world| world.transit(from, to))
}

/// See [`World::links`].
#[must_use]
pub fn links() -> bool {
    ask(|world| world.links())
}

/// See [`World::drift_ppm`]; 0 without a world.
#[must_use]
pub fn drift_ppm() -> i64 {
    ask(|world| world.drift_ppm())
}

/// See [`World::local_ns`]; 0 without a world.
#[must_use]
pub fn local_ns() -> u64 {
    ask(|world| world.local_ns())
}

/// Converts a duration of true time to the duration that the current node's clock measures.
#[must_use]
pub fn drifted(time: Duration) -> Duration {
    let nanoseconds = i128::try_from(time.as_nanos()).unwrap_or(i128::MAX);
    let more = nanoseconds.saturating_mul(i128::from(drift_ppm())) / 1_000_000;
    Duration::from_nanos(u64::try_from(nanoseconds.saturating_add(more)).unwrap_or(0))
}

/// See [`World::renewed`].
pub fn renewed(session: u64, ttl: Duration, sent_ns: u64) {
    ask(|world| world.renewed(session, ttl, sent_ns));
}

/// See [`World::voted`].
pub fn voted(term: u64, candidate: u64) {
    ask(|world| world.voted(term, candidate));
}

/// See [`World::received`].
pub fn received(path: &str, message: &dyn Any) {
    ask(|world| world.received(path, message));
}
