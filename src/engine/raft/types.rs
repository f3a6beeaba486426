//! Aliases for openraft's types. This is the only place that spells out their generics.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use openraft::type_config::alias;
use ringfence_codec::{self as codec, DecodeError};
use ringfence_core::{Entry, Refusal, Reply};

use super::runtime::Runtime;

openraft::declare_raft_types!(
    /// Ringfence's type configuration for openraft.
    pub TypeConfig:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Addresses,
        Entry = StoredEntry,
        AsyncRuntime = Runtime,
);

#[cfg(not(madsim))]
type StoredEntry = openraft::Entry<LeaderId, Payload>;
#[cfg(madsim)]
type StoredEntry = super::one_step::Entry;

/// An entry's leader, term and index.
pub type LogId = alias::LogIdOf<TypeConfig>;
/// A leader and its term.
pub type LeaderId = alias::CommittedLeaderIdOf<TypeConfig>;
/// A vote.
pub type Vote = alias::VoteOf<TypeConfig>;
/// An entry of the log.
pub type LogEntry = alias::EntryOf<TypeConfig>;
/// The payload of a log entry.
pub type Payload = alias::EntryPayloadOf<TypeConfig>;
/// The cluster's members.
pub type Membership = openraft::Membership<u64, Addresses>;
/// A membership with the log id of its entry.
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
/// The metadata of a snapshot.
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
/// The callback for entries that have become durable.
pub type Flushed = openraft::storage::IOFlushed<TypeConfig>;

/// A member's addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// `host:port` for clients.
    pub client: String,
    /// `host:port` for members.
    pub peer: String,
    /// A restore listed this member, so the leader promotes it once it has caught up.
    pub promote: bool,
}

/// An entry that raft replicates, with its bytes. It is encoded once for the log and all members.
#[derive(Clone)]
pub struct Proposal {
    /// The entry, decoded from `bytes`.
    pub entry: Arc<Entry>,
    /// The encoding, as stored in the log.
    pub bytes: Bytes,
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
    ///
    /// # Errors
    /// If the bytes aren't an entry.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(Self { entry: Arc::new(codec::entry_from(&bytes)?), bytes })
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

/// The result of applying an entry.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// One reply for each request in the entry.
    pub replies: Vec<Result<Reply, Refusal>>,
    /// The number of waiting callers that the entry unblocks. See
    /// [`ringfence_core::Outcome::unblocked_callers`].
    pub unblocked: usize,
}
