//! Records the entries that replicas apply.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use ringfence_core::{
    Grant, KeyVersion, Outcome, Refusal, Reply, SessionId, State,
    levels::LEVEL_ETCD,
    query::{Session, Stats, StatsAnswer},
};
use ringfence_probes::{
    effects::{self, Effects},
    hooks::Happening,
    voters,
};
use ringfence_replica::{Observer, Replica};

use super::{World, difference, first_states::Replicated};
use crate::{
    history::{Applied, Entry, Mode, Version, text},
    schedule::limits::HISTORY_BYTES,
};

/// A session with less time left than this is about to expire.
const NEAR_END_MS: u64 = 300;
/// The trial snapshots are at least this many entries apart.
const SNAPSHOT_GAP_MIN: u64 = 32;
/// About half as many trial snapshots are taken while the log doubles its length.
const SNAPSHOTS_PER_DOUBLING: u64 = 8;

/// Records the entries that one replica applies, until its server stops.
pub(super) struct ReplicaObserver {
    pub(super) world: World,
    pub(super) server: u64,
    pub(super) life: u32,
    /// A weak reference, since the replica holds its observers.
    pub(super) replica: Weak<Replica>,
    pub(super) members: Mutex<Arc<str>>,
}

impl ReplicaObserver {
    /// Records that the replica reached this state by applying this entry or, without an outcome,
    /// by installing a snapshot. Returns the state's statistics.
    fn reached(&self, index: u64, state: &State, outcome: Option<&Outcome>) -> StatsAnswer {
        let (server, life, installed) = (self.server, self.life, outcome.is_none());
        let stats = state.read(&Stats).unwrap_or_default();
        let (hash, revision) = (stats.hash, stats.revision);
        let recorder = self.world.recorder();
        recorder.applied(Applied { server, life, at: recorder.now(), index, hash, revision, installed });
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(changed) = voters::take_members() {
            *members = changed.into();
        }
        let own = Replicated { server, state: state.clone(), members: members.clone(), outcome: outcome.cloned() };
        self.compare(index, &Arc::new(own));
        stats
    }

    /// Compares this replica with the first one at this index, or now and then with its own
    /// snapshot.
    fn compare(&self, index: u64, own: &Arc<Replicated>) {
        let first = self.world.inner().states.first(index, own);
        // A snapshot's cost grows with the state, so the gaps grow too.
        let is_due = index.is_multiple_of((index / SNAPSHOTS_PER_DOUBLING).next_power_of_two().max(SNAPSHOT_GAP_MIN));
        let is_unusual = |outcome| self.world.inner().states.has_rare_reply(outcome);
        let (other, what) = match first {
            Some(first) => (first.server, difference::between(own, &first)),
            None if is_due || own.outcome.as_ref().is_some_and(is_unusual) => {
                (own.server, difference::after_snapshot(own))
            }
            None => return,
        };
        if !what.is_empty() {
            self.world.inner().states.differences += 1;
            self.world.recorder().difference(index, (own.server, other), what);
        }
    }
}

impl Observer for ReplicaObserver {
    fn applied(&self, index: u64, outcome: &Outcome) {
        let effects = effects::take();
        let voters = voters::take();
        if index == 0 && !outcome.replies.is_empty() {
            // Ignore this report. It comes from a planted bug that reports an entry before the
            // entry is applied.
            return;
        }
        let state = self.replica.upgrade().map(|replica| replica.state().1).unwrap_or_default();
        let stats = self.reached(index, &state, Some(outcome));
        let recorder = self.world.recorder();
        if recorder.is_news(index) {
            let granted = !outcome.granted.is_empty();
            let news = entry(outcome, effects);
            let is_alive = |(id, _): &&(u64, u64)| state.read(&Session(SessionId(*id))).is_ok();
            let alive = news.opened.iter().filter(is_alive).copied().collect();
            let remaining = |id: &u64| Some((*id, state.read(&Session(SessionId(*id))).ok()?.remaining_ms));
            let touched = news
                .opened
                .iter()
                .map(|(id, _)| id)
                .chain(&news.renewed)
                .chain(news.attached.iter().map(|(id, ..)| id));
            let remaining_ms = touched.filter_map(remaining).collect();
            let (clock_ms, next_deadline_ms) = (Some(stats.clock_ms), stats.next_deadline_ms);
            recorder.entry(index, Entry { clock_ms, alive, remaining_ms, next_deadline_ms, ..news });
            self.world.record_commit(self.server, index);
            if outcome.compacted.is_some() && self.world.plan().limits.contains_key(HISTORY_BYTES) {
                let now = recorder.now();
                recorder.add(|history| history.shortened.push((now, stats.compacted)));
            }
            if self.world.plan().redis {
                self.world.inner().redis_keys.follow(recorder, index, outcome, &state);
            }
            if let Some(groups) = voters {
                recorder.voters(index, groups);
            }
            if granted {
                self.world.emit(self.server, Happening::Granted);
            }
            if stats.next_deadline_ms.is_some_and(|deadline_ms| deadline_ms < stats.clock_ms + NEAR_END_MS) {
                self.world.emit(self.server, Happening::SessionNearEnd);
            }
        }
    }

    fn installed(&self, index: u64, state: &State) {
        self.reached(index, state, None);
    }
}

/// Observes a replica of another cluster, and keeps its effects out of the history.
pub(super) struct Unrecorded;

impl Observer for Unrecorded {
    fn applied(&self, _: u64, _: &Outcome) {
        drop((effects::take(), voters::take(), voters::take_members()));
    }

    fn installed(&self, _: u64, _: &State) {
        drop(voters::take_members());
    }
}

/// Builds a history entry from an outcome, plus `effects`, which holds what the outcome doesn't
/// report.
fn entry(outcome: &Outcome, effects: Effects) -> Entry {
    let events = outcome.changes.iter().flat_map(|change| &change.events);
    let versions: Vec<KeyVersion> = events.map(ringfence_core::Event::version).collect();
    let grants =
        |grants: &[Grant]| grants.iter().map(|grant| (text(&grant.name), grant.session.0, grant.token)).collect();
    let replies = || outcome.replies.iter().filter_map(|reply| reply.as_ref().ok());
    let opened = replies().filter_map(|reply| match reply {
        Reply::SessionOpened { id, ttl_ms } => Some((id.0, *ttl_ms)),
        _ => None,
    });
    let advanced = replies().filter_map(|reply| match reply {
        Reply::RevisionAdvanced { revision } => Some(*revision),
        Reply::Tree(reply) => Some(reply.revision),
        // Raising the level creates revision 1, if the state has no revision yet.
        Reply::LevelRaised { level: LEVEL_ETCD.. } => Some(1),
        _ => None,
    });
    let needed = outcome.replies.iter().filter_map(|reply| match reply {
        Err(Refusal::LevelTooLow { needed, .. }) => Some(*needed),
        _ => None,
    });
    let mut claimed: Vec<_> = replies().filter_map(claimed).collect();
    for claim in versions.iter().filter_map(claimed_by_put) {
        if claimed.iter().all(|(_, _, token, _)| *token != claim.2) {
            claimed.push(claim);
        }
    }
    Entry {
        changes: versions.iter().map(Version::from).collect(),
        advanced: advanced.collect(),
        expired: outcome.expired.iter().map(|id| id.0).collect(),
        opened: opened.collect(),
        granted: grants(&outcome.granted),
        ended: grants(&outcome.ended),
        claimed,
        renewed: effects.renewed,
        closed: effects.closed,
        permits: effects.permits.into_iter().map(|(name, permits)| (text(&name), permits)).collect(),
        rules: effects.rules,
        attached: effects.attached,
        needed: needed.max(),
        level: outcome.level,
        stamp_ms: effects.stamp_ms,
        versions: versions.into_iter().filter(|version| !version.deleted).collect(),
        ..Entry::default()
    }
}

/// Returns the claim that a transaction made by creating this key, if the key is a new claim.
fn claimed_by_put(version: &KeyVersion) -> Option<(String, u64, u64, Mode)> {
    let is_new = version.claim && version.create_revision == version.mod_revision;
    let key = text(&version.key);
    let (name, _) = key.rsplit_once('/').filter(|_| is_new)?;
    Some((name.to_owned(), version.session?.0, version.mod_revision, Mode::Exclusive))
}

/// Returns the claim that a reply reports, whether the claim is new or was requested again.
fn claimed(reply: &Reply) -> Option<(String, u64, u64, Mode)> {
    let Reply::Claimed(claim) = reply else { return None };
    let mode = match claim.mode {
        ringfence_core::Mode::Exclusive => Mode::Exclusive,
        ringfence_core::Mode::Shared => Mode::Shared,
        ringfence_core::Mode::Semaphore(permits) => Mode::Permits(permits),
    };
    Some((text(&claim.name), claim.session.0, claim.token, mode))
}
