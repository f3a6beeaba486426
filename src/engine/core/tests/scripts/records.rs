//! Formats a snapshot's records as script output.

use ringfence_core::snapshot::Record;

use crate::output::{self, bond, guard, text};

pub fn line(record: &Record) -> String {
    match record {
        Record::Header(header) => {
            let rules = match (header.rules, header.enforced) {
                (0, _) => String::new(),
                (rules, enforced) => format!(", rules {rules}{}", if enforced { ", enforced" } else { "" }),
            };
            format!(
                "header: format {}, revision {}, compacted {}, clock {}, sequential {}, level {}{rules}",
                header.format, header.revision, header.compacted, header.clock_ms, header.sequential, header.level
            )
        }
        Record::Version(version) if version.deleted => {
            format!("version: {} deleted in {}", text(&version.key), version.mod_revision)
        }
        Record::Version(version) => format!(
            "version: {} = {} in {}, created {}, version {}{}{}",
            text(&version.key),
            text(&version.value),
            version.mod_revision,
            version.create_revision,
            version.version,
            bond(version.session),
            if version.claim { ", claim" } else { "" }
        ),
        Record::Session(session) => format!(
            "session: {} of {}, TTL {}, deadline {}, opened at {}, sequence {}{}",
            session.id.0,
            session.owner,
            session.ttl_ms,
            session.deadline_ms,
            session.opened_wall_ms,
            session.sequence,
            guard(&session.principal, session.kind, session.connection)
        ),
        Record::Opener(id, opener) => format!("opener: {opener:?} of session {}", id.0),
        Record::Remembered(remembered) => {
            let result = if remembered.result.is_ok() { "a reply" } else { "a refusal" };
            format!("remembered: {result} to {} of session {}", remembered.sequence, remembered.session.0)
        }
        Record::SingleWrite(write) => {
            let result = if write.result.is_ok() { "a reply" } else { "a refusal" };
            format!("single write: {result} to {}/{}", write.id.revision, write.id.random)
        }
        Record::Permits(permits) => {
            format!("permits: {} of {}, with {} owners", permits.permits, text(&permits.name), permits.owners)
        }
        Record::Author(by) => format!("author: {}", by.as_ref().map_or("unknown".to_owned(), crate::output::author)),
        Record::Calls(calls) => format!("calls: {calls:?}"),
        Record::Claim(claim) => format!(
            "claim: {}, token {}, session {}, suffix {}, {:?}, attempt {}, granted at {}",
            text(&claim.name),
            claim.token,
            claim.session.0,
            text(&claim.suffix),
            claim.mode,
            claim.attempt,
            claim.granted_wall_ms
        ),
        Record::Role(role) => output::role(role),
        Record::Quotas(role, quotas) => format!("quotas of {role}: {quotas:?}"),
        Record::User(user) => output::user(user),
        Record::OldPassword(user, password) => format!("old password: {} of {user}", text(password)),
        Record::Revocation(revoked, revision) => format!("revocation: {revoked:?} at {revision}"),
        Record::Node(key, node) => format!("node: {}, {} creates, {:?}", text(key), node.creates, node.lifetime),
        Record::End(key, end_ms) => format!("end: {} at {end_ms}", text(key)),
        Record::Holders(holders) => format!("holders: TTL {}, wait until {}", holders.ttl_ms_max, holders.wait_ends_ms),
        Record::Instance(instance) => format!("instance: {instance}"),
        Record::Trailer(trailer) => format!("trailer: after {} records", trailer.records),
    }
}
