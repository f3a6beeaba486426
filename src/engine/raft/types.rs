//! Aliases for openraft's types. Other files use these instead of spelling out the generics.

use openraft::type_config::alias;
use ringfence_core::{Refusal, Reply};

pub use super::payload::{Addresses, Proposal};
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

/// The result of applying an entry.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// One reply for each request in the entry.
    pub replies: Vec<Result<Reply, Refusal>>,
}
