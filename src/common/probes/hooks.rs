//! Hooks through which servers and clients report internal events to the simulation, and ask it
//! which faults to inject.

use std::{any::Any, cell::RefCell, rc::Rc, time::Duration};

#[cfg(madsim)]
use futures::channel::oneshot;
#[cfg(madsim)]
use madsim::task::NodeId;

/// A Raft message or a client's call that is about to be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind: `append`, `stream` (appends in order), `vote`, `snapshot`, `transfer`, `batch`
    /// (forwarded writes), `forward` (a member's other calls), `ping`, `knock`, `call`, or `reset`
    /// (which tells the server that a call was cancelled).
    pub kind: &'static str,
    /// 1 if a server sends the message, 0 if a client does. This isn't an id: the sender is always
    /// the current madsim node.
    pub from: u64,
    /// The receiving server, or 0 if the sender doesn't know the receiver's id.
    pub to: u64,
}

/// The outcome of sending a message over the simulated network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    #[default]
    Deliver,
    /// The message arrives after this delay. Later messages may overtake it.
    Delay(Duration),
    /// The message arrives twice, the second time after this delay.
    Twice(Duration),
    /// The message never arrives, and the sender gets an error at once.
    Lose,
    /// The receiver handles the message, and the sender waits for the answer until its deadline.
    LoseAnswer,
    /// The receiver handles the message. The sender then gets an error instead of the answer.
    Sever,
    /// The sender gets an error at once, but the message still arrives after this delay.
    Stray(Duration),
    /// The message never arrives, and the sender waits until its own deadline.
    Hang,
}

/// The outcome of sending a TCP segment over the simulated network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transit {
    /// The segment arrives after this delay, and after all earlier segments.
    Arrives(Duration),
    /// The segment is lost, and will be retransmitted after at most this time.
    Stalls(Duration),
    /// The connection breaks after a delay, after delivering only the first part of this segment.
    Breaks {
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

/// An event that can trigger a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Happening {
    /// A vote was written, and is not yet synced.
    VoteWritten,
    /// Entries were written, and are not yet synced.
    EntriesWritten,
    /// Entries were synced, and are not yet acknowledged.
    EntriesSynced,
    /// A lock was granted.
    Granted,
    /// A snapshot was half received.
    SnapshotHalfReceived,
    /// A snapshot was received and is about to be installed.
    SnapshotReceived,
    /// A change of members was proposed.
    MembersProposed,
    /// A change of voters is half done: the leader has applied the joint configuration.
    VotersHalfChanged,
    /// This node became leader.
    Led,
    /// A write is about to be forwarded to the leader.
    WriteForwarded,
    /// A caller began to wait for a lock on a member that doesn't lead.
    WaitBegun,
    /// A member is about to move a caller's claims to the back of their queues.
    RequeueBegun,
    /// A watch's reader pauses, so that events pile up.
    WatchHeldUp,
    /// A watch sent one part of a large revision, and is about to send the next.
    PartSent,
    /// One attempt at a numbered write got no answer. The event is attributed to the leader, so
    /// that the fault that it triggers hits the leader.
    AnswerLost,
    /// A client sends a write with a sequence number and a long deadline. The event is attributed
    /// to the leader.
    NumberedWriteSent,
    /// A session is about to expire.
    SessionNearEnd,
    /// A client is about to write, and will read from this member as soon as the write is
    /// acknowledged.
    ReadFollowsWrite,
    /// A client is about to ask for a lock that it will release at once. The event is attributed to
    /// the leader.
    LockAsked,
    /// A client is about to send several writes at once. The event is attributed to the leader.
    BurstBegun,
    /// A client is about to send several writes without numbers to this follower.
    FollowerWritten,
    /// A client got the answer to a call, in any protocol. This event and the next two are
    /// attributed to that client.
    ClientAnswered,
    /// A client got a lock, or won an election.
    ClientGranted,
    /// A client got the answer to a renewal.
    ClientRenewed,
    /// A server hit this mark, which is one of [`crate::marks::TARGETS`].
    Mark(&'static str),
}

/// The simulation's side of the hooks.
pub trait World {
    /// Reports an event on the current node.
    fn happened(&self, happening: Happening);
    /// Decides the fate of a message that the current node is about to send.
    fn fate(&self, message: Message) -> Delivery;
    /// Decides the fate of a TCP segment between two nodes.
    #[cfg(madsim)]
    fn transit(&self, from: NodeId, to: NodeId) -> Transit;
    /// Notifies `waiter` when the current server is next repaired as part of a majority.
    #[cfg(madsim)]
    fn notify_of_repair(&self, waiter: oneshot::Sender<()>);
    /// Returns true if the clients on the current node may use links.
    fn links(&self) -> bool;
    /// Returns the current server's delay before it applies committed entries.
    fn apply_time(&self) -> Duration {
        Duration::ZERO
    }
    /// Sends this many bytes to a server, and returns the time until they have left the link.
    fn send_time(&self, _to: u64, _bytes: usize) -> Duration {
        Duration::ZERO
    }
    /// Whether a server acts as if its leader's first append hadn't arrived yet.
    fn misses_leader(&self, _server: u64) -> bool {
        false
    }
    /// Reports that the current server is about to apply entries.
    fn applies(&self);
    /// Returns the delay with which the current server learns that a read is confirmed.
    fn confirm_time(&self) -> Duration;
    /// Returns the value that this world has drawn for a size limit, if any.
    fn limit(&self, name: &'static str) -> Option<usize>;
    /// Returns how long a watch pauses between two parts of a large revision.
    fn part_gap(&self) -> Duration;
    /// Returns how long each of a snapshot's first chunks takes.
    fn snapshot_gap(&self) -> Duration;
    /// Returns the current limit of the state's memory, if any.
    fn state_bytes_max(&self) -> Option<u64>;
    /// Reports that an attempt of a numbered put in this session ended without an answer.
    fn unanswered(&self, session: u64);
    /// Returns the drift of the current node's clock, in parts per million. A negative value means
    /// that the clock runs slow.
    fn drift_ppm(&self) -> i64;
    /// Returns the reading of the current node's clock, in nanoseconds.
    fn local_ns(&self) -> u64;
    /// Reports that a client received the acknowledgement of a session's renewal. The client sent
    /// the renewal at `sent_ns`, in nanoseconds of true time.
    fn renewed(&self, session: u64, ttl: Duration, sent_ns: u64);
    /// Reports for how long after `sent_ns` the client now trusts that lease, by its own clock.
    fn trusted(&self, session: u64, ttl: Duration, sent_ns: u64, length: Duration);
    /// Reports that the current server proposes an entry with this timestamp, as the leader of this
    /// Raft term.
    fn stamped(&self, term: u64, clock_ms: u64);
    /// Reports that the current server has confirmed a read index, which took this long.
    fn confirmed(&self, index: u64, took: Duration);
    /// Reports that a read on the current server has got its index, which took this long.
    fn indexed(&self, index: u64, took: Duration);
    /// Reports that the current server appends this entry while it follows, or is, its author.
    fn appended(&self, index: u64);
    /// Reports that the current server is about to grant its vote in this Raft term.
    fn voted(&self, term: u64, candidate: u64);
    /// Reports that the current server received a request message for the gRPC method with this
    /// path (`/package.Service/Method`).
    fn received(&self, _path: &str, _message: &dyn Any) {}
}

thread_local! {
    static WORLD: RefCell<Option<Rc<dyn World>>> = const { RefCell::new(None) };
}

/// Sets the world that receives this thread's hooks. `None` removes the current world.
pub fn listen(world: Option<Rc<dyn World>>) {
    WORLD.set(world);
}

pub(crate) fn ask<T: Default>(question: impl FnOnce(&dyn World) -> T) -> T {
    // Clone the handle to end the borrow, so that the callback may replace the world.
    let world = WORLD.with_borrow(Clone::clone);
    world.map(|world| question(&*world)).unwrap_or_default()
}

/// See [`World::happened`].
pub fn happened(happening: Happening) {
    ask(|world| world.happened(happening));
}

/// See [`World::limit`].
#[must_use]
pub fn limit(name: &'static str) -> Option<usize> {
    ask(|world| world.limit(name))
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
pub fn fate(message: Message) -> Delivery {
    ask(|world| world.fate(message))
}

/// See [`World::links`].
#[must_use]
pub fn links() -> bool {
    ask(|world| world.links())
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
    let more = nanoseconds.saturating_mul(i128::from(ask(|world| world.drift_ppm()))) / 1_000_000;
    Duration::from_nanos(u64::try_from(nanoseconds.saturating_add(more)).unwrap_or(0))
}

/// See [`World::renewed`].
pub fn renewed(session: u64, ttl: Duration, sent_ns: u64) {
    ask(|world| world.renewed(session, ttl, sent_ns));
}

/// See [`World::trusted`].
pub fn trusted(session: u64, ttl: Duration, sent_ns: u64, length: Duration) {
    ask(|world| world.trusted(session, ttl, sent_ns, length));
}

/// See [`World::stamped`].
pub fn stamped(term: u64, clock_ms: u64) {
    ask(|world| world.stamped(term, clock_ms));
}

/// See [`World::misses_leader`].
#[must_use]
pub fn misses_leader(server: u64) -> bool {
    ask(|world| world.misses_leader(server))
}

/// See [`World::confirmed`].
pub fn confirmed(index: u64, took: Duration) {
    ask(|world| world.confirmed(index, took));
}

/// See [`World::indexed`].
pub fn indexed(index: u64, took: Duration) {
    ask(|world| world.indexed(index, took));
}

/// See [`World::appended`].
pub fn appended(index: u64) {
    ask(|world| world.appended(index));
}

/// See [`World::voted`].
pub fn voted(term: u64, candidate: u64) {
    ask(|world| world.voted(term, candidate));
}

/// See [`World::received`].
pub fn received(path: &str, message: &dyn Any) {
    ask(|world| world.received(path, message));
}

/// The [limit] that is the longest wait for a blocking thread, and for its result.
pub const THREAD_MS: &str = "thread-ms";
/// The [limit] that is the longest time that a gRPC client takes to accept a watch's message.
pub const READER_MS: &str = "reader-ms";
