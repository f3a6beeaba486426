//! Raises the cluster's feature level when all members support a higher one, and assigns a random
//! instance id to a new cluster. The same entry turns roles on if strangers can reach a founder.
//!
//! While the leader supports a higher level than the cluster uses, the leader polls the members for
//! their levels. All members must answer, including learners, because a silent member may run an
//! older version. If a member is added meanwhile and doesn't support the new level, that member
//! stops and logs which version to install.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_consensus::{AlarmKind, Membership};
use ringfence_core::{
    Command, Revision,
    access::AccessChange,
    levels::{LEVEL_ACCESS, LEVEL_INSTANCE},
};
use ringfence_replica::{Replica, Stopping};
use tokio::time::{Instant, sleep};

use super::{alarms, exposure::Exposure};
use crate::{limits::STATUS_TIMEOUT, proposer::Proposer};

/// How often the leader polls the members. Upgrades take minutes, so polling faster gains nothing.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The polling interval in a new cluster, whose members may not answer yet. It is short because
/// clients' writes are held back until the level is raised.
const POLL_EVERY_WHEN_NEW: Duration = Duration::from_millis(50);

/// The longest that a new cluster holds back writes while it has a leader but no instance id yet.
/// The limit matters if a founding member stops right away: the id isn't set until that member
/// returns, and the other members must serve clients meanwhile. A member that strangers can reach
/// waits without a limit.
const INSTANCE_PATIENCE: Duration = Duration::from_secs(3);

/// How a new cluster begins.
pub struct Beginning {
    /// The founders whose answers it doesn't wait for.
    pub never_ran: BTreeSet<u64>,
    pub first_revision: Option<Revision>,
    /// This member's ports.
    pub exposure: Exposure,
}

/// A summary of the members' answers.
struct Common {
    /// The highest level that all support.
    level: u32,
    /// Strangers can reach one of them.
    is_exposed: bool,
}

/// Returns the task that raises the level. In a new cluster, the task holds back clients' writes
/// until the instance id is set.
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
            await_instance(&*node, &replica, beginning.exposure).await;
            opening.stop();
        };
        tokio::select! {
            biased;
            () = stopping.wait() => opening.stop(),
            _ = futures::future::join(opens, raise(&*node, &replica, &proposer, &beginning)) => {}
        }
    }
}

/// Whether the cluster is new, which means that it still waits for its instance id. A cluster at a
/// level below `LEVEL_INSTANCE` has no id either, but doesn't count as new.
pub fn is_new(replica: &Replica) -> bool {
    replica.instance() == 0 && !(1..LEVEL_INSTANCE).contains(&replica.level())
}

/// Waits until the cluster has its instance id. Gives up if the id isn't going to be set soon.
async fn await_instance(node: &dyn Membership, replica: &Replica, exposure: Exposure) {
    let mut led_since = None;
    while node.level() >= LEVEL_INSTANCE && is_new(replica) {
        led_since = node.leadership().leader.map(|_| led_since.unwrap_or_else(Instant::now));
        if exposure.clients.is_none() && led_since.is_some_and(|since| since.elapsed() >= INSTANCE_PATIENCE) {
            return;
        }
        let _ = tokio::time::timeout(POLL_EVERY_WHEN_NEW, replica.wait_applied(replica.applied() + 1)).await;
    }
}

async fn raise(node: &dyn Membership, replica: &Replica, proposer: &Proposer, beginning: &Beginning) {
    let Beginning { never_ran, first_revision, exposure } = beginning;
    let (mut seen, mut has_warned) = (node.leadership(), false);
    loop {
        tokio::select! {
            biased;
            // A new leader polls the members at once, so that a new cluster's level is raised
            // without delay.
            now = node.leadership_changed(&seen) => seen = now,
            () = sleep(if is_new(replica) { POLL_EVERY_WHEN_NEW } else { POLL_EVERY }) => {}
        }
        if !seen.is_me {
            continue;
        }
        let level = replica.level();
        let is_optional = |id| level == 0 && never_ran.contains(&id);
        let answers = if level < node.level() { common(node, is_optional).await } else { None };
        let is_exposed = answers.as_ref().is_some_and(|answers| answers.is_exposed) || exposure.clients.is_some();
        let common = answers.map_or(level, |answers| answers.level);
        // A restored cluster is new too, and its restore may have been given other addresses.
        let can_close = level == 0 || (level >= LEVEL_ACCESS && is_new(replica) && !replica.rules().enforced);
        let closes = can_close && is_exposed;
        if closes && common < LEVEL_ACCESS {
            if common > 0 && !std::mem::replace(&mut has_warned, true) {
                tracing::error!("a new cluster begins closed, and a founder is too old for that: upgrade it");
            }
            continue;
        }
        // All go into one entry, so that a new cluster's first client finds the final level.
        let (mut requests, mut reached) = (Vec::new(), level);
        if common.max(level) >= LEVEL_INSTANCE && replica.instance() == 0 {
            requests.push(Command::SetInstance { instance: rand::random_range(1..=u64::MAX) }.into());
            requests.extend(first_revision.filter(|_| level == 0).map(|to| Command::AdvanceRevision { to }.into()));
            reached = level.max(LEVEL_INSTANCE);
        }
        if common > reached {
            requests.push(Command::RaiseLevel { level: common }.into());
        }
        requests.extend(closes.then(|| Command::ChangeAccess(AccessChange::Enforce(true)).into()));
        if common > level {
            tracing::info!(
                from = level,
                to = common,
                "all members support a higher level: raising the cluster's feature level"
            );
        }
        // If this fails, the next poll tries again.
        if let Err(error) = proposer.propose_here(requests, &[], None).await {
            tracing::debug!(?error, "the feature level could not be raised now");
        }
    }
}

/// Asks the other members. Returns `None` if a required member doesn't answer.
async fn common(node: &dyn Membership, is_optional: impl Fn(u64) -> bool) -> Option<Common> {
    let own = node.status().id;
    let others = node.members().into_iter().filter(|member| member.id != own);
    let mut answers: FuturesUnordered<_> =
        others.map(|other| async move { (other.id, node.forward_status(other.id, STATUS_TIMEOUT).await) }).collect();
    let mut common = Common { level: node.level(), is_exposed: false };
    while let Some((id, answer)) = answers.next().await {
        if answer.is_err() && is_optional(id) {
            continue;
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(LevelRaisedTooEarly if answer.is_err() => continue);
        let status = answer.ok()?;
        common.level = common.level.min(status.level);
        common.is_exposed |= alarms::has(&status, AlarmKind::Open);
    }
    Some(common)
}
