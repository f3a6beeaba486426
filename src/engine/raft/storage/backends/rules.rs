//! Gives a name to each durability rule that the disk code follows. The power-cut test breaks a
//! rule by name, to prove that the test detects the resulting data loss.
//!
//! Only builds with the feature `broken-rules` can break a rule. No server is built with that
//! feature.

/// A rule that the disk code follows to survive power cuts. The numbers refer to the list in
/// `sled.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Rule 1: a new database is created under another name, synced and renamed.
    MadeAside,
    /// Rule 2: files that an interrupted open left behind are deleted.
    LeftoversDeleted,
    /// Rule 2: the writes that sled makes while opening are synced.
    OpenSynced,
    /// Rule 3: values are cut into chunks.
    Chunks,
    /// Rule 4: `fdatasync` after `flush`.
    RealSync,
    /// Rule 5: the number of bytes written between two syncs is limited.
    Bounded,
    /// Rule 6: sled's flusher is off.
    NoFlusher,
    /// The data directory's entry in its parent directory is synced.
    DirectorySynced,
    /// A snapshot file is synced before it is renamed to its final name.
    SnapshotSynced,
    /// After a snapshot file is renamed, its directory is synced before anything relies on the
    /// snapshot.
    SnapshotNameSynced,
}

impl Rule {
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

    /// The rule's name on the command line.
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

/// Whether the code must follow this rule. Always true without the feature `broken-rules`.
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

    /// Breaks these rules and re-enables all other rules. This affects the whole process.
    pub fn break_only(rules: &[Rule]) {
        let bits = rules.iter().fold(0, |bits, rule| bits | 1 << *rule as u32);
        BROKEN.store(bits, Ordering::Release);
    }

    /// Whether the code must follow this rule. True unless a test has broken the rule.
    pub fn kept(rule: Rule) -> bool {
        BROKEN.load(Ordering::Acquire) & 1 << rule as u32 == 0
    }
}
