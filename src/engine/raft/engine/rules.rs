//! Names the rules of the disk, so that the power-cut test can break one and show that it notices.
//!
//! Only builds with the feature `broken-rules` can break a rule. No server is built with it.

/// A rule of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Rule 1 of the database: a database is made under another name, synced and renamed.
    MadeAside,
    /// Rule 2: an interrupted open's leftovers are deleted.
    LeftoversDeleted,
    /// Rule 2: an open's writes are synced.
    OpenSynced,
    /// Rule 3: values are cut into chunks.
    Chunks,
    /// Rule 4: `fdatasync` after `flush`.
    RealSync,
    /// Rule 5: the bytes between two syncs are limited.
    Bounded,
    /// Rule 6: sled's flusher is off.
    NoFlusher,
    /// The data directory's own name is synced.
    DirectorySynced,
    /// A snapshot is synced before it gets its name.
    SnapshotSynced,
    /// A snapshot's name is synced before it counts.
    SnapshotNameSynced,
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 10] = [
        Self::MadeAside,
        Self::LeftoversDeleted,
        Self::OpenSynced,
        Self::Chunks,
        Self::RealSync,
        Self::Bounded,
        Self::NoFlusher,
        Self::DirectorySynced,
        Self::SnapshotSynced,
        Self::SnapshotNameSynced,
    ];

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::MadeAside => "made-aside",
            Self::LeftoversDeleted => "leftovers-deleted",
            Self::OpenSynced => "open-synced",
            Self::Chunks => "chunks",
            Self::RealSync => "real-sync",
            Self::Bounded => "bounded",
            Self::NoFlusher => "no-flusher",
            Self::DirectorySynced => "directory-synced",
            Self::SnapshotSynced => "snapshot-synced",
            Self::SnapshotNameSynced => "snapshot-name-synced",
        }
    }
}

/// Whether this rule is kept.
#[cfg(not(feature = "broken-rules"))]
pub(crate) const fn kept(_rule: Rule) -> bool {
    true
}

#[cfg(feature = "broken-rules")]
pub use broken::{break_only, kept};

#[cfg(feature = "broken-rules")]
mod broken {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::Rule;

    /// One bit for each broken rule.
    static BROKEN: AtomicU32 = AtomicU32::new(0);

    /// Breaks exactly these rules, in the whole process.
    pub fn break_only(rules: &[Rule]) {
        let bits = rules.iter().fold(0, |bits, rule| bits | 1 << *rule as u32);
        BROKEN.store(bits, Ordering::Release);
    }

    /// Whether this rule is kept.
    pub fn kept(rule: Rule) -> bool {
        BROKEN.load(Ordering::Acquire) & 1 << rule as u32 == 0
    }
}
