//! Restores a state from an etcd-format snapshot, written by either etcd or Ringfence.

use std::{
    collections::{BTreeMap, HashSet},
    io::{self, BufReader, Read, Seek, SeekFrom},
    time::SystemTime,
};

use bytes::Bytes;
use prost::Message;
use ringfence_bolt::{Database, Layout};
use ringfence_core::{
    Command, KeyVersion, Mode, Revision, SessionId, SessionKind, State,
    access::{AccessChange, Role, User},
    levels::{LEVEL_ETCD, file_format},
    limits,
    snapshot::{self, Claim, Header, Record, Session, Trailer},
};
use ringfence_proto::{
    backup::{BackupReader, Digested},
    storage::BackupHeader,
};

use super::schema::{self, KeyValue, ROOT, StoredRole, bucket};
use crate::{backup, record_from};

/// Maximum bytes of a key in an error message.
const SHOWN_BYTES_MAX: usize = 200;
/// Maximum number of keys, users or roles that an error message names.
const NAMED_MAX: usize = 10;

/// The result of reading a snapshot.
pub struct Restored {
    /// The snapshot's metadata. A snapshot from etcd names no cluster.
    pub header: BackupHeader,
    /// The restored state.
    pub state: State,
    /// The users whose etcd password hash couldn't be imported.
    pub without_password: Vec<String>,
}

/// Reads and validates a whole snapshot.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] for a damaged file,
/// [`io::ErrorKind::InvalidInput`] if its content exceeds Ringfence's limits, or any I/O error.
pub fn read(mut input: impl Read + Seek) -> io::Result<Restored> {
    let mut digested = Digested::new(BufReader::with_capacity(1 << 20, &mut input));
    io::copy(&mut digested, &mut io::sink())?;
    digested.check()?;
    let mut database = Database::open(&mut input)?;
    let keys = Keys::read(&mut database)?;
    let meta = database.meta();
    if meta.transaction > Layout::TRANSACTION {
        return of_etcd(&mut database, keys);
    }
    input.seek(SeekFrom::Start(meta.bytes()))?;
    let mut rest = BackupReader::new(BufReader::new(&mut input))?;
    let mut records = Vec::new();
    while let Some(record) = rest.next_record()? {
        records.push(record_from(record)?);
    }
    rest.expect_end()?;
    let header = rest.header().clone();
    let state = keys.with(records, header.taken_wall_ms)?;
    backup::check(&header, &state)?;
    Ok(Restored { header, state, without_password: Vec::new() })
}

/// The live keys, and the newest revision.
#[derive(Default)]
struct Keys {
    living: BTreeMap<Bytes, KeyValue>,
    revision: Revision,
}

impl Keys {
    fn read(database: &mut Database<impl Read + Seek>) -> io::Result<Self> {
        let mut keys = Self::default();
        database.for_each(bucket::KEY, |place, value| {
            let (revision, is_deletion) = schema::revision(place).ok_or_else(|| damaged("a revision is malformed"))?;
            let version = KeyValue::decode(value).map_err(|error| damaged(&format!("a key is malformed: {error}")))?;
            keys.revision = keys.revision.max(revision);
            // Apply the change. A record without a key changes nothing: it only marks that the
            // revision was reached.
            if is_deletion {
                keys.living.remove(&version.key);
            } else if !version.key.is_empty() {
                keys.living.insert(version.key.clone(), version);
            }
            Ok(())
        })?;
        database.for_each(bucket::META, |name, value| {
            if [schema::COMPACTED, schema::COMPACTING].contains(&name)
                && let Some((revision, _)) = schema::revision(value)
            {
                keys.revision = keys.revision.max(revision);
            }
            Ok(())
        })?;
        Ok(keys)
    }

    /// Builds a state from these keys and the other records. The state has no history.
    fn with(self, records: Vec<Record>, wall_ms: u64) -> io::Result<State> {
        let claim = |record: &Record| if let Record::Claim(claim) = record { Some(claim.own_key()) } else { None };
        let claims: HashSet<Bytes> = records.iter().filter_map(claim).collect();
        let mut records = records.into_iter().filter(|record| !matches!(record, Record::Trailer(_)));
        let Some(Record::Header(header)) = records.next() else { return Err(damaged("its header is missing")) };
        let header = Header { compacted: header.revision, ..header };
        let number = |number: i64| u64::try_from(number).unwrap_or_default();
        let versions = self.living.into_values().map(|stored| {
            Record::Version(KeyVersion {
                create_revision: number(stored.create_revision),
                mod_revision: number(stored.mod_revision),
                version: number(stored.version),
                session: Some(number(stored.lease)).filter(|id| *id > 0).map(SessionId),
                wall_ms,
                claim: claims.contains(&stored.key),
                deleted: false,
                key: stored.key,
                value: stored.value,
            })
        });
        let mut count = 0;
        let all = [Record::Header(header)].into_iter().chain(versions).chain(records).map(Some).chain([None]);
        let all = all.map(|record| {
            count += u64::from(record.is_some());
            record.unwrap_or(Record::Trailer(Trailer { records: count }))
        });
        State::restore(all).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Names each key that exceeds Ringfence's limits, with the limit.
    fn unfit(&self) -> impl Iterator<Item = String> {
        let value_bytes_max = limits::at(LEVEL_ETCD).value_bytes_max;
        let what_is_wrong = move |stored: &KeyValue| match (stored.key.len(), stored.value.len()) {
            (bytes, _) if bytes > limits::KEY_BYTES_MAX => {
                Some(format!("it has {bytes} bytes, and a key has {} at most", limits::KEY_BYTES_MAX))
            }
            (_, bytes) if bytes > value_bytes_max => {
                Some(format!("its value has {bytes} bytes, and a value has {value_bytes_max} at most"))
            }
            _ if stored.lease < 0 => Some("the id of its lease is negative".to_owned()),
            _ => None,
        };
        self.living.values().filter_map(move |stored| {
            let key = stored.key.get(..SHOWN_BYTES_MAX).unwrap_or(&stored.key).escape_ascii();
            what_is_wrong(stored).map(|why| format!("the key \"{key}\": {why}"))
        })
    }

    /// Finds the lock and election keys of etcd clients, and returns them as claims. Such a key is
    /// named `NAME/LEASE`, and is bound to the lease in its name. The key's create revision
    /// determines its position in the queue.
    fn claims(&self, wall_ms: u64) -> Vec<Record> {
        let mut claims = BTreeMap::new();
        for stored in self.living.values().filter(|stored| stored.lease > 0) {
            let Some(slash) = stored.key.iter().rposition(|byte| *byte == b'/') else { continue };
            let name = stored.key.slice(..slash);
            let is_name = || {
                Command::ForceRelease { name: name.clone(), token: 1, reason: String::new() }.check(LEVEL_ETCD).is_ok()
            };
            if stored.key[slash + 1..] == *format!("{:x}", stored.lease).as_bytes() && is_name() {
                // Claims on one name need distinct revisions, so a second key with the same
                // revision stays an ordinary key.
                claims.entry((name, stored.create_revision)).or_insert(stored);
            }
        }
        let mut last = Bytes::new();
        let claims = claims.into_iter().map(|((name, token), stored)| {
            let is_first = std::mem::replace(&mut last, name.clone()) != name;
            Record::Claim(Claim {
                name,
                session: SessionId(stored.lease.unsigned_abs()),
                suffix: Bytes::new(),
                token: token.unsigned_abs(),
                mode: Mode::Exclusive,
                attempt: 0,
                claimed_wall_ms: wall_ms,
                granted_wall_ms: if is_first { wall_ms } else { 0 },
                key: stored.key.clone(),
            })
        });
        claims.collect()
    }
}

/// Builds the state from a snapshot that etcd wrote: adds its leases, users and roles to the keys.
fn of_etcd(database: &mut Database<impl Read + Seek>, mut keys: Keys) -> io::Result<Restored> {
    let access = Access::read(database)?;
    refuse_unfit(access.unfit.iter().cloned().chain(keys.unfit()))?;
    // etcd's snapshot has no timestamp, so use the current time.
    let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64);
    let mut leases = BTreeMap::new();
    database.for_each(bucket::LEASE, |_, lease| {
        let schema::Lease { id, ttl } = decoded("lease", lease)?;
        leases.insert(id, ttl.max(1).unsigned_abs().saturating_mul(1000));
        Ok(())
    })?;
    // Unbind keys whose lease is missing, as etcd does at startup.
    for stored in keys.living.values_mut().filter(|stored| !leases.contains_key(&stored.lease)) {
        stored.lease = 0;
    }
    let sessions = leases.into_iter().filter(|(id, _)| *id > 0).map(|(id, ttl_ms)| {
        Record::Session(Session {
            id: SessionId(id.unsigned_abs()),
            owner: "etcd lease".to_owned(),
            ttl_ms,
            deadline_ms: ttl_ms,
            opened_wall_ms: wall_ms,
            sequence: 0,
            principal: String::new(),
            kind: SessionKind::Lease,
            password: Bytes::new(),
            connection: 0,
        })
    });
    let header = Header {
        format: snapshot::FORMAT,
        revision: keys.revision,
        compacted: keys.revision,
        clock_ms: 0,
        sequential: 0,
        hash: 0,
        level: LEVEL_ETCD,
        rules: access.revision,
        enforced: access.enforced,
    };
    let mut records = vec![Record::Header(header)];
    records.extend(sessions);
    records.extend(keys.claims(wall_ms));
    records.extend(access.records);
    let header = BackupHeader { format: file_format(LEVEL_ETCD), revision: keys.revision, ..BackupHeader::default() };
    let state = keys.with(records, wall_ms)?;
    Ok(Restored { header, state, without_password: access.without_password })
}

/// Refuses the snapshot if a part exceeds Ringfence's limits, since a restore must not drop data.
fn refuse_unfit(mut unfit: impl Iterator<Item = String>) -> io::Result<()> {
    let named = Vec::from_iter(unfit.by_ref().take(NAMED_MAX));
    let more = match unfit.count() {
        _ if named.is_empty() => return Ok(()),
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    let what = format!("these parts exceed Ringfence's limits: {}{more}", named.join("; "));
    Err(io::Error::new(io::ErrorKind::InvalidInput, what))
}

/// The users and roles in an etcd snapshot.
#[derive(Default)]
struct Access {
    enforced: bool,
    revision: u64,
    records: Vec<Record>,
    without_password: Vec<String>,
    /// Names each user and role that exceeds Ringfence's limits, with the limit.
    unfit: Vec<String>,
}

impl Access {
    fn check(&mut self, kind: &str, name: &str, change: AccessChange) {
        if let Err(refusal) = Command::ChangeAccess(change).check(LEVEL_ETCD) {
            self.unfit.push(format!("the {kind} {name:?}: {refusal}"));
        }
    }

    fn read(database: &mut Database<impl Read + Seek>) -> io::Result<Self> {
        let mut access = Self::default();
        database.for_each(bucket::AUTH, |name, value| {
            match name {
                schema::IS_ENFORCED => access.enforced = value == [1],
                schema::AUTH_REVISION => {
                    access.revision = value.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
                }
                _ => {}
            }
            Ok(())
        })?;
        // etcd doesn't store the root role.
        let mut roles =
            BTreeMap::from([(ROOT.to_owned(), StoredRole { name: ROOT.to_owned(), ..StoredRole::default() })]);
        database.for_each(bucket::ROLES, |_, role| {
            let role: StoredRole = decoded("role", role)?;
            roles.insert(role.name.clone(), role);
            Ok(())
        })?;
        let mut users = Vec::new();
        database.for_each(bucket::USERS, |_, user| {
            let schema::User { name, password, roles: granted, .. } = decoded("user", user)?;
            if !password.is_empty() {
                access.without_password.push(name.clone());
            }
            let granted = granted.into_iter().filter(|role| roles.contains_key(role)).collect();
            let user = User { name, password: Bytes::new(), roles: granted };
            access.check("user", &user.name, AccessChange::PutUser(user.clone()));
            users.push(Record::User(user.into()));
            Ok(())
        })?;
        if !users.is_empty() || roles.len() > 1 {
            for role in roles.into_values().map(Role::from) {
                access.check("role", &role.name, AccessChange::PutRole(role.clone()));
                access.records.push(Record::Role(role.into()));
            }
            access.records.extend(users);
        }
        Ok(access)
    }
}

fn decoded<M: Message + Default>(what: &str, bytes: &[u8]) -> io::Result<M> {
    M::decode(bytes).map_err(|error| damaged(&format!("a {what} is malformed: {error}")))
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}
