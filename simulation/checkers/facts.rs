//! Facts about a history that several checkers need, computed once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::history::{Action, Answer, Call, Ended, History, Mode, Server, Time, Version};
use crate::report::words;

/// One claim on a lock, from its creation to its end in the log.
#[derive(Clone, Debug)]
pub(crate) struct Claim<'a> {
    pub name: &'a str,
    pub session: u64,
    /// The claim's key, if the log has it.
    pub key: Option<&'a str>,
    /// The claim's mode, if the log or a call specifies the mode.
    pub mode: Option<Mode>,
    /// The index of the entry that made the claim an owner.
    pub granted: Option<u64>,
    /// The index of the entry that ended the claim.
    pub ended: Option<u64>,
    /// The revision that deleted the claim's key.
    pub deleted: Option<u64>,
}

/// A period in which the state's clock stood still.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockStop {
    /// The clock's reading, in milliseconds.
    pub clock_ms: u64,
    pub from: Time,
    pub until: Time,
}

/// The clock counts as stopped if it doesn't advance for this long. While sessions exist, the
/// leader advances the clock with a timestamped entry each second.
const CLOCK_STANDS_MIN: Time = 1_500_000_000;

pub(crate) struct Facts<'a> {
    pub history: &'a History,
    /// The time at which any replica first applied each entry.
    applied: BTreeMap<u64, Time>,
    /// Like `applied`, but only the times that replicas reported. Omits the times that
    /// `fill_granted` infers.
    told: BTreeMap<u64, Time>,
    /// All versions of all keys in log order, each with the index of the entry that wrote it.
    pub versions: Vec<(u64, &'a Version)>,
    /// The versions of each key, oldest first.
    pub by_key: BTreeMap<&'a str, Vec<&'a Version>>,
    /// Index of the entry that made each revision.
    pub made_in: BTreeMap<u64, u64>,
    /// The claims, by token.
    pub claims: BTreeMap<u64, Claim<'a>>,
    /// The newest applied revision over time, as pairs of a time and a revision. Times and
    /// revisions both ascend.
    newest: Vec<(Time, u64)>,
}

impl<'a> Facts<'a> {
    pub fn of(history: &'a History) -> Self {
        let mut applied = BTreeMap::new();
        for one in history.applied.iter().filter(|one| !one.installed) {
            let first: &mut Time = applied.entry(one.index).or_insert(one.at);
            *first = one.at.min(*first);
        }
        for (index, at) in &history.known {
            applied.entry(*index).or_insert(*at);
        }
        let told = applied.clone();
        let mut facts = Self {
            history,
            applied,
            told,
            versions: Vec::new(),
            by_key: BTreeMap::new(),
            made_in: BTreeMap::new(),
            claims: BTreeMap::new(),
            newest: Vec::new(),
        };
        for (&index, entry) in &history.entries {
            for version in &entry.changes {
                facts.versions.push((index, version));
                facts.by_key.entry(&version.key).or_default().push(version);
                facts.made_in.entry(version.revision).or_insert(index);
            }
            for revision in &entry.advanced {
                facts.made_in.entry(*revision).or_insert(index);
            }
        }
        facts.fill_claims();
        facts.fill_granted();
        facts.fill_newest();
        facts
    }

    /// Infers when entries were applied, if no replica reported it. When a client received a grant,
    /// the granting entry and all earlier entries must already have been applied.
    fn fill_granted(&mut self) {
        if self.history.known.is_empty() {
            return;
        }
        let granted = |(call, token): (&Call, u64)| Some((call.end, self.claims.get(&token)?.granted?));
        let mut granted: Vec<(Time, u64)> = acquired(self.history).filter_map(granted).collect();
        granted.sort_unstable();
        let mut newest = 0;
        for (at, index) in granted {
            for entry in (newest + 1)..=index {
                let first = self.applied.entry(entry).or_insert(at);
                *first = at.min(*first);
            }
            newest = index.max(newest);
        }
    }

    fn fill_newest(&mut self) {
        let made = self.made_in.iter().filter_map(|(revision, index)| Some((self.applied_at(*index)?, *revision)));
        let mut made: Vec<(Time, u64)> = made.collect();
        made.sort_unstable();
        for (at, revision) in made {
            match self.newest.last_mut() {
                Some((_, newest)) if *newest >= revision => {}
                Some((then, newest)) if *then == at => *newest = revision,
                _ => self.newest.push((at, revision)),
            }
        }
    }

    fn fill_claims(&mut self) {
        let history = self.history;
        for (&index, entry) in &history.entries {
            for (name, session, token, mode) in &entry.claimed {
                // Keep the first claim with this token, even if the token is wrongly issued again.
                self.claim(name, *session, *token).mode.get_or_insert(*mode);
            }
            for (name, session, token) in &entry.granted {
                self.claim(name, *session, *token).granted.get_or_insert(index);
            }
            for (name, session, token) in &entry.ended {
                self.claim(name, *session, *token).ended.get_or_insert(index);
            }
        }
        for (call, token) in acquired(history) {
            if let Action::Acquire { lock, mode, .. } = &call.action
                && let Some(claim) = self.claims.get_mut(&token).filter(|claim| claim.name == lock)
            {
                claim.mode = claim.mode.or(Some(*mode));
            }
        }
        self.fill_deletions();
    }

    /// Finds each claim's key, and the revision that deleted the key. The key has the lock's name
    /// as its prefix, and was written in the revision that equals the claim's token.
    fn fill_deletions(&mut self) {
        let mut key_of = BTreeMap::new();
        for (_, version) in &self.versions {
            match self.claims.get_mut(&version.revision) {
                Some(claim) if version.value.is_some() && under(&version.key, claim.name) => {
                    claim.key = Some(&version.key);
                    key_of.insert(version.key.as_str(), version.revision);
                }
                _ if version.value.is_none() => {
                    let token = key_of.remove(version.key.as_str());
                    if let Some(claim) = token.and_then(|token| self.claims.get_mut(&token)) {
                        claim.deleted = Some(version.revision);
                    }
                }
                _ => {}
            }
        }
    }

    fn claim(&mut self, name: &'a str, session: u64, token: u64) -> &mut Claim<'a> {
        let new = Claim { name, session, key: None, mode: None, granted: None, ended: None, deleted: None };
        self.claims.entry(token).or_insert(new)
    }

    /// Returns when an entry was first applied, if that was observed.
    pub fn applied_at(&self, index: u64) -> Option<Time> {
        self.applied.get(&index).copied()
    }

    /// Returns the time at which an entry was first applied. If that is unknown, returns the end
    /// time of the simulation.
    pub fn shown_at(&self, index: u64) -> Time {
        self.applied_at(index).unwrap_or(self.history.end)
    }

    /// Returns the time at which a revision was first applied, if the log has the revision.
    pub fn made_at(&self, revision: u64) -> Option<Time> {
        self.made_in.get(&revision).map(|index| self.shown_at(*index))
    }

    /// Returns a time by which the entry with index `ended` had removed its claims. If that is
    /// unknown, returns the end time of the simulation. Ignores times inferred from grants, since a
    /// bug may have given a client its grant too early.
    pub fn gone_at(&self, ended: u64) -> Time {
        self.told.get(&ended).copied().unwrap_or(self.history.end)
    }

    /// Returns each entry's index and the time at which the entry was first applied, in log order.
    pub fn applications(&self) -> impl Iterator<Item = (u64, Time)> + '_ {
        self.applied.iter().map(|(index, at)| (*index, *at))
    }

    /// Returns the newest revision that any replica had applied at this time, or `None` if the
    /// history doesn't record when entries were applied.
    pub fn newest_at(&self, at: Time) -> Option<u64> {
        if self.newest.is_empty() {
            return None;
        }
        let behind = self.newest.partition_point(|(then, _)| *then <= at);
        Some(behind.checked_sub(1).map_or(0, |last| self.newest[last].1))
    }

    /// Returns the longest period between `from` and `to` during which the state's clock stood
    /// still although entries were applied. Returns `None` if the clock kept running, or if no
    /// replica reports the clock.
    pub fn clock_stood(&self, from: Time, to: Time) -> Option<ClockStop> {
        let mut longest: Option<ClockStop> = None;
        let mut stop: Option<ClockStop> = None;
        for (index, entry) in &self.history.entries {
            let (Some(clock_ms), Some(at)) = (entry.clock_ms, self.applied_at(*index)) else { continue };
            if at > to {
                break;
            }
            match &mut stop {
                Some(stop) if stop.clock_ms == clock_ms => stop.until = at,
                _ => stop = Some(ClockStop { clock_ms, from: at, until: at }),
            }
            longest = longest.into_iter().chain(stop).max_by_key(|stop| stop.until.saturating_sub(stop.from.max(from)));
        }
        longest.filter(|stop| stop.until.saturating_sub(stop.from.max(from)) > CLOCK_STANDS_MIN)
    }

    /// Returns the state's clock after the last entry that was applied by this time.
    pub fn clock_at(&self, at: Time) -> Option<u64> {
        let was_applied = |index: u64| self.applied_at(index).is_some_and(|then| then <= at);
        self.history.entries.iter().rev().find_map(|(index, entry)| entry.clock_ms.filter(|_| was_applied(*index)))
    }

    /// The leader at this moment, if one was observed.
    pub fn leader_at(&self, at: Time) -> Option<Server> {
        let leaders = self.history.leaders.iter().filter(|led| led.from <= at);
        leaders.max_by_key(|led| led.term).map(|led| led.server)
    }

    /// Returns the revision at which the final read of the keyspace happened. Watchers that were
    /// still open at the end waited for this revision, but not for later revisions. Later revisions
    /// can exist, because a server that was waiting for a leader may still propose a write whose
    /// caller has given up.
    pub fn last_revision(&self) -> u64 {
        if self.history.last_revision == 0 { u64::MAX } else { self.history.last_revision }
    }

    /// Returns the value that a key had at `revision`, and the revision that wrote this value.
    pub fn value_at(&self, key: &str, revision: u64) -> Option<(&'a str, u64)> {
        let versions = self.by_key.get(key)?;
        let behind = versions.partition_point(|version| version.revision <= revision);
        let version = versions[behind.checked_sub(1)?];
        Some((version.value.as_deref()?, version.revision))
    }

    /// Returns the token of an election's leader at `revision`. The leader is the oldest claim that
    /// exists at that revision.
    pub fn elected_at(&self, election: &str, revision: u64) -> Option<u64> {
        let is_there = |claim: &Claim<'_>| claim.deleted.is_none_or(|deleted| deleted > revision);
        let mut there = self.claims.range(..=revision).filter(|(_, claim)| claim.name == election && is_there(claim));
        there.next().map(|(token, _)| *token)
    }

    /// The value of a claim at a revision.
    pub fn announced_at(&self, token: u64, revision: u64) -> Option<&'a str> {
        Some(self.value_at(self.claims.get(&token)?.key?, revision)?.0)
    }

    /// Returns an upper bound for the compacted revision at time `at`, based on the compaction
    /// calls that had begun by then, and on the leader's own compactions.
    pub fn compacted_by(&self, at: Time) -> u64 {
        let calls =
            self.history.calls.iter().filter(|call| call.start <= at && !matches!(call.ended, Ended::Refused(_)));
        let revisions = calls.filter_map(|call| match call.action {
            Action::Compact { revision } => Some(revision),
            _ => None,
        });
        let by_leader = self.history.shortened.iter().filter(|(then, _)| *then <= at).map(|(_, revision)| *revision);
        revisions.chain(by_leader).max().unwrap_or_default()
    }

    /// Returns the sessions that were opened in or after an entry that ended them.
    pub fn reopened(&self) -> BTreeSet<u64> {
        let (mut ended, mut reopened) = (BTreeSet::new(), BTreeSet::new());
        for entry in self.history.entries.values() {
            ended.extend(entry.expired.iter().chain(&entry.closed).copied());
            reopened.extend(entry.alive.iter().map(|(session, _)| *session).filter(|session| ended.contains(session)));
        }
        reopened
    }

    /// Returns, in sorted order, every key that starts with `prefix` and was ever written.
    pub fn keys_under<'s>(&'s self, prefix: &'s str) -> impl Iterator<Item = &'a str> + 's {
        let later = self.by_key.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        later.map(|(key, _)| *key).take_while(move |key| key.starts_with(prefix))
    }
}

/// Returns true if the key starts with the lock's name and a slash.
fn under(key: &str, name: &str) -> bool {
    key.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns the successful acquire calls, each with the token that it received.
pub(super) fn acquired(history: &History) -> impl Iterator<Item = (&Call, u64)> {
    history.calls.iter().filter_map(|call| match (&call.action, &call.ended) {
        (Action::Acquire { .. }, Ended::Ok(Answer::Token { token })) => Some((call, *token)),
        _ => None,
    })
}

/// Describes a call for a report.
pub(super) fn say(call: &Call) -> String {
    let (action, ended) = (words::action(&call.action), words::ended(&call.ended));
    format!("client {}: {action} → {ended} (from {} to {})", call.client, time(call.start), time(call.end))
}

/// Formats a time as the report does.
pub(super) fn time(at: Time) -> String {
    format!("{}.{:06} s", at / 1_000_000_000, at / 1_000 % 1_000_000)
}
