//! Writes a state as an etcd-format snapshot.

use std::{collections::BTreeSet, io, iter};

use prost::Message;
use ringfence_bolt::{Entries, Layout, PAGE_BYTES};
use ringfence_core::{
    KeysByRevision, Revision, Span, State,
    access::{Role, User},
    snapshot::Record,
};
use ringfence_proto::backup::SECTOR_BYTES;
use sha2::{Digest, Sha256};

use super::schema::{self, PLACE_BYTES, ROOT, StoredRole, UserOptions, bucket, encode, place, tombstone};
use crate::{
    backup::{self, Origin},
    records::gathered,
};

/// The approximate size of each part of a streamed snapshot.
const PART_BYTES: usize = 256 << 10;

/// A snapshot that is ready to be streamed. It shares its keys and values with the state, and needs
/// at most 32 bytes of extra memory per key.
pub struct Snapshot {
    database: Layout,
    state: State,
    beside_keys: State,
    origin: Origin,
}

impl Snapshot {
    /// Plans a snapshot. Takes time in proportion to the number of keys.
    ///
    /// # Errors
    /// See [`State::records`].
    pub fn new(state: State, origin: Origin) -> io::Result<Self> {
        let beside_keys = state.without_keys();
        let beside = OtherBuckets::gather(&beside_keys)?;
        let none = || Box::new(Vec::new()) as Box<dyn Entries + Send + Sync>;
        let keys = Keys { newest: beside.revision, keys: state.keys_by_revision() };
        let meta = vec![(schema::COMPACTED.to_vec(), place(beside.revision, 0).to_vec())];
        let database = Layout::new(vec![
            (bucket::ALARM, none()),
            (bucket::AUTH, Box::new(beside.auth)),
            (bucket::ROLES, Box::new(beside.roles)),
            (bucket::USERS, Box::new(beside.users)),
            (bucket::CLUSTER, none()),
            (bucket::KEY, Box::new(keys)),
            (bucket::LEASE, Box::new(beside.leases)),
            (bucket::MEMBERS, none()),
            (bucket::REMOVED_MEMBERS, none()),
            (bucket::META, Box::new(meta)),
        ]);
        Ok(Self { database, state, beside_keys, origin })
    }

    /// Returns the size of the bbolt database, which makes up nearly all of the snapshot.
    pub fn database_bytes(&self) -> u64 {
        self.database.bytes()
    }

    /// Returns the snapshot's bytes, in parts.
    ///
    /// # Errors
    /// See [`State::records`]. After an error, the remaining parts are useless.
    pub fn parts(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send + '_ {
        let (mut digest, mut bytes) = (Sha256::new(), 0);
        self.database().chain(self.rest()).map(Some).chain([None]).map(move |part| match part {
            Some(part) => part.inspect(|part| {
                digest.update(part);
                bytes += part.len();
            }),
            // etcd's tools expect whole sectors, followed by the digest.
            None => {
                let mut end = vec![0; bytes.next_multiple_of(SECTOR_BYTES) - bytes];
                digest.update(&end);
                end.extend(digest.finalize_reset());
                Ok(end)
            }
        })
    }

    fn database(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send + '_ {
        let mut pages = self.database.pages();
        iter::from_fn(move || {
            let mut part = Vec::with_capacity(PART_BYTES + PAGE_BYTES);
            while part.len() < PART_BYTES
                && let Some(pages) = pages.next()
            {
                part.extend(pages);
            }
            (!part.is_empty()).then_some(Ok(part))
        })
    }

    /// Encodes the records that etcd can't represent, which are appended after the database.
    fn rest(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send + '_ {
        let mut frames = Some(backup::begin(self.origin.clone(), &self.state));
        let mut records = gathered(&self.beside_keys);
        iter::from_fn(move || {
            let mut writer = match frames.take()? {
                Ok(writer) => writer,
                Err(error) => return Some(Err(error)),
            };
            let written = match records.next() {
                Some(gathered) => gathered.and_then(|gathered| writer.write(&gathered.raw)),
                None => return Some(writer.end().map(|()| std::mem::take(writer.out()))),
            };
            let part = written.map(|()| std::mem::take(writer.out()));
            frames = Some(Ok(writer));
            Some(part)
        })
    }
}

/// The content of etcd's buckets other than `key`.
#[derive(Default)]
struct OtherBuckets {
    revision: Revision,
    auth: Vec<(Vec<u8>, Vec<u8>)>,
    roles: Vec<(Vec<u8>, Vec<u8>)>,
    users: Vec<(Vec<u8>, Vec<u8>)>,
    leases: Leases,
}

impl OtherBuckets {
    fn gather(state: &State) -> io::Result<Self> {
        let (mut beside, mut admins) = (Self::default(), BTreeSet::from([ROOT.to_owned()]));
        for record in state.records() {
            match record? {
                Record::Header(header) => {
                    beside.revision = header.revision;
                    beside.auth = vec![
                        (schema::IS_ENFORCED.to_vec(), vec![header.enforced.into()]),
                        // Add 1, because etcd treats auth revision 0 as unset.
                        (schema::AUTH_REVISION.to_vec(), (header.rules + 1).to_be_bytes().to_vec()),
                    ];
                }
                Record::Session(session) => beside.leases.0.push((session.id.0, session.ttl_ms)),
                Record::Role(role) => {
                    if allows_everything(&role) {
                        admins.insert(role.name.clone());
                    }
                    let stored = StoredRole::from(&*role).encode_to_vec();
                    beside.roles.push((role.name.clone().into_bytes(), stored));
                }
                // Skip the anonymous user, which etcd doesn't have.
                Record::User(user) if !user.name.is_empty() => {
                    let stored = stored_user(&user, &admins).encode_to_vec();
                    beside.users.push((user.name.clone().into_bytes(), stored));
                }
                _ => {}
            }
        }
        Ok(beside)
    }
}

fn allows_everything(role: &Role) -> bool {
    let has_all = |span: &Span| matches!(span, Span::Prefix(start) | Span::From(start) if start.is_empty());
    role.rules.iter().any(|rule| rule.rights.admin && has_all(&rule.span))
}

/// Converts a user to etcd's form. etcd can't verify our password hashes, so the user can't log in
/// until an admin sets a new password.
fn stored_user(user: &User, admins: &BTreeSet<String>) -> schema::User {
    let mut roles = user.roles.clone();
    // etcd has a single admin role, `root`, so give it to every user with an admin role.
    if roles.iter().any(|role| admins.contains(role)) {
        roles.push(ROOT.to_owned());
    }
    roles.sort();
    roles.dedup();
    let options = Some(UserOptions { no_password: user.password.is_empty() });
    schema::User { name: user.name.clone(), password: Vec::new(), roles, options }
}

/// The newest version of each key.
struct Keys {
    keys: KeysByRevision,
    newest: Revision,
}

impl Keys {
    /// Whether no live key was written in the newest revision, for example because that revision
    /// only deleted keys. The snapshot then includes a tombstone at that revision, so that etcd's
    /// tools report the right revision.
    fn ends_with_deletion(&self) -> bool {
        let last = self.keys.len().checked_sub(1).and_then(|last| self.keys.get(last));
        last.is_none_or(|last| last.mod_revision < self.newest)
    }
}

impl Entries for Keys {
    fn count(&self) -> usize {
        self.keys.len() + usize::from(self.ends_with_deletion())
    }

    fn lengths(&self, index: usize) -> (usize, usize) {
        let Some(version) = self.keys.get(index) else { return (PLACE_BYTES + 1, 0) };
        let mut bytes = 0;
        encode(&version, |piece| bytes += piece.len());
        (PLACE_BYTES, bytes)
    }

    fn key(&self, index: usize, out: &mut Vec<u8>) {
        match self.keys.get(index) {
            Some(version) => out.extend(place(version.mod_revision, self.keys.place_in_revision(index) as u64)),
            None => out.extend(tombstone(self.newest)),
        }
    }

    fn value(&self, index: usize, out: &mut Vec<u8>) {
        if let Some(version) = self.keys.get(index) {
            encode(&version, |piece| out.extend(piece));
        }
    }
}

/// The sessions, each with its TTL in milliseconds.
#[derive(Default)]
struct Leases(Vec<(u64, u64)>);

impl Leases {
    fn lease(&self, index: usize) -> schema::Lease {
        let (id, ttl_ms) = self.0.get(index).copied().unwrap_or_default();
        schema::Lease { id: id as i64, ttl: (ttl_ms / 1000).max(1) as i64 }
    }
}

impl Entries for Leases {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn lengths(&self, index: usize) -> (usize, usize) {
        (size_of::<i64>(), self.lease(index).encoded_len())
    }

    fn key(&self, index: usize, out: &mut Vec<u8>) {
        out.extend(self.lease(index).id.to_be_bytes());
    }

    fn value(&self, index: usize, out: &mut Vec<u8>) {
        out.extend(self.lease(index).encode_to_vec());
    }
}
