//! The interface through which faults strike a simulated world or real processes.

use std::{collections::BTreeSet, time::Duration};

use tokio::sync::mpsc;

use super::{Fault, Happening, Kept, Timed, injection::Injection, links::Link};
use crate::history::{ClientId, Machine, Recorder, Server, Time};

/// A cluster with its clients, and the ways to break it. Most methods handle one kind of damage,
/// and an argument says whether to cause the damage or repair it. The injector never repeats damage
/// that is already in place.
pub trait Target: Send + Sync + Sized + 'static {
    fn recorder(&self) -> &Recorder;
    /// All servers, up or down, in order.
    fn servers(&self) -> Vec<Server>;
    /// Numbers of the clients' machines.
    fn clients(&self) -> Vec<ClientId>;
    /// The last known leader.
    fn leader(&self) -> Option<Server>;
    /// Returns true if the server's process runs or is paused.
    fn is_up(&self, server: Server) -> bool;
    /// Subscribes to the servers' events, each with its time and server.
    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)>;
    /// Returns the voters whose disks are intact, and the total number of voters. Returns `None` if
    /// the voters are currently unknown.
    fn whole_voters(&self) -> Option<(BTreeSet<Server>, usize)>;
    /// The longest TTL among a client's sessions.
    fn ttl_ms(&self, _client: ClientId) -> u64 {
        0
    }
    /// Notifies the target that a fault begins.
    fn begins(&self, _fault: &Timed, _there: Option<Server>) {}

    /// Returns true if this target can cut links.
    fn can_cut(&self) -> bool;
    /// Repairs these links if `whole` is true, and otherwise cuts them. Returns true if that
    /// changed anything.
    fn set_links(&self, links: &[Link], whole: bool) -> impl Future<Output = bool> + Send;
    /// Replaces the current message faults.
    fn set_messages(&self, faults: &[Fault]) -> impl Future<Output = ()> + Send;
    /// Returns how many messages have been affected so far. If `links` is given, counts the
    /// messages that were dropped because those links were cut. Otherwise counts the messages hit
    /// by message faults. Returns `None` if the target doesn't count messages.
    fn affected(&self, links: Option<&[Link]>) -> impl Future<Output = Option<u64>> + Send;
    /// Delays a server's messages. `None` ends the delay.
    fn slow_sends(&self, server: Server, by: Option<Duration>) -> impl Future<Output = bool> + Send;
    /// Repairs all links, and ends all message faults.
    fn mend_network(&self) -> impl Future<Output = ()> + Send;

    /// Kills a server. Returns true if it was running.
    fn kill(&self, server: Server, kept: Kept) -> impl Future<Output = bool> + Send;
    /// Kills all servers at once. Returns true if any was running.
    fn kill_all(&self, kept: Kept) -> impl Future<Output = bool> + Send;
    /// Stops a server gracefully, and waits until it has exited. Returns true if it was running.
    fn stop(&self, server: Server) -> impl Future<Output = bool> + Send;
    /// Starts a server that is down, if `may` returns true.
    fn boot(&self, server: Server, may: impl FnOnce() -> bool + Send) -> impl Future<Output = ()> + Send;
    /// Returns the feature level for an upgrade that begins now.
    fn next_version(&self) -> u32 {
        0
    }
    /// If an interrupted upgrade skipped this server, returns the version that the server should
    /// have received.
    fn version_missed(&self, _server: Server) -> Option<u32> {
        None
    }
    /// Sets the version that a server will run after its next start.
    fn upgrade(&self, _server: Server, _version: u32) {}
    /// Pauses or resumes a machine. Returns true if that changed anything.
    fn pause(&self, machine: Machine, paused: bool) -> impl Future<Output = bool> + Send;

    /// Sets how long a server's syncs take. `None` restores the normal duration. Returns true if
    /// the server is running, as all methods for disk faults do.
    fn slow_syncs(&self, server: Server, by: Option<Duration>) -> impl Future<Output = bool> + Send;
    /// Delays the application of committed entries. `None` ends the delay.
    fn slow_applies(&self, _server: Server, _by: Option<Duration>) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }
    /// Switches a client's machine off, or on again without its state. Returns true if that changed
    /// anything.
    fn switch_client(&self, _client: ClientId, _on: bool) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }
    /// Makes a server's syncs fail, or work again.
    fn fail_syncs(&self, server: Server, fail: bool) -> impl Future<Output = bool> + Send;
    /// Fills a server's disk, or frees space on it again.
    fn fill_disk(&self, server: Server, full: bool) -> impl Future<Output = bool> + Send;

    /// Transfers leadership. Returns true on success.
    fn transfer(&self, to: Server) -> impl Future<Output = bool> + Send;
    /// Injects a fault that only this kind of target supports. If the fault names a server, the
    /// caller passes that server's id.
    fn special(
        injection: &Injection<Self>,
        fault: &Fault,
        server: Option<Server>,
        record: Record,
    ) -> impl Future<Output = ()> + Send;
}

/// A fault that has begun, to be recorded as soon as its effect is known.
#[must_use]
pub struct Record {
    pub(super) recorder: Recorder,
    pub(super) kind: &'static str,
    pub(super) what: String,
}

impl Record {
    /// Records whether the fault changed anything.
    pub fn effective(self, effective: bool) {
        self.recorder.fault(self.kind, self.what, effective);
    }

    /// Records that the fault is over, and how many messages it affected.
    pub(super) fn affected(self, messages: u64) {
        let what = format!("{}. It ends now, and has hit {messages} messages", self.what);
        self.recorder.fault(self.kind, what, messages > 0);
    }
}
