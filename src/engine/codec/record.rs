//! Encodes and decodes the records of a snapshot.

use ringfence_core::{
    Holders, KeyVersion, SessionId,
    snapshot::{Claim, Header, Permits, Record, Remembered, Session, SingleWrite, Trailer},
};
use ringfence_proto::storage as pb;

use super::{
    DecodeError, access,
    author::{author_from, author_to},
    calls::{call_from, call_to},
    command::{mode_from, mode_to, session_kind_from, session_kind_to, write_id_from, write_id_to},
    fields::{own, session_from},
    result_from, result_to, tree,
};

/// Encodes a snapshot record.
pub fn record_to(record: Record) -> pb::StateRecord {
    use pb::state_record::Record as Message;
    let record = match record {
        Record::Header(header) => Message::Header(pb::StateHeader {
            format: header.format,
            revision: header.revision,
            compacted: header.compacted,
            clock_ms: header.clock_ms,
            sequential: header.sequential,
            hash: header.hash,
            level: header.level,
            rules: header.rules,
            enforced: header.enforced,
        }),
        Record::Version(version) => Message::Version(pb::StateVersion {
            key: version.key,
            value: version.value,
            create_revision: version.create_revision,
            mod_revision: version.mod_revision,
            version: version.version,
            session: version.session.map_or(0, |id| id.0),
            wall_ms: version.wall_ms,
            claim: version.claim,
            deleted: version.deleted,
        }),
        Record::Author(author) => Message::Author(author_to(author)),
        Record::Session(session) => Message::Session(pb::StateSession {
            id: session.id.0,
            owner: session.owner,
            ttl_ms: session.ttl_ms,
            deadline_ms: session.deadline_ms,
            opened_wall_ms: session.opened_wall_ms,
            sequence: session.sequence,
            principal: session.principal,
            kind: session_kind_to(session.kind),
            password: session.password,
            connection: session.connection,
        }),
        Record::Opener(id, opener) => {
            Message::Opener(pb::StateOpener { session: id.0, opener: access::opener_to(Some(opener)) })
        }
        Record::Remembered(remembered) => Message::Remembered(pb::StateRemembered {
            session: remembered.session.0,
            sequence: remembered.sequence,
            command: remembered.command,
            result: Some(result_to(&remembered.result)),
        }),
        Record::SingleWrite(write) => Message::SingleWrite(pb::StateSingleWrite {
            id: Some(write_id_to(write.id)),
            command: write.command,
            result: Some(result_to(&write.result)),
        }),
        Record::Calls(calls) => Message::Calls(pb::Calls { calls: calls.into_iter().map(call_to).collect() }),
        Record::Claim(claim) => Message::Claim(pb::StateClaim {
            name: claim.name,
            session: claim.session.0,
            suffix: claim.suffix,
            token: claim.token,
            mode: Some(mode_to(claim.mode)),
            attempt: claim.attempt,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: claim.granted_wall_ms,
            key: claim.key,
        }),
        Record::Permits(permits) => {
            Message::Permits(pb::StatePermits { name: permits.name, permits: permits.permits, owners: permits.owners })
        }
        Record::Role(role) => Message::Role(access::role_to(&role)),
        Record::Quotas(role, quotas) => Message::Quotas(access::quotas_to(role, quotas)),
        Record::User(user) => Message::User(access::user_to(&user)),
        Record::OldPassword(user, password) => Message::OldPassword(pb::UserPassword { user, password }),
        Record::Revocation(revoked, revision) => Message::Revocation(access::revocation_to(revoked, revision)),
        Record::Node(key, node) => Message::Node(tree::record_to(key, &node)),
        Record::End(key, end_ms) => Message::End(pb::StateEnd { key, end_ms }),
        Record::Instance(instance) => Message::Instance(instance),
        Record::Holders(Holders { ttl_ms_max, wait_ends_ms }) => {
            Message::Holders(pb::StateHolders { ttl_ms_max, wait_ends_ms })
        }
        Record::Trailer(trailer) => Message::Trailer(pb::StateTrailer { records: trailer.records }),
    };
    pb::StateRecord { record: Some(record) }
}

/// Decodes a snapshot record.
///
/// # Errors
/// If the message is invalid.
pub fn record_from(message: pb::StateRecord) -> Result<Record, DecodeError> {
    use pb::state_record::Record as Message;
    Ok(match message.record.ok_or(DecodeError::Missing("snapshot record"))? {
        Message::Header(header) => Record::Header(Header {
            format: header.format,
            revision: header.revision,
            compacted: header.compacted,
            clock_ms: header.clock_ms,
            sequential: header.sequential,
            hash: header.hash,
            level: header.level,
            rules: header.rules,
            enforced: header.enforced,
        }),
        Message::Version(version) => Record::Version(KeyVersion {
            key: own(&version.key),
            value: own(&version.value),
            create_revision: version.create_revision,
            mod_revision: version.mod_revision,
            version: version.version,
            session: session_from(version.session),
            wall_ms: version.wall_ms,
            claim: version.claim,
            deleted: version.deleted,
        }),
        Message::Author(author) => Record::Author(author_from(author)?),
        Message::Session(session) => Record::Session(Session {
            id: SessionId(session.id),
            owner: session.owner,
            ttl_ms: session.ttl_ms,
            deadline_ms: session.deadline_ms,
            opened_wall_ms: session.opened_wall_ms,
            sequence: session.sequence,
            principal: session.principal,
            kind: session_kind_from(session.kind)?,
            password: own(&session.password),
            connection: session.connection,
        }),
        Message::Opener(pb::StateOpener { session, opener }) => {
            Record::Opener(SessionId(session), access::opener_from(opener)?.ok_or(DecodeError::Missing("opener"))?)
        }
        Message::Remembered(remembered) => Record::Remembered(Remembered {
            session: SessionId(remembered.session),
            sequence: remembered.sequence,
            command: remembered.command,
            result: result_from(remembered.result.ok_or(DecodeError::Missing("remembered result"))?)?,
        }),
        Message::SingleWrite(write) => Record::SingleWrite(SingleWrite {
            id: write_id_from(write.id.ok_or(DecodeError::Missing("write id"))?),
            command: write.command,
            result: result_from(write.result.ok_or(DecodeError::Missing("write result"))?)?,
        }),
        Message::Calls(list) => Record::Calls(list.calls.into_iter().map(call_from).collect()),
        Message::Claim(claim) => Record::Claim(Claim {
            name: own(&claim.name),
            session: SessionId(claim.session),
            suffix: own(&claim.suffix),
            token: claim.token,
            mode: mode_from(claim.mode)?,
            attempt: claim.attempt,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: claim.granted_wall_ms,
            key: own(&claim.key),
        }),
        Message::Permits(permits) => {
            Record::Permits(Permits { name: own(&permits.name), permits: permits.permits, owners: permits.owners })
        }
        Message::Role(role) => Record::Role(access::role_from(role)?.into()),
        Message::Quotas(set) => Record::Quotas(set.role.clone(), access::quotas_from(&set)),
        Message::User(user) => Record::User(access::user_from(user).into()),
        Message::OldPassword(old) => Record::OldPassword(old.user, own(&old.password)),
        Message::Revocation(loss) => Record::Revocation(access::revoked_from(loss.revoked)?, loss.revision),
        Message::Node(node) => Record::Node(own(&node.key), tree::record_from(node)?),
        Message::End(end) => Record::End(own(&end.key), end.end_ms),
        Message::Instance(instance) => Record::Instance(instance),
        Message::Holders(pb::StateHolders { ttl_ms_max, wait_ends_ms }) => {
            Record::Holders(Holders { ttl_ms_max, wait_ends_ms })
        }
        Message::Trailer(trailer) => Record::Trailer(Trailer { records: trailer.records }),
    })
}
