//! Converts the state machine's answers to protobuf. Requests are converted in
//! [`super::convert_request`].

use ringfence_core::{
    self as core, Author, ClaimView, EventKind, KeyVersion, Mode, OpReply, TxnReply,
    query::{RangeAnswer, SessionView},
};
use ringfence_proto::v1;
use ringfence_service::Header;

/// Converts a response header.
pub fn response_header(header: Header) -> v1::ResponseHeader {
    let Header { cluster, instance, member, revision, term } = header;
    v1::ResponseHeader { cluster_id: cluster, instance_id: instance, node_id: member, revision, term }
}

/// Converts a version in a key's history.
pub fn past_version((version, author): (KeyVersion, Option<Author>)) -> v1::KeyVersion {
    let author = author.map(|author| {
        let writer = author.writer().cloned().unwrap_or_default();
        v1::Author {
            cause: author.cause().to_owned(),
            user: writer.user,
            address: writer.address.map(|address| address.to_string()).unwrap_or_default(),
            machine_token: writer.is_machine,
        }
    });
    v1::KeyVersion { deleted: version.deleted, kv: Some(key_value(version)), author }
}

/// Converts a version of a key.
pub fn key_value(view: KeyVersion) -> v1::KeyValue {
    v1::KeyValue {
        key: view.key,
        value: view.value,
        create_revision: view.create_revision,
        mod_revision: view.mod_revision,
        version: view.version,
        session_id: view.session.map_or(0, |session| session.0),
        modified_wall_ms: view.wall_ms,
        claim: view.claim,
    }
}

/// Converts a claim.
pub fn claim(view: ClaimView) -> v1::Claim {
    let (mode, permits) = lock_mode(view.mode);
    v1::Claim {
        name: view.name,
        key: view.key,
        session_id: view.session.0,
        suffix: view.suffix,
        token: view.token,
        mode: mode.into(),
        permits,
        owner: view.owner,
        value: view.value,
        session_owner: view.session_owner,
        claimed_wall_ms: view.claimed_wall_ms,
        granted_wall_ms: view.granted_wall_ms,
        mod_revision: view.mod_revision,
    }
}

/// Converts a lock mode. The number of permits is 0 except for a semaphore.
pub fn lock_mode(mode: Mode) -> (v1::LockMode, u32) {
    match mode {
        Mode::Exclusive => (v1::LockMode::Exclusive, 0),
        Mode::Shared => (v1::LockMode::Shared, 0),
        Mode::Semaphore(permits) => (v1::LockMode::Semaphore, permits),
    }
}

/// Converts a watch event, with the previous version if `with_prev` is set.
pub fn event(event: &core::Event, with_prev: bool) -> v1::Event {
    let kind = match event.kind() {
        EventKind::Put => v1::event::Kind::Put,
        EventKind::Delete => v1::event::Kind::Delete,
    };
    let prev = if with_prev { event.prev() } else { None };
    v1::Event { kind: kind.into(), kv: Some(key_value(event.version())), prev_kv: prev.map(key_value) }
}

/// Converts a session. The result has the number of its keys, but not the keys themselves.
pub fn session_info(view: &SessionView) -> v1::SessionInfo {
    v1::SessionInfo {
        session_id: view.id.0,
        owner: view.owner.clone(),
        ttl_ms: view.ttl_ms,
        remaining_ms: view.remaining_ms,
        opened_wall_ms: view.opened_wall_ms,
        keys: view.keys.len() as u64,
    }
}

/// Converts the answer of a range read. `header` is `None` for a range inside a transaction.
pub fn range_response(answer: RangeAnswer, header: Option<v1::ResponseHeader>) -> v1::RangeResponse {
    v1::RangeResponse {
        header,
        kvs: answer.keys.into_iter().map(key_value).collect(),
        more: answer.more,
        count: answer.count,
    }
}

/// Converts a transaction's reply. A nested transaction has no header.
pub fn txn_response(reply: TxnReply, header: Option<v1::ResponseHeader>) -> v1::TxnResponse {
    v1::TxnResponse {
        header,
        succeeded: reply.succeeded,
        responses: reply
            .results
            .into_iter()
            .map(|result| v1::TxnOpResponse { op: Some(op_response(result)) })
            .collect(),
    }
}

fn op_response(reply: OpReply) -> v1::txn_op_response::Op {
    use v1::txn_op_response::Op;
    match reply {
        OpReply::Put { key, prev } => Op::Put(v1::PutResponse { header: None, key, prev_kv: prev.map(key_value) }),
        OpReply::Delete { deleted, prev } => Op::Delete(v1::DeleteResponse {
            header: None,
            deleted,
            prev_kvs: prev.into_iter().map(key_value).collect(),
        }),
        OpReply::Range(answer) => Op::Range(range_response(answer, None)),
        OpReply::Txn(reply) => Op::Txn(txn_response(reply, None)),
    }
}

/// Builds a response header from the locally applied state. Its revision is `at_least` or higher.
pub fn header(service: &ringfence_service::Service, at_least: u64) -> Option<v1::ResponseHeader> {
    Some(response_header(service.header(at_least)))
}
