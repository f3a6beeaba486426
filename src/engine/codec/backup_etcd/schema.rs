//! How etcd stores keys, leases, users and roles.

use bytes::{BufMut, Bytes};
use prost::Message;
use ringfence_core::{
    KeyVersion, Revision, Span,
    access::{Rights, Role, Rule},
};

/// The names of the buckets.
pub mod bucket {
    pub const ALARM: &str = "alarm";
    pub const AUTH: &str = "auth";
    pub const ROLES: &str = "authRoles";
    pub const USERS: &str = "authUsers";
    pub const CLUSTER: &str = "cluster";
    pub const KEY: &str = "key";
    pub const LEASE: &str = "lease";
    pub const MEMBERS: &str = "members";
    pub const REMOVED_MEMBERS: &str = "members_removed";
    pub const META: &str = "meta";
}

/// A key in the `auth` bucket. Its value is one byte, 1 if authentication is enabled.
pub const IS_ENFORCED: &[u8] = b"authEnabled";
/// A key in the `auth` bucket. Its value counts the changes to users and roles.
pub const AUTH_REVISION: &[u8] = b"authRevision";
/// A key in the `meta` bucket. Its value is the compacted revision.
pub const COMPACTED: &[u8] = b"finishedCompactRev";
/// A key in the `meta` bucket. Its value is the target revision of a compaction that may still be
/// running.
pub const COMPACTING: &[u8] = b"scheduledCompactRev";

/// The role that may do everything. etcd recognises it by name.
pub const ROOT: &str = "root";

/// The length of a key in the `key` bucket.
pub const PLACE_BYTES: usize = 17;
const TOMBSTONE: u8 = b't';

/// Builds the key under which the `key` bucket stores a change. It consists of the change's
/// revision and the change's index within that revision.
pub fn place(revision: Revision, number: u64) -> [u8; PLACE_BYTES] {
    let mut place = [b'_'; PLACE_BYTES];
    place[..8].copy_from_slice(&revision.to_be_bytes());
    place[9..].copy_from_slice(&number.to_be_bytes());
    place
}

/// Builds the bucket key of a deletion.
pub fn tombstone(revision: Revision) -> Vec<u8> {
    [&place(revision, 0)[..], &[TOMBSTONE]].concat()
}

/// Parses a bucket key into its revision, and whether it marks a deletion.
pub fn revision(place: &[u8]) -> Option<(Revision, bool)> {
    let is_deletion = match place.get(PLACE_BYTES..)? {
        [] => false,
        [TOMBSTONE] => true,
        _ => return None,
    };
    let revision = i64::from_be_bytes(*place.first_chunk()?);
    Some((u64::try_from(revision).ok()?, is_deletion))
}

/// A version of a key.
#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// Encodes a version as a [`KeyValue`]. Passes it to `give` in pieces, to avoid copying large
/// values.
pub fn encode(version: &KeyVersion<&[u8]>, mut give: impl FnMut(&[u8])) {
    const KEY: u8 = 1 << 3 | 2;
    const VALUE: u8 = 5 << 3 | 2;
    let mut fields = Vec::with_capacity(64);
    field(KEY, version.key.len() as u64, &mut fields);
    give(&fields);
    give(version.key);
    fields.clear();
    for (tag, number) in [(2, version.create_revision), (3, version.mod_revision), (4, version.version)] {
        field(tag << 3, number, &mut fields);
    }
    field(VALUE, version.value.len() as u64, &mut fields);
    give(&fields);
    give(version.value);
    fields.clear();
    field(6 << 3, version.session.map_or(0, |session| session.0), &mut fields);
    give(&fields);
}

/// Writes a varint field, or a field's length prefix. Protobuf omits fields that are 0.
fn field(tag: u8, number: u64, out: &mut Vec<u8>) {
    if number > 0 {
        out.put_u8(tag);
        // Writing to a vector can't fail.
        let _ = prost::encode_length_delimiter(number as usize, out);
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The TTL in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct User {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The password's bcrypt hash.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The role names, sorted.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub options: Option<UserOptions>,
}

#[derive(Clone, PartialEq, Message)]
pub struct UserOptions {
    /// The user can't log in with a password, only with a certificate.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct StoredRole {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub permissions: Vec<Permission>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Permission {
    /// [`READ`], [`WRITE`] or [`BOTH`].
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

const READ: i32 = 0;
const WRITE: i32 = 1;
const BOTH: i32 = 2;

/// The `range_end` of an unbounded range. A range that also starts with this byte string covers all
/// keys.
const NO_END: &[u8] = b"\0";

impl From<&Role> for StoredRole {
    fn from(role: &Role) -> Self {
        Self { name: role.name.clone(), permissions: role.rules.iter().filter_map(permission).collect() }
    }
}

/// Converts a rule to an etcd permission. etcd has no equivalent of a rule with only lock or admin
/// rights.
fn permission(rule: &Rule) -> Option<Permission> {
    let kind = match (rule.rights.read, rule.rights.write) {
        (true, true) => BOTH,
        (true, false) => READ,
        (false, true) => WRITE,
        (false, false) => return None,
    };
    let no_end = || Bytes::from_static(NO_END);
    let or_no_end = |key: &Bytes| if key.is_empty() { no_end() } else { key.clone() };
    let (key, range_end) = match &rule.span {
        Span::Key(key) => (key.clone(), Bytes::new()),
        Span::Between { start, end } => (or_no_end(start), end.clone()),
        Span::Prefix(prefix) => (or_no_end(prefix), Span::end_of_prefix(prefix).unwrap_or_else(no_end)),
        Span::From(start) => (or_no_end(start), no_end()),
    };
    Some(Permission { kind, key, range_end })
}

impl From<StoredRole> for Role {
    fn from(role: StoredRole) -> Self {
        let everything = Rights { read: true, write: true, lock: true, admin: true };
        if role.name == ROOT {
            return Self {
                rules: vec![Rule { span: Span::Prefix(Bytes::new()), rights: everything }],
                name: role.name,
            };
        }
        Self { name: role.name, rules: role.permissions.into_iter().map(rule).collect() }
    }
}

/// Converts an etcd permission to a rule. The right to write keys includes the right to lock them.
fn rule(Permission { kind, key, range_end }: Permission) -> Rule {
    let (read, write) = (kind != WRITE, kind != READ);
    let span = match &range_end[..] {
        [] => Span::Key(key),
        NO_END if key == NO_END => Span::Prefix(Bytes::new()),
        NO_END => Span::From(key),
        end if Span::end_of_prefix(&key).as_deref() == Some(end) => Span::Prefix(key),
        _ => Span::Between { start: key, end: range_end },
    };
    Rule { span, rights: Rights { read, write, lock: write, admin: false } }
}
