//! One version of one key, as it appears in replies, events and snapshots. The state itself stores
//! versions in a packed form.

use bytes::Bytes;

use crate::command::{Revision, SessionId};

/// One version of one key, which may be a tombstone. `B` is the type of the key and the value:
/// either owned bytes (the default), or a slice borrowed from a packed version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion<B = Bytes> {
    /// The key.
    pub key: B,
    /// The value. Empty for a tombstone, or if the read asked only for keys.
    pub value: B,
    /// Revision of creation; 0 for a tombstone.
    pub create_revision: Revision,
    /// Revision of this version.
    pub mod_revision: Revision,
    /// The key's version number, which starts at 1 when the key is created. 0 for a tombstone.
    pub version: u64,
    /// The session that the key is bound to.
    pub session: Option<SessionId>,
    /// The leader's wall clock when this version was written, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Whether the key is a claim.
    pub claim: bool,
    /// Whether this version is a tombstone.
    pub deleted: bool,
}

impl<B> KeyVersion<B> {
    /// Returns this version with its key and value replaced, possibly by bytes of another type.
    pub(crate) fn with_bytes<C>(self, key: C, value: C) -> KeyVersion<C> {
        let Self { create_revision, mod_revision, version, session, wall_ms, claim, deleted, .. } = self;
        KeyVersion { key, value, create_revision, mod_revision, version, session, wall_ms, claim, deleted }
    }
}
