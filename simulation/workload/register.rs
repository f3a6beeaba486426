//! The resources that locks protect: one register for each lock, outside the cluster. A register
//! refuses any token below the highest token that it has seen.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// The registers, by lock.
#[derive(Debug, Default)]
pub(super) struct Registers {
    highest: Mutex<BTreeMap<String, u64>>,
}

impl Registers {
    /// Writes with a token. Returns true if the register accepts the write.
    pub(super) fn write(&self, lock: &str, token: u64) -> bool {
        let mut highest = self.highest.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = highest.entry(lock.to_owned()).or_default();
        let accepted = token >= *seen;
        *seen = token.max(*seen);
        accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_token_is_refused_for_its_lock_alone() {
        let registers = Registers::default();
        assert!(registers.write("a", 5));
        assert!(registers.write("a", 5));
        assert!(!registers.write("a", 4));
        assert!(registers.write("b", 4));
        assert!(registers.write("a", 6));
    }
}
