//! Serializes the state as a sequence of records.
//!
//! The order of the records is part of the format:
//!
//! 1. One [`Header`].
//! 2. The versions at or below the compacted revision, in key order.
//! 3. All later versions, in the order in which they were written. This preserves the order of the
//!    events within a revision. In both lists, a record names the author whenever that changes.
//! 4. Each session, followed by its opener and its stored replies in sequence order. Then the
//!    replies to the writes without a session, sorted by id.
//! 5. The explicitly set permits, sorted by name. Then the claims, sorted by name and token, each
//!    followed by its calls.
//! 6. The roles, their quotas, the users, their old passwords and the revocations, sorted by name.
//!    Then the nodes and the expiry times, sorted by key.
//! 7. The instance id, the record of [`Holders`], then one [`Trailer`].
//!
//! Indexes, owners and counters are derived from these records. Records are plain values that the
//! server encodes, so this crate depends on no file format. The server encodes one record at a
//! time, so a snapshot never needs a second copy of the state in memory.

pub mod backup;
pub(crate) mod export;
pub(crate) mod restore;
pub(crate) mod verify;

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

pub use self::restore::Damaged;

use crate::access::{Quotas, Revoked, Role, User};
use crate::author::Author;
use crate::claims::calls::Call;
use crate::claims::keys::claim_key;
use crate::command::{Mode, Opener, Revision, SessionId, SessionKind, Token, WriteId};
use crate::keyspace::version::KeyVersion;
use crate::levels::{LEVEL_ACCESS, LEVEL_AUTHORS, LEVEL_CALLS, LEVEL_HOLDERS, LEVEL_OWNERS, LEVEL_SINGLE_WRITES};
use crate::outcome::Reply;
use crate::refusal::Refusal;
use crate::sessions::holders::Holders;
use crate::state::State;
use crate::tree::records::NodeRecord;
use crate::{claims::queues, sessions};

/// The version number of the record sequence's format.
pub const FORMAT: u32 = 1;

/// One record of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The first record.
    Header(Header),
    /// One version of one key, tombstones included.
    Version(KeyVersion),
    /// The author of the following versions. Until the first such record, it is unknown. Backups
    /// omit it.
    Author(Option<Author>),
    /// One session.
    Session(Session),
    /// The owner of a session without a principal. Backups omit it.
    Opener(SessionId, Opener),
    /// One reply in the retry table of the preceding session.
    Remembered(Remembered),
    /// The reply to a write without a session. Backups omit it.
    SingleWrite(SingleWrite),
    /// Permits that were set for a name.
    Permits(Permits),
    /// One claim in a queue. The claim's value is in the `Version` record of its key.
    Claim(Claim),
    /// The calls of the preceding claim, if they are known. Backups omit them.
    Calls(Vec<Call>),
    /// One role.
    Role(Arc<Role>),
    /// A role's name, and its quotas. A backup has them too, and then a newer format.
    Quotas(String, Quotas),
    /// One user. Roles precede users.
    User(Arc<User>),
    /// A user's name, and the hash of its old password. Backups omit it.
    OldPassword(String, Bytes),
    /// The revision of the rules at which these callers last lost a right. Backups omit it.
    Revocation(Revoked, u64),
    /// A node's key, and the node's metadata that isn't stored with the key.
    Node(Bytes, NodeRecord),
    /// A key, and its expiry time by the state's clock in milliseconds.
    End(Bytes, u64),
    /// The cluster's instance id, if it has one.
    Instance(u64),
    /// The record of holders, unless it is empty. A backup has only the TTL, in its file's header.
    Holders(Holders),
    /// The last record. If it is missing, the snapshot was truncated.
    Trailer(Trailer),
}

/// The state's counters and clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The value of [`FORMAT`] in the release that wrote the snapshot.
    pub format: u32,
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision.
    pub compacted: Revision,
    /// The state's clock, milliseconds.
    pub clock_ms: u64,
    /// The last counter value that a sequential put used; 0 if there was no such put.
    pub sequential: u64,
    /// Running hash over everything applied.
    pub hash: u64,
    /// The cluster's [level](crate::levels).
    pub level: u32,
    /// Revision of users, roles and rules.
    pub rules: u64,
    /// Whether the rules are enforced.
    pub enforced: bool,
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The session's id.
    pub id: SessionId,
    /// A description of the client, for display.
    pub owner: String,
    /// The session's TTL.
    pub ttl_ms: u64,
    /// The session's deadline, by the state's clock.
    pub deadline_ms: u64,
    /// The leader's wall clock when the session was opened, in milliseconds since 1970.
    pub opened_wall_ms: u64,
    /// The highest sequence number that the session has used, 0 for none.
    pub sequence: u64,
    /// The principal that opened the session. For this field and the next three, see
    /// [`crate::OpenSession`].
    pub principal: String,
    /// Determines which callers may act for the session.
    pub kind: SessionKind,
    /// The hash of the session's password.
    pub password: Bytes,
    /// The connection that was attached last.
    pub connection: u64,
}

/// A reply that is stored for retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The session.
    pub session: SessionId,
    /// The request's sequence number.
    pub sequence: u64,
    /// Hash of the command that was sent under this number.
    pub command: u64,
    /// The reply to the request's first attempt.
    pub result: Result<Reply, Refusal>,
}

/// The stored reply to a write without a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SingleWrite {
    /// The write's id.
    pub id: WriteId,
    /// Hash of the command that was sent under this id.
    pub command: u64,
    /// The reply to the write's first attempt.
    pub result: Result<Reply, Refusal>,
}

/// Permits that were set for a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permits {
    /// Name of the queue.
    pub name: Bytes,
    /// The number of permits.
    pub permits: u32,
    /// The semaphore's current number of owners. It can exceed `permits` after the permits were
    /// lowered.
    pub owners: u64,
}

/// One claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Name of the queue.
    pub name: Bytes,
    /// The claim's session.
    pub session: SessionId,
    /// The claim's suffix.
    pub suffix: Bytes,
    /// The fencing token.
    pub token: Token,
    /// How the claim shares the lock.
    pub mode: Mode,
    /// The claim's latest attempt number.
    pub attempt: u64,
    /// The leader's wall clock when the claim was made.
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim got the lock; 0 while it waits.
    pub granted_wall_ms: u64,
    /// The claim's key, if a put created the claim with a key other than `<name>/<session>`;
    /// otherwise empty.
    pub key: Bytes,
}

/// The record that ends a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailer {
    /// The number of records before this one, including the header.
    pub records: u64,
}

impl State {
    /// Returns the whole state as records, in the order that the module describes. Blocks while it
    /// reads [spilled](crate::keyspace::spill) history.
    ///
    /// # Errors
    /// If spilled history can't be read back. The remaining records are then useless.
    pub fn records(&self) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        self.records_with(self.level, self.instance)
    }

    /// Returns the [records](Self::records) for a backup. They omit the instance id, and the
    /// header's level is [`State::backup_level`].
    ///
    /// # Errors
    /// As for [`Self::records`].
    pub fn backup_records(&self) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        self.records_with(self.backup_level(), 0)
    }

    fn records_with(&self, level: u32, instance: u64) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        let sequential = self.sequential;
        #[cfg(madsim)]
        ringfence_probes::plant!(NamesResetBySnapshot => let sequential = 0);
        let header = Record::Header(Header {
            format: FORMAT,
            revision: self.keyspace.revision,
            compacted: self.keyspace.compacted,
            clock_ms: self.clock_ms,
            sequential,
            hash: self.hash,
            level,
            rules: self.rules.revision,
            enforced: self.rules.enforced,
        });
        let versions = self.version_records(level >= LEVEL_AUTHORS);
        let sessions = self
            .sessions
            .with_deadlines()
            .flat_map(|(id, session, deadline_ms)| session_records(id, session, deadline_ms))
            .filter(move |record| level >= LEVEL_OWNERS || !matches!(record, Record::Opener(..)));
        let single_writes = self.single_writes.iter().filter(move |_| level >= LEVEL_SINGLE_WRITES);
        let sessions = sessions.chain(single_writes.map(|(id, first)| {
            Record::SingleWrite(SingleWrite { id, command: first.command, result: first.result() })
        }));
        let permits = self.queues.all_set_permits().map(|(name, permits)| {
            let semaphore = self.queues.get(name).filter(|queue| queue.is_semaphore());
            let owners = semaphore.map_or(0, |queue| queue.owners() as u64);
            Record::Permits(Permits { name: name.clone(), permits, owners })
        });
        #[cfg(madsim)]
        let permits = permits.filter(|_| !ringfence_probes::plant!(PermitsMissingInSnapshot));
        let claims = self.queues.from(Bound::Unbounded).flat_map(|(name, queue)| claim_records(name, queue));
        let claims = claims.filter(move |record| level >= LEVEL_CALLS || !matches!(record, Record::Calls(_)));
        #[cfg(madsim)]
        let claims = claims.filter(|_| !ringfence_probes::plant!(QueueMissingInSnapshot));
        let roles = self.rules.roles.values().map(|role| Record::Role(role.clone()));
        let roles = roles.chain(self.rules.quotas.iter().map(|(role, quotas)| Record::Quotas(role.clone(), *quotas)));
        let users = self.rules.users.values().map(|user| Record::User(user.clone()));
        let old = self.rules.old_passwords.iter().map(|(user, hash)| Record::OldPassword(user.clone(), hash.clone()));
        let revocations = self.rules.revocations.iter().map(|(whom, at)| Record::Revocation(whom.clone(), *at));
        let users = users.chain(old.chain(revocations).filter(move |_| level >= LEVEL_ACCESS));
        let nodes = self.nodes.iter().map(|(key, node)| Record::Node(key.clone(), node.record.clone()));
        let ends = self.ends.iter().map(|(key, end_ms)| Record::End(key.clone(), end_ms));
        let holders = Some(self.holders).filter(|holders| level >= LEVEL_HOLDERS && *holders != Holders::default());
        let mut records = 0;
        let counted = std::iter::once(Ok(header))
            .chain(versions)
            .chain(sessions.chain(permits).chain(claims).chain(roles).chain(users).chain(nodes).chain(ends).map(Ok))
            .chain((instance != 0).then_some(Ok(Record::Instance(instance))))
            .chain(holders.map(Record::Holders).map(Ok))
            .map(Some);
        // Build the trailer last, once all other records have been counted.
        Box::new(counted.chain(std::iter::once(None)).map(move |record| match record {
            Some(record) => {
                records += 1;
                record
            }
            None => Ok(Record::Trailer(Trailer { records })),
        }))
    }

    fn version_records(&self, with_authors: bool) -> impl Iterator<Item = io::Result<Record>> + Send + '_ {
        let mut last = None;
        self.keyspace.base().chain(self.keyspace.later()).flat_map(move |version| {
            let changed = version.as_ref().ok().filter(|version| with_authors && version.author() != last);
            let author = changed.map(|version| {
                last = version.author();
                Ok(Record::Author(self.keyspace.author_of(version).cloned()))
            });
            author.into_iter().chain([version.map(|version| Record::Version(version.unpack()))])
        })
    }
}

fn session_records(
    id: SessionId,
    session: &sessions::Session,
    deadline_ms: u64,
) -> impl Iterator<Item = Record> + Send + '_ {
    let record = Record::Session(Session {
        id,
        owner: session.owner.to_string(),
        ttl_ms: session.ttl_ms,
        deadline_ms,
        opened_wall_ms: session.opened_wall_ms,
        sequence: session.retries.highest,
        principal: session.principal.to_string(),
        kind: session.kind,
        password: Bytes::copy_from_slice(&session.password),
        connection: session.connection,
    });
    let remembered = session.retries.iter().map(move |(sequence, first)| {
        let result = first.result();
        Record::Remembered(Remembered { session: id, sequence, command: first.command, result })
    });
    #[cfg(madsim)]
    let remembered = remembered.filter(|_| !ringfence_probes::plant!(RetriesMissingInSnapshot));
    std::iter::once(record).chain(session.opener.map(|opener| Record::Opener(id, opener))).chain(remembered)
}

fn claim_records<'a>(name: &'a Bytes, queue: &'a queues::Queue) -> impl Iterator<Item = Record> + Send + 'a {
    queue.iter().flat_map(move |(token, claim)| {
        let has_own_key = claim.key != claim_key(name, claim.session, &claim.suffix);
        let record = Record::Claim(Claim {
            key: if has_own_key { claim.key.clone() } else { Bytes::new() },
            name: name.clone(),
            session: claim.session,
            suffix: claim.suffix.clone(),
            token,
            mode: claim.mode,
            attempt: claim.attempt,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: claim.granted_wall_ms,
        });
        std::iter::once(record).chain((!claim.calls.is_empty()).then(|| Record::Calls(claim.calls.to_vec())))
    })
}
