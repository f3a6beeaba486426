//! A short log that is cheap to copy and to hash.

use std::fmt;

/// A term with its candidate, as openraft orders votes. So no two candidates share a term.
pub type Term = u8;
/// An entry's position, from 1. Index 0 is the start of every log, and has term 0.
pub type Index = u8;

/// The terms of up to eight entries, a byte for each. A term and an index identify an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Log(u64);

impl Log {
    pub const ENTRIES_MAX: u8 = 8;

    pub fn end(self) -> Index {
        Self::ENTRIES_MAX - (self.0.leading_zeros() / 8) as u8
    }

    pub fn term_at(self, index: Index) -> Term {
        index.checked_sub(1).map_or(0, |byte| self.0.to_le_bytes()[usize::from(byte)])
    }

    /// Voters compare logs by this pair.
    pub fn last(self) -> (Term, Index) {
        (self.term_at(self.end()), self.end())
    }

    pub fn push(&mut self, term: Term) {
        self.0 |= u64::from(term) << (8 * self.end());
    }

    pub fn up_to(self, index: Index) -> Self {
        Self(self.0 & !u64::MAX.unbounded_shl(8 * u32::from(index)))
    }

    /// Returns the index up to which both logs are equal.
    pub fn shared(self, other: Self) -> Index {
        self.end().min(((self.0 ^ other.0).trailing_zeros() / 8) as u8)
    }

    pub fn starts_with(self, other: Self) -> bool {
        self.up_to(other.end()) == other
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.debug_list().entries((1..=self.end()).map(|index| self.term_at(index))).finish()
    }
}
