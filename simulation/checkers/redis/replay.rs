//! The changes of each Redis key in the log, and the calls that could have caused those changes.

use std::{collections::BTreeMap, ops::Range};

use super::model::{self, Clock};
use crate::{
    checkers::facts::{Facts, time},
    history::{
        Time,
        redis::{Call, Command, Outcome, Reply, Stored},
    },
};

/// One applied entry.
#[derive(Clone, Copy)]
pub(super) struct Point {
    pub index: u64,
    /// The time at which the first replica applied it.
    pub at: Time,
    pub clock_ms: u64,
}

/// One change of one key.
pub(super) struct Change<'a> {
    /// The position of the change's entry in [`Replay::log`].
    pub position: usize,
    pub before: Option<&'a Stored>,
    pub after: Option<&'a Stored>,
    /// True if the change deleted an expired key.
    pub is_expiry: bool,
}

pub(super) struct Replay<'a> {
    pub log: Vec<Point>,
    pub changes: BTreeMap<&'a str, Vec<Change<'a>>>,
}

impl<'a> Replay<'a> {
    pub fn of(facts: &Facts<'a>) -> Self {
        let point = |(index, at)| Some(Point { index, at, clock_ms: facts.history.entries.get(&index)?.clock_ms? });
        let log: Vec<Point> = facts.applications().filter_map(point).collect();
        let mut changes: BTreeMap<&str, Vec<Change<'_>>> = BTreeMap::new();
        for state in &facts.history.redis.states {
            let Ok(position) = log.binary_search_by_key(&state.index, |point| point.index) else { continue };
            let changes = changes.entry(&state.key).or_default();
            let (before, after) = (changes.last().and_then(|last| last.after), state.stored.as_ref());
            let is_expiry = after.is_none() && before.is_some_and(|key| key.end_ms <= log[position].clock_ms);
            changes.push(Change { position, before, after, is_expiry });
        }
        Self { log, changes }
    }

    pub fn changes_of(&self, key: &str) -> &[Change<'a>] {
        self.changes.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the positions of the entries that were applied while the call could take effect.
    pub fn window(&self, call: &Call) -> Range<usize> {
        self.between(call.start, if call.outcome == Outcome::Unknown { Time::MAX } else { call.end })
    }

    /// Returns true if the call can have made this change.
    pub fn explains(&self, call: &Call, change: &Change<'_>) -> bool {
        let window = self.window(call);
        let is_possible = window.contains(&change.position) && !change.is_expiry;
        is_possible
            && self.fits(call, (change.before, change.after), window.start..change.position + 1, change.position)
    }

    /// Returns true if the call can be explained as a read: at some point during the call, the key
    /// had a state in which the command returns this reply and changes nothing.
    pub fn is_read(&self, call: &Call) -> bool {
        let window = self.window(call);
        if let (Command::Exec { from, .. }, Outcome::Replied(Reply::Aborted)) = (&call.command, &call.outcome) {
            let watched = self.between(*from, call.end);
            return self.changes_of(&call.key).iter().any(|change| watched.contains(&change.position));
        }
        let after_entries = (window.start.saturating_sub(1)..window.end).map(|at| (at, self.state(&call.key, at)));
        // A read that shares a transaction with a write takes effect in the middle of an entry.
        let changes = self.changes_of(&call.key).iter().filter(|change| window.contains(&change.position));
        let mut states = after_entries.chain(changes.map(|change| (change.position, change.after)));
        states.any(|(position, key)| self.fits(call, (key, key), window.clone(), position))
    }

    /// Describes the key and the clock around a call.
    pub fn describe(&self, call: &Call) -> String {
        let window = self.window(call);
        let first = self.state(&call.key, window.start.saturating_sub(1));
        let changes = self.changes_of(&call.key).iter().filter(|change| window.contains(&change.position));
        let changes = changes.take(4).map(|change| {
            let Point { at, clock_ms, .. } = self.log[change.position];
            format!("\nat {} (clock {clock_ms}) it became {:?}", time(at), change.after)
        });
        let clocks = match &self.log[window.clone()] {
            [] => "no entry was applied during the call".to_owned(),
            all => format!("the clock went from {} to {}", all[0].clock_ms, all[all.len() - 1].clock_ms),
        };
        format!("{clocks}; the key was {first:?}{}", changes.collect::<String>())
    }

    /// Returns true if the call turns the first state into the second at this position of the log.
    /// If the call read the clock, that time must come from one of the `fresh` entries, since the
    /// clock of an older entry can be arbitrarily far behind.
    fn fits(
        &self,
        call: &Call,
        states: (Option<&Stored>, Option<&Stored>),
        fresh: Range<usize>,
        position: usize,
    ) -> bool {
        let reply = match &call.outcome {
            Outcome::Replied(reply) => Some(reply),
            Outcome::Unknown => None,
            Outcome::Refused(_) => return false,
        };
        let applied_ms = self.log[position].clock_ms;
        let read_ms = model::clock_read(&call.command, reply, states, applied_ms);
        let is_fresh = |read_ms| self.log[fresh].binary_search_by_key(&read_ms, |point| point.clock_ms).is_ok();
        if !read_ms.is_none_or(is_fresh) {
            return false;
        }
        let (expected, after) =
            model::run(&call.command, states.0, Clock { read_ms: read_ms.unwrap_or(0), applied_ms });
        model::is_same(after.as_ref(), states.1)
            && reply.is_none_or(|reply| *reply == expected)
            && self.is_as_watched(call, states.0)
    }

    /// Returns false only for an `EXEC` whose `WATCH` can't have seen the key in this state.
    fn is_as_watched(&self, call: &Call, key: Option<&Stored>) -> bool {
        let Command::Exec { from, until, .. } = call.command else { return true };
        let watched = self.between(from, until);
        (watched.start.saturating_sub(1)..watched.end).any(|position| self.state(&call.key, position) == key)
    }

    fn between(&self, from: Time, until: Time) -> Range<usize> {
        self.log.partition_point(|point| point.at < from)..self.log.partition_point(|point| point.at <= until)
    }

    /// Returns a key's state after the entry at this position.
    fn state(&self, key: &str, position: usize) -> Option<&'a Stored> {
        let changes = self.changes_of(key);
        changes[..changes.partition_point(|change| change.position <= position)].last()?.after
    }
}
