//! The overlay: a job's reads and uncommitted writes, on top of one snapshot of the state.
//!
//! Invariant: the caller's permission on a key is checked before the job learns anything about the
//! key.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use ringfence_core::{PutEnd, Revision, Span, State, limits::KEY_BYTES_MAX, query::StatsAnswer};
use ringfence_service::authorization::Need;

use crate::{
    budget::{Budget, Exceeded},
    changes::{Changes, Slot, Version, Versions},
    glob,
    limits::{KEYS_MAX, TTL_MS_MAX},
    reply::{Error, WRONG_TYPE},
    subscribers::{CHANNELS, Subscribers},
    value::{Collection, Value},
};

/// Returns the state's key for a name in a database.
pub fn key_of(database: u8, name: &[u8]) -> Bytes {
    [format!("redis/{database}/").as_bytes(), name].concat().into()
}

/// Checks that a key, including its prefix, isn't too long for the state.
pub fn check_length(key: &[u8]) -> Result<(), Error> {
    match key.len().saturating_sub(KEY_BYTES_MAX) {
        0 => Ok(()),
        excess => Err(Error::new(format!("ERR the name of the key or channel is {excess} bytes too long"))),
    }
}

/// The reason why a whole job is aborted at once. A script can't catch such an abort.
#[derive(Clone, Debug)]
pub enum Halt {
    Forbidden(Need),
    Exceeded(Exceeded),
    /// The job touches more than this number of keys.
    TooManyKeys,
}

impl From<Halt> for Error {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Exceeded(exceeded) => exceeded.into(),
            Halt::Forbidden(need) => Self::new(format!("NOPERM the user may not {need}")),
            Halt::TooManyKeys => Self::new(format!(
                "ERR a command, script or transaction may touch at most {KEYS_MAX} keys and channels"
            )),
        }
    }
}

/// The parts of a member that a job reads.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    pub state: &'a State,
    pub stats: &'a StatsAnswer,
    /// The changes of the batch's earlier jobs.
    pub earlier: &'a Changes,
    pub is_allowed: &'a dyn Fn(&Need) -> bool,
    pub subscribers: &'a Subscribers,
}

/// The reads on which a job's reply depends.
#[derive(Default)]
pub struct Seen {
    pub keys: Versions,
    /// The key prefixes that the job listed.
    pub lists: BTreeSet<Bytes>,
    /// The revision at which the job listed those prefixes.
    pub listed_at: Revision,
    pub clock: bool,
}

pub struct Overlay<'a> {
    around: Surroundings<'a>,
    pub database: u8,
    pub budget: Budget,
    pub seen: Seen,
    pub changes: Changes,
    pub halted: Option<Halt>,
    /// The job's result is void, because it needs the batch's earlier writes to be committed.
    pub must_wait: bool,
}

impl<'a> Overlay<'a> {
    pub fn new(around: Surroundings<'a>, database: u8, budget: Budget) -> Self {
        Self {
            around,
            database,
            budget,
            seen: Seen::default(),
            changes: Changes::default(),
            halted: None,
            must_wait: false,
        }
    }

    /// Aborts the job. The returned error serves only to unwind the job, and never reaches a
    /// client.
    pub fn halt(&mut self, why: Halt) -> Error {
        self.halted.get_or_insert(why);
        Error::fixed("ERR halted")
    }

    pub fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        self.budget.spend(bytes).map_err(|exceeded| self.halt(Halt::Exceeded(exceeded)))
    }

    fn require(&mut self, need: Need) -> Result<(), Error> {
        if (self.around.is_allowed)(&need) { Ok(()) } else { Err(self.halt(Halt::Forbidden(need))) }
    }

    fn check_count(&mut self) -> Result<(), Error> {
        let is_within = self.seen.keys.len() + self.changes.messages.len() <= KEYS_MAX;
        if is_within { Ok(()) } else { Err(self.halt(Halt::TooManyKeys)) }
    }

    /// The state's counters. Their clock may be old; see [`Self::clock_ms`].
    pub fn stats(&self) -> &StatsAnswer {
        self.around.stats
    }

    /// Returns a key's version in the state, and records that the job's result depends on that
    /// version.
    pub fn see(&mut self, key: &Bytes) -> Result<Version, Error> {
        check_length(key)?;
        self.require(Need::Read(Span::Key(key.clone())))?;
        self.must_wait |= self.around.earlier.keys.get(key).is_some_and(Slot::is_written);
        let version = Version::of(self.around.state, key);
        self.seen.keys.insert(key.clone(), version);
        self.check_count().map(|()| version)
    }

    fn slot(&mut self, name: &[u8], writes: bool) -> Result<&mut Slot, Error> {
        let key = key_of(self.database, name);
        if writes {
            self.require(Need::Write(Span::Key(key.clone())))?;
        }
        let slot = match self.changes.keys.remove(&key) {
            Some(slot) => slot,
            None => self.load(&key)?,
        };
        Ok(self.changes.keys.entry(key).or_insert(slot))
    }

    fn load(&mut self, key: &Bytes) -> Result<Slot, Error> {
        check_length(key)?;
        self.require(Need::Read(Span::Key(key.clone())))?;
        let slot =
            self.around.earlier.keys.get(key).map_or_else(|| Slot::load(self.around.state, key), Slot::continued);
        if self.seen.keys.insert(key.clone(), slot.stored).is_none() && slot.value.is_some() {
            self.budget.earn(slot.bytes);
        }
        self.check_count()?;
        self.spend(slot.bytes).map(|()| slot)
    }

    pub fn get(&mut self, name: &[u8]) -> Result<Option<&Value>, Error> {
        Ok(self.slot(name, false)?.value.as_deref())
    }

    pub fn exists(&mut self, name: &[u8]) -> Result<bool, Error> {
        Ok(self.get(name)?.is_some())
    }

    pub fn string(&mut self, name: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.get(name)? {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    /// Reads a collection. An absent key reads as an empty collection.
    pub fn read<C: Collection, T>(&mut self, name: &[u8], read: impl FnOnce(&C) -> T) -> Result<T, Error> {
        match self.get(name)? {
            None => Ok(read(&C::default())),
            Some(value) => C::of(value).map(read).ok_or(WRONG_TYPE),
        }
    }

    /// Changes a collection, unless `change` fails.
    pub fn change<C: Collection, T>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut C) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut changed = self.read(name, C::clone)?;
        let result = change(&mut changed)?;
        if self.read(name, |before: &C| *before != changed)? {
            self.update(name, changed.into_value())?;
        }
        Ok(result)
    }

    /// Changes a key's value, and keeps its TTL and its token. `None` deletes the key.
    pub fn update(&mut self, name: &[u8], value: Option<Value>) -> Result<(), Error> {
        let slot = self.slot(name, true)?;
        if value.is_none() {
            (slot.end, slot.anew) = (PutEnd::Never, true);
        }
        (slot.value, slot.value_written) = (value.map(Arc::new), true);
        Ok(())
    }

    /// Stores a string, and keeps the key's TTL. A different value means a new lock owner, so the
    /// key then gets a new token.
    pub fn replace(&mut self, name: &[u8], text: Bytes) -> Result<(), Error> {
        let (slot, value) = (self.slot(name, true)?, Some(Arc::new(Value::String(text))));
        slot.anew |= slot.value != value;
        (slot.value, slot.value_written) = (value, true);
        Ok(())
    }

    /// Deletes a key, and returns whether it existed.
    pub fn delete(&mut self, name: &[u8]) -> Result<bool, Error> {
        let existed = self.exists(name)?;
        if existed {
            self.update(name, None)?;
        }
        Ok(existed)
    }

    /// Sets or clears the TTL of a key that exists. A TTL that isn't positive deletes the key.
    pub fn expire(&mut self, name: &[u8], ttl_ms: Option<i64>) -> Result<(), Error> {
        let end = match ttl_ms {
            None => PutEnd::Never,
            Some(..=0) => return self.update(name, None),
            Some(ttl_ms) => PutEnd::AfterMs(ttl_ms.unsigned_abs().min(TTL_MS_MAX)),
        };
        let slot = self.slot(name, true)?;
        (slot.end, slot.end_written) = (end, true);
        Ok(())
    }

    pub fn has_ttl(&mut self, name: &[u8]) -> Result<bool, Error> {
        Ok(self.slot(name, false)?.end != PutEnd::Never)
    }

    pub fn ttl_ms(&mut self, name: &[u8]) -> Result<Option<i64>, Error> {
        let &mut Slot { end, stored, .. } = self.slot(name, false)?;
        Ok(match end {
            PutEnd::Never => None,
            PutEnd::AfterMs(ttl_ms) => Some(ttl_ms.cast_signed()),
            PutEnd::Keep => Some((stored.end_ms.cast_signed() - self.clock_ms()).max(0)),
        })
    }

    pub fn clock_ms(&mut self) -> i64 {
        self.seen.clock = true;
        self.stats().clock_ms.cast_signed()
    }

    /// Returns a key's fencing token, which is its creation revision.
    pub fn token(&mut self, name: &[u8]) -> Result<Option<Revision>, Error> {
        let key = key_of(self.database, name);
        self.see(&key)?;
        if self.slot(name, false)?.is_written() {
            return Err(Error::fixed(
                "ERR this script or transaction has written the key; ask for its token afterwards",
            ));
        }
        Ok(self.around.state.key_ref(&key).map(|found| found.create_revision))
    }

    /// Visits the names that match a pattern. The job then conflicts with any write that creates a
    /// key under the pattern's prefix, but not with other writes under that prefix.
    pub fn list(&mut self, pattern: &[u8], mut visit: impl FnMut(&[u8]) -> usize) -> Result<(), Error> {
        let (prefix, skipped) = (key_of(self.database, glob::prefix(pattern)?), key_of(self.database, b"").len());
        self.require(Need::Read(Span::Prefix(prefix.clone())))?;
        self.seen.lists.insert(prefix.clone());
        self.seen.listed_at = self.stats().revision;
        let (state, own) = (self.around.state, &self.changes.keys);
        let stored = state.keys_in(&Span::Prefix(prefix.clone())).map(|found| found.key);
        let written = own.iter().filter(|(key, slot)| key.starts_with(&prefix) && slot.value.is_some());
        let mut all = stored.filter(|key| !own.contains_key(*key)).chain(written.map(|(key, _)| &key[..]));
        let spent = all.try_for_each(|key| {
            self.budget.spend(if glob::matches(pattern, &key[skipped..]) { visit(&key[skipped..]) } else { 0 })
        });
        drop(all);
        spent.map_err(|exceeded| self.halt(Halt::Exceeded(exceeded)))
    }

    /// Publishes a message, and returns the number of the channel's subscribers on this member.
    pub fn publish(&mut self, channel: &Bytes, message: Bytes) -> Result<usize, Error> {
        let key = Bytes::from([CHANNELS, channel].concat());
        check_length(&key)?;
        self.require(Need::Write(Span::Key(key.clone())))?;
        self.changes.messages.entry(key).or_default().push_back(message);
        self.check_count().map(|()| self.around.subscribers.count(channel))
    }

    /// Returns the number of this member's connections that have subscribed to a channel by name.
    pub fn subscribers(&mut self, channel: &Bytes) -> Result<usize, Error> {
        self.require(Need::Read(Span::Key([CHANNELS, channel].concat().into())))?;
        Ok(self.around.subscribers.count_by_name(channel))
    }
}
