//! Raises the cluster's feature level when all members support a higher one, and assigns a random
//! instance id to a new cluster. A restored cluster gets its id, and so serves, once most of its
//! members are voters.
//!
//! While the leader supports a higher level than the cluster uses, the leader polls the members for
//! their levels. All members must answer, including learners, because a silent member may run an
//! older version. If a member is added meanwhile and doesn't support the new level, that member
//! stops and logs which version to install.
//!
//! No member serves below [`LEVEL_SERVED_MIN`], so a leader raises an older cluster that far even
//! if members are silent. Raft counts only the votes of members that support that level.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_consensus::Membership;
use ringfence_core::{
    Command, Revision,
    levels::{LEVEL_CALLS, LEVEL_INSTANCE},
};
use ringfence_replica::{Replica, Stopping};
use tokio::time::{Instant, sleep};

use crate::{limits::STATUS_TIMEOUT, proposer::Proposer};

/// Writes and linearizable reads wait until this member has applied this level.
pub const LEVEL_SERVED_MIN: u32 = LEVEL_CALLS;

/// How often the leader polls the members. Upgrades take minutes, so polling faster gains nothing.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The polling interval in a new cluster, whose members may not answer yet. It is short because
/// clients' writes are held back until the level is raised.
const POLL_EVERY_WHEN_NEW: Duration = Duration::from_millis(50);

/// How long the leader of a new cluster waits for a silent founder, before it begins at
/// [`LEVEL_SERVED_MIN`].
const FOUNDER_PATIENCE: Duration = Duration::from_secs(3);

/// How a new cluster begins.
pub struct Beginning {
    /// The founders whose answers it doesn't wait for.
    pub never_ran: BTreeSet<u64>,
    /// Reads the first revision from the clock.
    pub first_revision: Option<fn() -> Revision>,
}

/// Returns the task that raises the level. It holds back clients' writes until the cluster has its
/// instance id and [`LEVEL_SERVED_MIN`].
pub fn run(
    node: Arc<dyn Membership>,
    replica: Arc<Replica>,
    proposer: Proposer,
    beginning: Beginning,
    stopping: Stopping,
) -> impl Future<Output = ()> {
    let opening = proposer.hold_writes();
    async move {
        let opens = async {
            until_served(&*node, &replica).await;
            opening.stop();
        };
        tokio::select! {
            biased;
            () = stopping.wait() => opening.stop(),
            _ = futures::future::join(opens, raise(&*node, &replica, &proposer, &beginning)) => {}
        }
    }
}

/// The lowest level at which this member serves. Tests imitate versions that support less.
fn level_min(node: &dyn Membership) -> u32 {
    node.level().min(LEVEL_SERVED_MIN)
}

/// Whether the cluster was restored, and doesn't serve yet because the loss of a minority's disks
/// would lose its writes. The entry with the instance id follows the change of voters in the log,
/// so its commit proves the majority, and nobody counts again.
pub(super) fn awaits_voters(node: &dyn Membership, replica: &Replica) -> bool {
    if !replica.is_newly_restored() {
        return false;
    }
    let members = node.members();
    2 * members.iter().filter(|member| member.voter).count() <= members.len()
}

/// Waits until this member has applied the instance id and [`LEVEL_SERVED_MIN`].
pub(super) async fn until_served(node: &dyn Membership, replica: &Replica) {
    loop {
        let applied = replica.applied();
        if replica.level() >= level_min(node) && !replica.is_new() {
            return;
        }
        let _ = tokio::time::timeout(POLL_EVERY_WHEN_NEW, replica.wait_applied(applied + 1)).await;
    }
}

async fn raise(node: &dyn Membership, replica: &Replica, proposer: &Proposer, beginning: &Beginning) {
    let Beginning { never_ran, first_revision } = beginning;
    let mut seen = node.leadership();
    let mut polled_since = None;
    loop {
        let is_urgent = replica.is_new() || replica.level() < level_min(node);
        tokio::select! {
            biased;
            // A new leader polls the members at once, so that a new cluster's level is raised
            // without delay.
            now = node.leadership_changed(&seen) => (seen, polled_since) = (now, None),
            () = sleep(if is_urgent { POLL_EVERY_WHEN_NEW } else { POLL_EVERY }) => {}
        }
        if !seen.is_me || awaits_voters(node, replica) {
            continue;
        }
        let level = replica.level();
        // Earlier versions served at level 0 beside a silent founder.
        let is_founding = level == 0 && replica.revision() == 0;
        let since = *polled_since.get_or_insert_with(Instant::now);
        let supported = match level >= node.level() || (level < level_min(node) && !is_founding) {
            true => None,
            false => common(node, |id| is_founding && never_ran.contains(&id)).await,
        };
        let common = match supported {
            Some(common) => common,
            None if is_founding && since.elapsed() < FOUNDER_PATIENCE => continue,
            None => level.max(level_min(node)),
        };
        // All go into one entry, so that a new cluster's first client finds the final level.
        let (mut requests, mut reached) = (Vec::new(), level);
        if common.max(level) >= LEVEL_INSTANCE && replica.instance() == 0 {
            requests.push(Command::SetInstance { instance: rand::random_range(1..=u64::MAX) }.into());
            let first_revision = first_revision.filter(|_| is_founding);
            requests.extend(first_revision.map(|now| Command::AdvanceRevision { to: now() }.into()));
            reached = level.max(LEVEL_INSTANCE);
        }
        if common > reached {
            requests.push(Command::RaiseLevel { level: common }.into());
        }
        if common > level {
            tracing::info!(from = level, to = common, "raising the cluster's feature level");
        }
        // If this fails, the next poll tries again.
        if let Err(error) = proposer.propose_here(requests, &[], None).await {
            tracing::debug!(?error, "the feature level could not be raised now");
        }
    }
}

/// Finds the highest level that all members support; `None` if a required one is silent.
async fn common(node: &dyn Membership, is_optional: impl Fn(u64) -> bool) -> Option<u32> {
    let own = node.status().id;
    let others = node.members().into_iter().filter(|member| member.id != own);
    let mut answers: FuturesUnordered<_> =
        others.map(|other| async move { (other.id, node.forward_status(other.id, STATUS_TIMEOUT).await) }).collect();
    let mut common = Some(node.level());
    while let Some((id, answer)) = answers.next().await {
        if answer.is_err() && is_optional(id) {
            continue;
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(LevelRaisedTooEarly if answer.is_err() => continue);
        // A member that is still starting reports no level.
        let status = answer.ok().filter(|status| status.level > 0);
        common = common.zip(status).map(|(level, status)| level.min(status.level));
    }
    common
}
