//! Remembers the deleted keys that the record has dropped. Without such a trace, a restore would
//! take them for keys that never existed.

use std::cmp::Reverse;

use bytes::Bytes;
use ringfence_core::KeyVersion;

use super::past::{Life, Past, Point};

/// The memory of a hole beside its keys.
const HOLE_BYTES: usize = 160;

/// Some deleted keys from `first` to `last` are missing. All of them lived within `life`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    pub first: Bytes,
    pub last: Bytes,
    pub life: Life,
}

impl Hole {
    /// The hole of a key whose last version was deleted at `end`.
    pub fn of(last: &KeyVersion<&[u8]>, end: Point) -> Self {
        // Only a key's first version knows when the key was created.
        let created_wall_ms = if last.version == 1 { last.wall_ms } else { 0 };
        let from = Point { revision: last.create_revision, wall_ms: created_wall_ms };
        let key = Bytes::copy_from_slice(last.key);
        Self { first: key.clone(), last: key, life: Life { from, to: end } }
    }

    pub fn of_past(last: &Past) -> Self {
        let Past { create_revision, version, life, .. } = *last;
        let wall_ms = life.from.wall_ms;
        Self::of(&KeyVersion { key: &last.key[..], create_revision, version, wall_ms, ..Default::default() }, life.to)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        *self.first <= *key && *key <= *self.last
    }

    /// Whether the hole shares a key with this interval, whose end is exclusive.
    pub fn touches(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        *start <= *self.last && end.is_none_or(|end| *self.first < *end)
    }

    pub fn include(&mut self, other: Self) {
        if other.first < self.first {
            self.first = other.first;
        }
        if other.last > self.last {
            self.last = other.last;
        }
        self.life.include(other.life);
    }

    pub fn weight(&self) -> usize {
        HOLE_BYTES + self.first.len() + self.last.len()
    }
}

pub fn weight(holes: &[Hole]) -> usize {
    holes.iter().map(Hole::weight).sum()
}

/// Joins holes until they fit into these bytes, or only one is left. The most similar keys are
/// joined first, so that one prefix's holes rarely come to cover another's keys.
pub fn coarsen(holes: &mut Vec<Hole>, bytes_max: usize) {
    while holes.len() > 1 && weight(holes) > bytes_max {
        holes.sort_by(|one, other| one.first.cmp(&other.first));
        let likeness = |position: &usize| {
            let (earlier, later) = (&holes[position - 1], &holes[*position]);
            let common = earlier.last.iter().zip(&later.first).take_while(|(one, other)| one == other).count();
            Reverse(if later.first <= earlier.last { usize::MAX } else { common })
        };
        let mut positions: Vec<_> = (1..holes.len()).collect();
        positions.sort_by_cached_key(likeness);
        let mut joins = vec![false; holes.len()];
        positions.iter().take(holes.len() / 2).for_each(|position| joins[*position] = true);
        let mut joined: Vec<Hole> = Vec::with_capacity(holes.len().div_ceil(2));
        for (hole, joins) in holes.drain(..).zip(joins) {
            match joined.last_mut() {
                Some(earlier) if joins => earlier.include(hole),
                _ => joined.push(hole),
            }
        }
        *holes = joined;
    }
}
