//! Tracks the expiry times ("ends") of keys, by the state's clock.

use std::collections::BTreeMap;

use bytes::Bytes;

#[derive(Clone, Default)]
pub(super) struct Ends {
    /// The state's clock at the entry that is being checked.
    pub clock_ms: u64,
    /// Every key that ever had an expiry time, with its current expiry time if it has one.
    by_key: BTreeMap<Bytes, Option<u64>>,
}

impl Ends {
    pub fn get(&self, key: &Bytes) -> Option<u64> {
        *self.by_key.get(key)?
    }

    pub fn set(&mut self, key: &Bytes, after_ms: Option<u64>) {
        if after_ms.is_some() || self.by_key.contains_key(key) {
            self.by_key.insert(key.clone(), after_ms.map(|after_ms| self.clock_ms + after_ms));
        }
    }

    /// Checks a deletion that no transaction requested: the key must have reached its expiry time.
    pub fn expire(&mut self, key: &Bytes) -> Result<(), String> {
        let Some(end_ms) = self.by_key.get_mut(key).map(Option::take) else { return Ok(()) };
        if end_ms.is_some_and(|end_ms| end_ms <= self.clock_ms) {
            return Ok(());
        }
        Err(format!("{} expired at {} ms, but its end was {end_ms:?}", key.escape_ascii(), self.clock_ms))
    }

    /// Checks that no key is past its expiry time. An entry deletes such keys before the entry's
    /// requests run.
    pub fn check_none_due(&self) -> Result<(), String> {
        let due = self.by_key.keys().find(|key| self.get(key).is_some_and(|end_ms| end_ms <= self.clock_ms));
        due.map_or(Ok(()), |key| Err(format!("{} outlives its end at {} ms", key.escape_ascii(), self.clock_ms)))
    }
}
