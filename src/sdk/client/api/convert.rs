//! Converts wire messages to the API's result types.

use std::time::Duration;

use ringfence_proto::v1;

use super::types::*;
use crate::{
    call::{Error, Result, Revision},
    wire::HasHeader as _,
};

pub(crate) fn key_value(kv: v1::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        session: (kv.session_id != 0).then_some(kv.session_id),
        modified_wall_ms: kv.modified_wall_ms,
        claim: kv.claim,
    }
}

pub(crate) fn claim(claim: v1::Claim) -> Claim {
    Claim {
        mode: match claim.mode() {
            v1::LockMode::Exclusive => LockMode::Exclusive,
            v1::LockMode::Shared => LockMode::Shared,
            v1::LockMode::Semaphore => LockMode::Semaphore(claim.permits),
        },
        name: claim.name,
        key: claim.key,
        session: claim.session_id,
        suffix: claim.suffix,
        token: claim.token,
        owner: claim.owner,
        value: claim.value,
        session_owner: claim.session_owner,
        claimed_wall_ms: claim.claimed_wall_ms,
        granted_wall_ms: claim.granted_wall_ms,
        mod_revision: claim.mod_revision,
    }
}

/// Converts the claim in an answer. Fails if the answer has no claim.
pub(crate) fn claim_in(answer: Option<v1::Claim>, what: &str) -> Result<Claim> {
    answer.map(claim).ok_or_else(|| Error::Protocol { message: format!("{what}: the answer holds no claim") })
}

pub(crate) fn lock_mode(mode: LockMode) -> (v1::LockMode, u32) {
    match mode {
        LockMode::Exclusive => (v1::LockMode::Exclusive, 0),
        LockMode::Shared => (v1::LockMode::Shared, 0),
        LockMode::Semaphore(permits) => (v1::LockMode::Semaphore, permits),
    }
}

pub(crate) fn range_result(answer: v1::RangeResponse) -> RangeResult {
    RangeResult {
        revision: answer.revision(),
        kvs: answer.kvs.into_iter().map(key_value).collect(),
        more: answer.more,
        count: answer.count,
    }
}

pub(crate) fn put_result(answer: v1::PutResponse) -> PutResult {
    PutResult { revision: answer.revision(), key: answer.key, prev: answer.prev_kv.map(key_value) }
}

pub(crate) fn delete_result(answer: v1::DeleteResponse) -> DeleteResult {
    DeleteResult {
        revision: answer.revision(),
        deleted: answer.deleted,
        prev: answer.prev_kvs.into_iter().map(key_value).collect(),
    }
}

pub(crate) fn txn_result(answer: v1::TxnResponse) -> Result<TxnResult> {
    let revision = answer.revision();
    txn_result_at(answer, revision)
}

fn txn_result_at(answer: v1::TxnResponse, revision: Revision) -> Result<TxnResult> {
    let results = answer.responses.into_iter().map(|result| op_result(result, revision)).collect::<Result<_>>()?;
    Ok(TxnResult { revision, succeeded: answer.succeeded, results })
}

/// Converts one operation's result. The caller passes the transaction's revision, because a result
/// within a transaction may have no header of its own.
fn op_result(answer: v1::TxnOpResponse, revision: Revision) -> Result<OpResult> {
    use v1::txn_op_response::Op as Wire;
    match answer.op {
        Some(Wire::Range(answer)) => Ok(OpResult::Range(RangeResult { revision, ..range_result(answer) })),
        Some(Wire::Put(answer)) => Ok(OpResult::Put(PutResult { revision, ..put_result(answer) })),
        Some(Wire::Delete(answer)) => Ok(OpResult::Delete(DeleteResult { revision, ..delete_result(answer) })),
        Some(Wire::Txn(answer)) => Ok(OpResult::Txn(txn_result_at(answer, revision)?)),
        None => Err(Error::Protocol { message: "an answer within a transaction is empty".to_owned() }),
    }
}

pub(crate) fn history(answer: v1::HistoryResponse) -> History {
    History {
        revision: answer.revision(),
        versions: answer.versions.into_iter().map(past_version).collect(),
        more: answer.more,
        compacted: answer.compacted_revision,
    }
}

fn past_version(version: v1::KeyVersion) -> KeyVersion {
    let author = version.author.map(|author| Author {
        cause: author.cause,
        user: Some(author.user).filter(|user| !user.is_empty()),
        address: author.address.parse().ok(),
        machine_token: author.machine_token,
    });
    KeyVersion { kv: version.kv.map(key_value).unwrap_or_default(), deleted: version.deleted, author }
}

pub(crate) fn session_info(info: v1::SessionInfo) -> SessionInfo {
    SessionInfo {
        id: info.session_id,
        owner: info.owner,
        ttl: Duration::from_millis(info.ttl_ms),
        remaining: Duration::from_millis(info.remaining_ms),
        opened_wall_ms: info.opened_wall_ms,
        keys: info.keys,
    }
}

pub(crate) fn leader_view(answer: v1::ElectionLeaderResponse) -> LeaderView {
    LeaderView { revision: answer.revision(), leader: answer.leader.map(claim), waiting: answer.waiting }
}

pub(crate) fn event(event: v1::Event) -> Event {
    Event {
        kind: match event.kind() {
            v1::event::Kind::Put => EventKind::Put,
            v1::event::Kind::Delete => EventKind::Delete,
        },
        kv: event.kv.map(key_value).unwrap_or_default(),
        prev: event.prev_kv.map(key_value),
    }
}

pub(crate) fn member(member: v1::Member) -> Member {
    Member {
        id: member.node_id,
        client_address: member.client_address,
        peer_address: member.peer_address,
        voter: member.voter,
    }
}

pub(crate) fn members(answer: v1::ClusterMembersResponse) -> Members {
    let header = answer.header.unwrap_or_default();
    Members {
        cluster_id: header.cluster_id,
        answered_by: header.node_id,
        leader: some(answer.leader),
        members: answer.members.into_iter().map(member).collect(),
    }
}

pub(crate) fn cluster_status(answer: v1::ClusterStatusResponse) -> ClusterStatus {
    let header = answer.header.unwrap_or_default();
    ClusterStatus {
        cluster_name: answer.cluster_name,
        cluster_id: header.cluster_id,
        answered_by: header.node_id,
        leader: some(answer.leader),
        term: answer.term,
        revision: header.revision,
        members: answer.members.into_iter().map(member_status).collect(),
        rescue: Some(answer.rescue).filter(|rescue| !rescue.is_empty()),
    }
}

fn peer_link(v1::PeerLink { to, round_trip_us, drops_large }: v1::PeerLink) -> PeerLink {
    PeerLink { to, round_trip: Duration::from_micros(round_trip_us), drops_large }
}

fn alarm(v1::Alarm { kind, message, since_wall_ms }: v1::Alarm) -> Alarm {
    Alarm { kind, message, since_wall_ms }
}

fn member_status(status: v1::MemberStatus) -> MemberStatus {
    MemberStatus {
        member: status.member.map(member).unwrap_or_default(),
        reachable: status.reachable,
        error: status.error,
        leader: some(status.leader),
        term: status.term,
        last_log_index: status.last_log_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        purged_index: status.purged_index,
        snapshot_index: status.snapshot_index,
        revision: status.revision,
        compacted_revision: status.compacted_revision,
        keys: status.keys,
        sessions: status.sessions,
        queues: status.queues,
        state_bytes: status.state_bytes,
        history_bytes: status.history_bytes,
        disk_bytes: status.disk_bytes,
        disk_free_bytes: status.disk_free_bytes,
        disk_full: status.disk_full,
        disk_stalled: status.disk_stalled,
        waits_for: (!status.waits_for.is_empty()).then_some(status.waits_for),
        version: status.version,
        uptime: Duration::from_millis(status.uptime_ms),
        state_hash: status.state_hash,
        level: status.level,
        commit: Some(status.commit).filter(|commit| !commit.is_empty()),
        cluster_level: status.cluster_level,
        caught_up: status.caught_up.unwrap_or(true),
        state_memory_bytes: status.state_memory_bytes,
        state_bytes_limit: status.state_bytes_limit,
        state_bytes_max: status.state_bytes_max,
        state_bytes_max_of: some(status.state_bytes_max_of),
        bounded: status.bounded,
        client_certificate_ends_wall_ms: some(status.client_certificate_ends_wall_ms),
        peer_certificate_ends_wall_ms: some(status.peer_certificate_ends_wall_ms),
        alarms: status.alarms.into_iter().map(alarm).collect(),
        removed: status.removed,
        unreached: status.unreached,
        links: status.links.into_iter().map(peer_link).collect(),
        sync_time: some(status.sync_us).map(Duration::from_micros),
        not_ready: Some(status.not_ready).filter(|why| !why.is_empty()),
    }
}

/// Converts an optional id: on the wire, 0 means none.
fn some(id: u64) -> Option<u64> {
    (id != 0).then_some(id)
}
