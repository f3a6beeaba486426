//! Aliases for openraft's types. Other files use these instead of spelling out the generics.

use openraft::type_config::alias;
use ringfence_core::{Refusal, Reply};

pub use super::payload::{AddressFields, Addresses, Proposal};
use super::runtime::Runtime;

openraft::declare_raft_types!(
    pub TypeConfig:
        D = Proposal,
        R = Vec<Result<Reply, Refusal>>,
        NodeId = u64,
        Node = Addresses,
        AsyncRuntime = Runtime,
);

/// An entry's leader, term and index.
pub type LogId = alias::LogIdOf<TypeConfig>;
/// A leader and its term.
pub type LeaderId = alias::CommittedLeaderIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type LogEntry = alias::EntryOf<TypeConfig>;
pub type Payload = alias::EntryPayloadOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, Addresses>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
/// The callback for entries that have become durable.
pub type Flushed = openraft::storage::IOFlushed<TypeConfig>;
