//! The random generator from which schedules are drawn.

use rand::{
    RngExt, SeedableRng,
    distr::uniform::{SampleRange, SampleUniform},
    rngs::SmallRng,
};

use super::{Kept, Of};

/// A seeded random generator.
pub(super) struct Chance(SmallRng);

impl Chance {
    /// Creates a generator from a seed and a purpose. Generators for different purposes are
    /// independent.
    pub(super) fn new(seed: u64, purpose: &str) -> Self {
        Self(SmallRng::seed_from_u64(xxhash_rust::xxh3::xxh3_64_with_seed(purpose.as_bytes(), seed)))
    }

    pub(super) fn percent(&mut self, of_hundred: u32) -> bool {
        self.0.random_range(0..100) < of_hundred
    }

    /// Draws a number between the bounds, such that each range from `n` to `2n` is equally likely.
    /// Uses only integers, so that the result is the same on every platform.
    pub(super) fn log_uniform(&mut self, least: u64, most: u64) -> u64 {
        let least = least.max(1);
        let octaves = (most.max(least) / least).ilog2();
        let low = least << self.0.random_range(0..=octaves);
        self.0.random_range(low..=(2 * low - 1).min(most.max(low)))
    }

    /// Draws uniformly from a range.
    pub(super) fn within<T: SampleUniform>(&mut self, range: impl SampleRange<T>) -> T {
        self.0.random_range(range)
    }

    /// Draws uniformly between the bounds, both included.
    pub(super) fn between(&mut self, least: u64, most: u64) -> u64 {
        self.0.random_range(least..=most)
    }

    pub(super) fn pick<T: Copy>(&mut self, of: &[T]) -> Option<T> {
        (!of.is_empty()).then(|| of.get(self.0.random_range(0..of.len())).copied()).flatten()
    }

    pub(super) fn shuffled<T>(&mut self, mut list: Vec<T>) -> Vec<T> {
        for place in (1..list.len()).rev() {
            list.swap(place, self.0.random_range(0..=place));
        }
        list
    }

    pub(super) fn kept(&mut self) -> Kept {
        match self.0.random_range(0..10) {
            0..5 => Kept::Nothing,
            5..8 => Kept::Writes(self.0.random_range(1..8)),
            _ => Kept::All,
        }
    }

    pub(super) fn of(&mut self) -> Of {
        self.pick(&[Of::Raft, Of::Raft, Of::Calls, Of::Both]).unwrap_or(Of::Raft)
    }

    /// Draws a subset of the clients.
    pub(super) fn clients(&mut self, clients: u8) -> Vec<u32> {
        (1..=u32::from(clients)).filter(|_| self.percent(30)).collect()
    }
}
