//! Turns the state in a backup into the first state of a new cluster.
//!
//! The old cluster kept running after the backup, and issued tokens and revisions that the backup
//! doesn't contain. The new cluster must not repeat them. So:
//!
//! - *The revision jumps ahead*, further than the old cluster can have advanced.
//! - *The instance id is cleared*, so that the new cluster draws its own.
//! - *History up to the new revision is compacted*, so a watcher of an old revision gets an error
//!   rather than a silent gap. Keys keep their revisions and expiry times, and claims their tokens.
//! - *Waiting claims are removed.* Granted later, they would have smaller tokens than some that the
//!   old cluster granted. Their clients claim again, and get greater ones.
//! - *Attached sessions end*, for the same reason: their nodes may wait in the queues of recipes.
//! - *Other sessions get their whole TTL*, since their clients couldn't renew them without a
//!   cluster. An expired one stays expired.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::command::{Revision, SessionKind};
use crate::hash::Digest;
use crate::levels::{LEVEL_ETCD, LEVEL_LARGE_TREE, LEVEL_TREE};
use crate::limits::{self, KEY_BYTES_MAX};
use crate::outcome::Reply;
use crate::restore::REVISION_MAX;
use crate::span::below;
use crate::state::State;
use crate::step::Step;
use crate::tree::command::Lifetime;
use crate::tree::path::ROOT_KEY;

/// The highest revision at which a restored cluster may start. It leaves 2^32 revisions below
/// [`REVISION_MAX`].
const FIRST_REVISION_MAX: Revision = REVISION_MAX - (1 << 32);

/// The reason why a revision jump is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadJump {
    /// The jump is 0, which would issue revisions, and thus tokens, a second time.
    #[error("the revision must jump by 1 at least")]
    Zero,
    /// The jump would leave too few revisions for later writes.
    #[error("a jump from revision {revision} by {jump} passes the greatest revision, {FIRST_REVISION_MAX}")]
    TooFar {
        /// The backup's revision.
        revision: Revision,
        /// The requested jump.
        jump: u64,
    },
}

impl State {
    /// Returns the oldest [level](crate::levels) that can hold this state's contents. It is at
    /// least 2, because level 1 has the same file format. A backup names this level, so that older
    /// versions can read it. A restored cluster raises its level again.
    pub fn backup_level(&self) -> u32 {
        // The backup needs level 4 if a node has something that level 3 can't handle: a
        // `ContainerMs` lifetime, a longer key or larger data. Plain leaf nodes have no record, so
        // scan the keys too.
        let data_bytes_max = limits::at(LEVEL_TREE).node_data_bytes_max;
        let mut keys = self.keyspace.scan(&below(ROOT_KEY)).chain(self.keyspace.get(ROOT_KEY));
        if keys.any(|version| version.key().len() > KEY_BYTES_MAX || version.value().len() > data_bytes_max)
            || self.nodes.iter().any(|(_, node)| matches!(node.record.lifetime, Lifetime::ContainerMs(_)))
        {
            return self.level.min(LEVEL_LARGE_TREE);
        }
        let mut replies = self.sessions.iter().flat_map(|(_, session)| session.retries.iter());
        let needs_tree = self.nodes.iter().next().is_some()
            || self.ends.len() > 0
            || replies.any(|(_, first)| matches!(*first.result, Ok(Reply::Tree(_))));
        self.level.min(if needs_tree { LEVEL_TREE } else { LEVEL_ETCD })
    }

    /// Returns a new cluster's first state, with a revision `jump` above this backup's.
    ///
    /// # Errors
    /// See [`BadJump`].
    pub fn restored_from_backup(mut self, jump: u64) -> Result<State, BadJump> {
        let revision = self.keyspace.revision;
        if jump == 0 {
            return Err(BadJump::Zero);
        }
        #[cfg(madsim)]
        let jump = if ringfence_probes::plant!(RestoreWithoutJump) { 1 } else { jump };
        let newest = revision.checked_add(jump).filter(|newest| *newest <= FIRST_REVISION_MAX);
        let newest = newest.ok_or(BadJump::TooFar { revision, jump })?;
        self.instance = 0;
        self.keyspace.revision = newest - 1;
        self.drop_waiters_and_attached();
        self.keyspace.revision = newest;
        self.keyspace.compact(newest);
        let ids: Vec<_> = self.sessions.iter().map(|(id, _)| id).collect();
        #[cfg(madsim)]
        let ids = crate::mistakes::forgotten(ringfence_probes::Bug::RestoreKeepsDeadlines, ids.into_iter());
        for id in ids {
            self.sessions.renew(id, self.clock_ms);
        }
        // Change the hash, so that members can't mistake this state for the backup's.
        self.hash = Digest::default().bytes(b"restored from backup").number(newest).chain(self.hash);
        Ok(self)
    }

    /// Removes waiting claims and attached sessions, in one revision.
    fn drop_waiters_and_attached(&mut self) {
        let before = self.clone();
        let attached = || before.sessions.iter().filter(|(_, session)| session.kind == SessionKind::Attached);
        let waiting = before.queues.from(Bound::Unbounded).flat_map(|(_, queue)| queue.waiters());
        #[cfg(madsim)]
        let waiting = crate::mistakes::forgotten(ringfence_probes::Bug::RestoreKeepsWaiters, waiting);
        let mut step = Step::new(self, 0);
        let (mut draft, mut queues) = (step.draft(), BTreeSet::new());
        for key in waiting.map(|(_, claim)| &claim.key).chain(attached().flat_map(|(_, session)| &session.keys)) {
            step.delete_or_release(&mut draft, key, &mut queues);
        }
        // No waiters are left, so this grants nothing. It only removes empty queues.
        queues.iter().for_each(|name| step.settle(name));
        step.commit(draft);
        attached().for_each(|(id, _)| self.sessions.remove(id));
    }
}
