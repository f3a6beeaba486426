//! To what faults are done: a simulated world, or real processes.

use std::{collections::BTreeSet, future::Future, time::Duration};

use tokio::sync::mpsc;

use super::{Fault, Happening, Kept, Timed, inject::Injection, links::Link};
use crate::history::{ClientId, Machine, Recorder, Server, Time};

/// A cluster with its clients, and ways to break it. What can be switched on is switched off by the
/// same call; it isn't called twice for what is broken already.
pub trait Target: Send + Sync + Sized + 'static {
    /// The recorder of the history.
    fn recorder(&self) -> &Recorder;
    /// All servers, up or down, in order.
    fn servers(&self) -> Vec<Server>;
    /// Numbers of the clients' machines.
    fn clients(&self) -> Vec<ClientId>;
    /// The last known leader.
    fn leader(&self) -> Option<Server>;
    /// Its process runs, or stands still.
    fn is_up(&self, server: Server) -> bool;
    /// From now on, what happens to servers, with moment and server.
    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)>;
    /// Voters whose disks are whole, and how many vote; `None` if that isn't known now.
    fn whole_voters(&self) -> Option<(BTreeSet<Server>, usize)>;
    /// A fault begins.
    fn begins(&self, _fault: &Timed, _there: Option<Server>) {}

    /// Links can be cut here.
    fn can_cut(&self) -> bool;
    /// Mends links, or cuts them. True if it changed anything.
    fn set_links(&self, links: &[Link], whole: bool) -> impl Future<Output = bool> + Send;
    /// Messages suffer these faults from now on, and no others.
    fn set_messages(&self, faults: &[Fault]) -> impl Future<Output = ()> + Send;
    /// How many messages were affected so far: by cuts of these links, or else by faults of
    /// messages. `None` if nobody counts them.
    fn affected(&self, links: Option<&[Link]>) -> impl Future<Output = Option<u64>> + Send;
    /// What a server sends takes so much longer; `None`: as long as ever.
    fn slow_sends(&self, server: Server, by: Option<Duration>) -> impl Future<Output = bool> + Send;
    /// Mends all links, and lets all messages arrive in time.
    fn mend_network(&self) -> impl Future<Output = ()> + Send;

    /// Ends a server in the middle of whatever it does. True if it ran.
    fn kill(&self, server: Server, kept: Kept) -> impl Future<Output = bool> + Send;
    /// Ends all at once. True if one ran.
    fn kill_all(&self, kept: Kept) -> impl Future<Output = bool> + Send;
    /// Asks a server to stop, and waits for it. True if it ran.
    fn stop(&self, server: Server) -> impl Future<Output = bool> + Send;
    /// Starts a server that is down, if it `may` be started.
    fn boot(&self, server: Server, may: impl FnOnce() -> bool + Send) -> impl Future<Output = ()> + Send;
    /// The feature level of the next version, for a change of versions that begins now.
    fn next_version(&self) -> u32 {
        0
    }
    /// The version that a server still lacks, where a change of versions was broken off.
    fn version_missed(&self, _server: Server) -> Option<u32> {
        None
    }
    /// From its next start on, a server is of this version.
    fn upgrade(&self, _server: Server, _version: u32) {}
    /// Stops a machine where it is, or lets it go on. True if that changed anything.
    fn pause(&self, machine: Machine, paused: bool) -> impl Future<Output = bool> + Send;

    /// Syncs take this long; `None`: as long as ever. True if that matters to a server that runs;
    /// as of the next two.
    fn slow_syncs(&self, server: Server, by: Option<Duration>) -> impl Future<Output = bool> + Send;
    /// What is committed is applied so much later; `None`: at once.
    fn slow_applies(&self, _server: Server, _by: Option<Duration>) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }
    /// Switches a client's machine off, or on again with nothing on it. True if that changed
    /// anything.
    fn switch_client(&self, _client: ClientId, _on: bool) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }
    /// Syncs fail.
    fn fail_syncs(&self, server: Server, fail: bool) -> impl Future<Output = bool> + Send;
    /// Nothing more can be written.
    fn fill_disk(&self, server: Server, full: bool) -> impl Future<Output = bool> + Send;

    /// Leadership is handed over. True if it was.
    fn transfer(&self, to: Server) -> impl Future<Output = bool> + Send;
    /// Does a fault that is of this target alone, to this server if the fault means one.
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
    /// It changed something, or nothing.
    pub fn effective(self, effective: bool) {
        self.recorder.fault(self.kind, self.what, effective);
    }

    /// It is over, and affected so many messages.
    pub(super) fn affected(self, messages: u64) {
        let what = format!("{} ({messages} messages affected)", self.what);
        self.recorder.fault(self.kind, what, messages > 0);
    }
}
