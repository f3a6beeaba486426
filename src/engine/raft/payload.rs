//! The data that log entries carry: a proposal, or the addresses in a membership.

use std::{fmt, ops::Deref, sync::Arc};

use bytes::Bytes;
use ringfence_codec::{self as codec, DecodeError};
use ringfence_consensus::Placement;
use ringfence_core::Entry;

/// A member's addresses. Clones share them, because openraft makes forty for each entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses(Arc<AddressFields>);

#[derive(Debug, Default, PartialEq, Eq)]
pub struct AddressFields {
    /// `host:port` for clients.
    pub client: String,
    /// `host:port` for members.
    pub peer: String,
    /// Whether the leader should promote this learner once it has caught up. Only a restore sets
    /// this flag.
    pub promote: bool,
}

impl Addresses {
    pub fn new(client: String, peer: String) -> Self {
        AddressFields { client, peer, promote: false }.into()
    }
}

impl From<AddressFields> for Addresses {
    fn from(fields: AddressFields) -> Self {
        Self(Arc::new(fields))
    }
}

impl Deref for Addresses {
    type Target = AddressFields;

    fn deref(&self) -> &AddressFields {
        &self.0
    }
}

/// An entry that raft replicates, together with its encoding. The entry is encoded only once, and
/// the same bytes go to the log and to all members.
#[derive(Clone)]
pub struct Proposal {
    /// The entry, decoded from `bytes`.
    pub entry: Arc<Entry>,
    /// The encoding, as stored in the log.
    pub bytes: Bytes,
    /// Where followers' forwarded requests are. These travel with the entry, but aren't stored.
    pub placements: Vec<Placement>,
}

impl Proposal {
    /// Encodes the entry and decodes it again, so that the leader applies exactly the same entry as
    /// its followers.
    ///
    /// # Errors
    /// Only if the codec is inconsistent; no input can cause an error.
    pub fn new(entry: &Entry) -> Result<Self, DecodeError> {
        Self::from_bytes(codec::entry_to(entry))
    }

    /// Decodes bytes from the log or from a member.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(Self { entry: Arc::new(codec::entry_from(&bytes)?), bytes, placements: Vec::new() })
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} requests in {} bytes", self.entry.requests.len(), self.bytes.len())
    }
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}
