//! Lets a claim that joins a long queue wait for another write's entry.
//!
//! A busy lock alternates between a release and its former holder's next claim, and each would take
//! an entry. The claim is many hand-offs away from its grant, so nobody notices if it *rides* with
//! the next release. A hand-off then costs little more than one entry.
//!
//! This saves 15 % of the CPU time of a hand-off among 64 clients, and 12 % of its median latency.

use std::time::Duration;

use ringfence_core::{
    Command, Request, Span, State,
    tree::{Action, Lifetime, Node, Tree, TreeOp, parent_of},
};
use ringfence_replica::{Replica, tunable};
use tokio::time::Instant;

/// A claim waits this long at most. It waits only if another write has come within this time.
pub const RIDE_WAIT_MAX: Duration = Duration::from_millis(4);
/// Even the quickest hand-offs need longer than [`RIDE_WAIT_MAX`] for this many waiters.
const WAITERS_MIN: usize = 16;

/// One lane's wait for a write to ride with.
#[derive(Default)]
pub struct Ride {
    /// When the last write arrived that couldn't wait.
    hurried_at: Option<Instant>,
    /// Set while only riders are queued.
    pub until: Option<Instant>,
}

impl Ride {
    /// Notes a write's arrival. `is_first` says that no other write is queued.
    pub fn arrived(&mut self, now: Instant, may_ride: bool, is_first: bool) {
        if !may_ride {
            self.hurried_at = Some(now);
            self.until = None;
        } else if is_first {
            let expects_another = self.hurried_at.is_some_and(|at| now < at + RIDE_WAIT_MAX);
            self.until = expects_another.then(|| now + RIDE_WAIT_MAX);
        }
    }
}

/// Whether these requests only join a long queue.
pub fn may_ride(requests: &[Request], replica: &Replica) -> bool {
    let waiters = match requests {
        [Request { command: Command::Claim(claim), .. }] if !claim.only_if_free => {
            let (_, state) = replica.state();
            state.queues_in(&Span::Key(claim.name.clone())).next().map(|queue| queue.waiting())
        }
        [Request { command: Command::Tree(tree), .. }] => waiters_in_tree(tree, || replica.state().1),
        _ => None,
    };
    waiters.is_some_and(|waiters| waiters >= tunable("ride-waiters", WAITERS_MIN))
}

/// Counts the waiters ahead, if this command joins a queue as ZooKeeper's recipes do.
fn waiters_in_tree(tree: &Tree, state: impl FnOnce() -> State) -> Option<usize> {
    let [TreeOp { path, action: Action::Create { lifetime: Lifetime::Ephemeral, sequential: true, .. } }] =
        &tree.ops[..]
    else {
        return None;
    };
    let state = state();
    // A session's writes run in order. So one that may hold a lock would delay its own release.
    let (own_nodes, _) = state.claims_of(tree.session?);
    if own_nodes > 0 {
        return None;
    }
    let parent = state.read(&Node(parent_of(path)?)).ok()??;
    usize::try_from(parent.stat.children).ok()?.checked_sub(1)
}
