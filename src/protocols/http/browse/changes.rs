//! Builds the JSON for the past changes of keys.

use bytes::Bytes;
use ringfence_core::{KeyVersion, SessionId};
use ringfence_proto::v1::{KeyChange, KeyChangesResponse};
use ringfence_service::key_history::decode_author;
use schemars::JsonSchema;
use serde::Serialize;

use crate::shapes::{Author, Key};

/// Writes and deletions of keys, also from before the last compaction.
#[derive(Serialize, JsonSchema)]
pub struct Changes {
    /// Newest first.
    changes: Vec<Change>,
    /// The URL of the next page; null on the last page.
    next: Option<String>,
    /// The times in which changes of these keys may be missing.
    gaps: Vec<Gap>,
    /// Whether the caller may read only some keys of the prefix.
    partial: bool,
    /// The members that didn't add their records.
    silent_members: Vec<u64>,
    revision: u64,
}

#[derive(Serialize, JsonSchema)]
struct Change {
    #[serde(flatten)]
    key: Key,
    deleted: bool,
    /// Whether the value was purged, or isn't recorded. It is then absent.
    value_lost: bool,
    /// Null if the version was written below feature level 6, or comes from a backup.
    author: Option<Author>,
}

#[derive(Serialize, JsonSchema)]
struct Gap {
    from_wall_ms: u64,
    to_wall_ms: u64,
}

impl Changes {
    /// `next_page` makes a URL of a cursor that [`read_cursor`] reads.
    pub fn of(answer: KeyChangesResponse, revision: u64, next_page: impl Fn(&[u8]) -> String) -> Self {
        let last = answer.changes.last().filter(|_| answer.more).and_then(|last| last.version.as_ref()?.kv.as_ref());
        let next = last.map(|last| next_page(&[format!("{}:", last.mod_revision).as_bytes(), &last.key].concat()));
        Self {
            changes: answer.changes.into_iter().map(Change::from).collect(),
            next,
            gaps: answer
                .gaps
                .iter()
                .map(|gap| Gap { from_wall_ms: gap.from_wall_ms, to_wall_ms: gap.to_wall_ms })
                .collect(),
            partial: answer.partial,
            silent_members: answer.silent_members,
            revision,
        }
    }
}

/// Reads `REVISION:KEY`.
pub fn read_cursor(cursor: &Bytes) -> Option<(u64, Bytes)> {
    let colon = cursor.iter().position(|byte| *byte == b':')?;
    Some((std::str::from_utf8(&cursor[..colon]).ok()?.parse().ok()?, cursor.slice(colon + 1..)))
}

impl From<KeyChange> for Change {
    fn from(KeyChange { version, value_lost }: KeyChange) -> Self {
        let version = version.unwrap_or_default();
        let kv = version.kv.unwrap_or_default();
        let key = Key::from(&KeyVersion {
            key: kv.key,
            value: kv.value,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            session: (kv.session_id != 0).then_some(SessionId(kv.session_id)),
            wall_ms: kv.modified_wall_ms,
            claim: kv.claim,
            deleted: version.deleted,
        });
        Self {
            key: if value_lost { key.without_value() } else { key },
            deleted: version.deleted,
            value_lost,
            author: version.author.map(|author| Author::from(&decode_author(author))),
        }
    }
}
