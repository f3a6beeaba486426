//! One version of one key, as it appears in replies, events and snapshots. The state itself stores
//! versions packed.

use bytes::Bytes;

use crate::command::{Revision, SessionId};

/// One version of one key, tombstones included. `B` is the type of key and value: owned by default,
/// or borrowed from a packed version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion<B = Bytes> {
    /// The key.
    pub key: B,
    /// The value; empty for a tombstone, and where only keys were asked for.
    pub value: B,
    /// Revision of creation; 0 for a tombstone.
    pub create_revision: Revision,
    /// Revision of this version.
    pub mod_revision: Revision,
    /// The key's version number: 1 when it is created, 0 for a tombstone.
    pub version: u64,
    /// The session it is bound to.
    pub session: Option<SessionId>,
    /// Leader's wall clock at this version, milliseconds since 1970.
    pub wall_ms: u64,
    /// The key is a claim.
    pub claim: bool,
    /// The key was deleted in this revision.
    pub deleted: bool,
}

impl<B> KeyVersion<B> {
    /// Returns the same version with another key and value type.
    pub(crate) fn with_bytes<C>(self, key: C, value: C) -> KeyVersion<C> {
        let Self { create_revision, mod_revision, version, session, wall_ms, claim, deleted, .. } = self;
        KeyVersion { key, value, create_revision, mod_revision, version, session, wall_ms, claim, deleted }
    }
}
