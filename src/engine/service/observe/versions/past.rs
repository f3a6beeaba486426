//! A version that has ended, and the points in time that bound it.

use std::{cmp::Ordering, sync::Arc};

use ringfence_core::{Author, KeyVersion, Revision};
use ringfence_proto::{peer::Stretch, v1::KeyDiffRequest};

/// The memory of a version beside its key and value: its fields, its place in the index, and its
/// part of the authors. The file needs less.
const VERSION_BYTES: usize = 200;

/// A revision with its wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Point {
    pub revision: Revision,
    pub wall_ms: u64,
}

/// The time from a write until the change that ended it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Life {
    pub from: Point,
    pub to: Point,
}

impl Life {
    pub fn length_ms(&self) -> u64 {
        self.to.wall_ms.saturating_sub(self.from.wall_ms)
    }

    /// Extends this life, so that it includes the other.
    pub fn include(&mut self, other: Self) {
        self.from.revision = self.from.revision.min(other.from.revision);
        self.from.wall_ms = self.from.wall_ms.min(other.from.wall_ms);
        self.to.revision = self.to.revision.max(other.to.revision);
        self.to.wall_ms = self.to.wall_ms.max(other.to.wall_ms);
    }
}

impl From<Stretch> for Life {
    fn from(stretch: Stretch) -> Self {
        Self {
            from: Point { revision: stretch.after_revision, wall_ms: stretch.from_wall_ms },
            to: Point { revision: stretch.last_revision, wall_ms: stretch.to_wall_ms },
        }
    }
}

impl From<Life> for Stretch {
    fn from(Life { from, to }: Life) -> Self {
        Self {
            after_revision: from.revision,
            last_revision: to.revision,
            from_wall_ms: from.wall_ms,
            to_wall_ms: to.wall_ms,
        }
    }
}

/// A moment in the past, as a caller names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Revision(Revision),
    WallMs(u64),
}

impl Moment {
    pub fn of(request: &KeyDiffRequest) -> Option<Self> {
        match (request.revision, request.wall_ms) {
            (0, 0) => None,
            (0, wall_ms) => Some(Self::WallMs(wall_ms)),
            (revision, _) => Some(Self::Revision(revision)),
        }
    }

    /// Whether the state of this moment lacks the change at `point`.
    pub fn precedes(self, point: Point) -> bool {
        match self {
            Self::Revision(revision) => revision < point.revision,
            Self::WallMs(wall_ms) => wall_ms < point.wall_ms,
        }
    }

    pub fn is_within(self, life: Life) -> bool {
        !self.precedes(life.from) && self.precedes(life.to)
    }
}

/// A version that was replaced or deleted. Equality and order go by its key and its revision.
#[derive(Clone, Debug, Default)]
pub struct Past {
    pub key: Box<[u8]>,
    /// `None` after a purge.
    pub value: Option<Box<[u8]>>,
    pub create_revision: Revision,
    pub version: u64,
    pub life: Life,
    pub written_by: Option<Arc<Author>>,
    pub ended_by: Option<Arc<Author>>,
    /// Whether a deletion ended the version, and not a write.
    pub is_deleted: bool,
}

impl Past {
    /// Copies a version, without its authors.
    pub fn of(version: &KeyVersion<&[u8]>, end: Point, is_deleted: bool) -> Self {
        Self {
            key: version.key.into(),
            value: Some(version.value.into()),
            create_revision: version.create_revision,
            version: version.version,
            life: Life { from: Point { revision: version.mod_revision, wall_ms: version.wall_ms }, to: end },
            is_deleted,
            ..Self::default()
        }
    }

    /// Returns a version that sorts before all versions of this key, to search by.
    pub fn first_of(key: &[u8]) -> Self {
        Self { key: key.into(), ..Self::default() }
    }

    /// Copies all but the value.
    pub fn without_value(&self) -> Self {
        let (written_by, ended_by) = (self.written_by.clone(), self.ended_by.clone());
        Self { key: self.key.clone(), value: None, written_by, ended_by, ..*self }
    }

    /// The user whose share of the record this version takes.
    pub fn user(&self) -> &str {
        user_of(self.ended_by.as_deref())
    }

    /// The bytes of key and value.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }

    /// The bytes with which the version counts against the record's limit.
    pub fn weight(&self) -> usize {
        let writers = [&self.written_by, &self.ended_by].into_iter().flatten().filter_map(|author| author.writer());
        weight(self.size()) + writers.map(|writer| writer.user.len()).sum::<usize>()
    }
}

/// Estimates a version's memory from the bytes of its key and value. The allocator rounds sizes up.
pub fn weight(size: usize) -> usize {
    VERSION_BYTES + size + size / 4
}

/// Returns the user who pays for an author's changes. A ZooKeeper client can choose any `digest`
/// name, so those all count as the anonymous user.
pub fn user_of(author: Option<&Author>) -> &str {
    let user = author.and_then(Author::writer).map_or("", |writer| &writer.user);
    if user.starts_with("digest:") { "" } else { user }
}

/// Whether a key can have an expiry time. Only Redis' clients give their keys one.
pub fn may_expire(key: &[u8]) -> bool {
    key.starts_with(REDIS_PREFIX)
}

pub const REDIS_PREFIX: &[u8] = b"redis/";

impl Ord for Past {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key).then(self.life.from.revision.cmp(&other.life.from.revision))
    }
}

impl PartialOrd for Past {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Past {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Past {}
