//! Converts Raft's types to and from protobuf: log ids, votes, memberships and log entries.
//! [`ringfence_codec`] converts the state machine's types.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;
use ringfence_proto::storage as pb;

use crate::types::{AddressFields, Addresses, LeaderId, LogEntry, LogId, Membership, Proposal, StoredMembership, Vote};
pub use ringfence_codec::{
    DecodeError, decode, entry_from, entry_to, request_from, request_to, result_from, result_to,
};

pub fn log_id_to(id: &LogId) -> pb::LogId {
    pb::LogId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub fn log_id_from(message: &pb::LogId) -> LogId {
    LogId { leader_id: LeaderId { term: message.term, node_id: message.node }, index: message.index }
}

pub fn vote_to(vote: &Vote) -> pb::Vote {
    pb::Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

pub fn vote_from(message: Option<&pb::Vote>) -> Result<Vote, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("vote"))?;
    Ok(Vote { leader_id: LeaderId { term: message.term, node_id: message.node }, committed: message.committed })
}

pub fn membership_to(membership: &Membership) -> pb::Membership {
    let voters = |config: &BTreeSet<u64>| pb::Voters { ids: config.iter().copied().collect() };
    let member = |(id, addresses): (&u64, &Addresses)| pb::Member {
        id: *id,
        client_address: addresses.client.clone(),
        peer_address: addresses.peer.clone(),
    };
    pb::Membership {
        configs: membership.get_joint_config().iter().map(voters).collect(),
        members: membership.nodes().map(member).collect(),
        promote: membership.nodes().filter(|(_, node)| node.promote).map(|(id, _)| *id).collect(),
    }
}

/// Decodes the membership.
///
/// # Errors
/// If a voter isn't a member.
pub fn membership_from(message: pb::Membership) -> Result<Membership, DecodeError> {
    let configs: Vec<BTreeSet<u64>> =
        message.configs.into_iter().map(|voters| voters.ids.into_iter().collect()).collect();
    let members = message
        .members
        .into_iter()
        .map(|pb::Member { id, client_address: client, peer_address: peer }| {
            (id, AddressFields { client, peer, promote: message.promote.contains(&id) }.into())
        })
        .collect::<BTreeMap<_, _>>();
    if configs.is_empty() && members.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, members).map_err(|_| DecodeError::Missing("a voter among the members"))
}

pub fn stored_membership_to(membership: &StoredMembership) -> pb::StoredMembership {
    pb::StoredMembership {
        log_id: membership.log_id().as_ref().map(log_id_to),
        membership: Some(membership_to(membership.membership())),
    }
}

pub fn stored_membership_from(message: pb::StoredMembership) -> Result<StoredMembership, DecodeError> {
    let membership = membership_from(message.membership.ok_or(DecodeError::Missing("membership"))?)?;
    Ok(StoredMembership::new(message.log_id.as_ref().map(log_id_from), membership))
}

pub fn record_to(entry: &LogEntry) -> pb::LogRecord {
    let payload = match &entry.payload {
        EntryPayload::Blank => pb::log_record::Payload::Blank(pb::Blank {}),
        EntryPayload::Normal(proposal) => pb::log_record::Payload::Entry(proposal.bytes.clone()),
        EntryPayload::Membership(membership) => pb::log_record::Payload::Membership(membership_to(membership)),
    };
    pb::LogRecord { log_id: Some(log_id_to(&entry.log_id)), payload: Some(payload) }
}

pub fn record_from(message: pb::LogRecord) -> Result<LogEntry, DecodeError> {
    let log_id = log_id_from(&message.log_id.ok_or(DecodeError::Missing("log id"))?);
    let payload = match message.payload.ok_or(DecodeError::Missing("payload"))? {
        pb::log_record::Payload::Blank(_) => EntryPayload::Blank,
        // Copy the bytes. They may be a slice of a buffer that holds many messages, and the log's
        // cache would keep that whole buffer alive for a long time.
        pb::log_record::Payload::Entry(bytes) => {
            EntryPayload::Normal(Proposal::from_bytes(Bytes::copy_from_slice(&bytes))?)
        }
        pb::log_record::Payload::Membership(membership) => EntryPayload::Membership(membership_from(membership)?),
    };
    Ok(LogEntry { log_id, payload })
}
