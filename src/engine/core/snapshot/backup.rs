//! Turns the state in a backup into the first state of a new cluster.
//!
//! The old cluster kept running after the backup, and issued tokens and revisions that the backup
//! doesn't contain. The new cluster must not issue those numbers again. A restore therefore makes
//! these changes:
//!
//! - *The revision jumps ahead*, beyond any revision that the old cluster can have reached.
//! - *The instance id is cleared*, so that the new cluster generates a new id.
//! - *History is compacted up to the new revision*, so a watch from an old revision fails instead
//!   of silently missing events. Keys keep their revisions and expiry times. Claims keep their
//!   tokens.
//! - *Waiting claims are removed.* If such a claim were granted later, its token could be smaller
//!   than a token that the old cluster has granted. The clients claim again, and get greater
//!   tokens.
//! - *Attached sessions end*, for the same reason: their ephemeral nodes may be waiters in a
//!   ZooKeeper lock or election.
//! - *Other sessions get their full TTL again*, since clients couldn't renew sessions while the
//!   cluster was down. An expired session stays expired.
//!
//! The caller then raises the level, and calls [`State::await_unknown_holders`].

use std::collections::BTreeSet;
use std::ops::Bound;

use super::restore::REVISION_MAX;
use crate::command::{Revision, SessionKind};
use crate::hash::Digest;
use crate::levels::{LEVEL_LARGE_TREE, LEVEL_QUOTAS, file_format};
use crate::state::State;
use crate::step::Step;

/// The highest revision at which a restored cluster may start. This leaves room for 2^32 more
/// revisions before [`REVISION_MAX`] is reached.
const FIRST_REVISION_MAX: Revision = REVISION_MAX - (1 << 32);

/// The reason why a revision jump is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadJump {
    /// The jump is 0, so the new cluster would reissue the old cluster's revisions and tokens.
    #[error("the revision must jump by at least 1")]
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
    /// Returns the [level](crate::levels) of a backup. Of the records of later levels, a backup has
    /// only quotas. The restored cluster raises its level again.
    pub fn backup_level(&self) -> u32 {
        self.level.min(LEVEL_LARGE_TREE)
    }

    /// Returns the format of a backup. The last release can read it, unless it has quotas, which
    /// that release would lose.
    pub fn backup_format(&self) -> u32 {
        file_format(if self.rules.quotas.is_empty() { self.backup_level() } else { LEVEL_QUOTAS })
    }

    /// Returns a new cluster's first state, whose revision is the backup's revision plus `jump`.
    ///
    /// # Errors
    /// See [`BadJump`].
    pub fn restored_from_backup(mut self, jump: u64) -> Result<State, BadJump> {
        let revision = self.keyspace.revision;
        if jump == 0 {
            return Err(BadJump::Zero);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(RestoreWithoutJump => let jump = 1);
        let newest = revision.checked_add(jump).filter(|newest| *newest <= FIRST_REVISION_MAX);
        let newest = newest.ok_or(BadJump::TooFar { revision, jump })?;
        self.instance = 0;
        self.keyspace.revision = newest - 1;
        self.drop_waiters_and_attached();
        self.keyspace.revision = newest;
        self.keyspace.compact(newest);
        let ids: Vec<_> = self.sessions.iter().map(|(id, _)| id).collect();
        #[cfg(madsim)]
        ringfence_probes::plant!(RestoreKeepsDeadlines => let ids = Vec::new());
        for id in ids {
            self.sessions.renew(id, self.clock_ms);
        }
        // Change the hash, so that members can't mistake the restored state for the state in the
        // backup.
        self.hash = Digest::default().bytes(b"restored from backup").number(newest).chain(self.hash);
        Ok(self)
    }

    /// Removes waiting claims and attached sessions, in one revision.
    fn drop_waiters_and_attached(&mut self) {
        let before = self.clone();
        let attached = || before.sessions.iter().filter(|(_, session)| session.kind == SessionKind::Attached);
        let waiting = before.queues.from(Bound::Unbounded).flat_map(|(_, queue)| queue.waiters());
        #[cfg(madsim)]
        let waiting = waiting.filter(|_| !ringfence_probes::plant!(RestoreKeepsWaiters));
        let mut step = Step::new(self, 0);
        let (mut draft, mut queues) = (step.draft(), BTreeSet::new());
        for key in waiting.map(|(_, claim)| &claim.key).chain(attached().flat_map(|(_, session)| session.keys.iter())) {
            step.delete_or_release(&mut draft, key, &mut queues);
        }
        // No waiters are left, so `settle` grants nothing here. It only removes empty queues.
        queues.iter().for_each(|name| step.settle(name));
        step.commit(draft);
        attached().for_each(|(id, _)| self.sessions.remove(id));
    }
}
