//! The state as a sequence of records, and back.
//!
//! The order is part of the format: one [`Header`], then the versions that history begins with in
//! the order of their keys, then all later versions in the order in which they were made (this is
//! how the order of the events within a revision survives), then each session followed by its
//! remembered replies in the order of their sequence, then the permits that were set in the order
//! of names, then the claims in the order of names and tokens, then roles and users in the order of
//! their names, then nodes and ends in the order of their keys, then the instance id, then one
//! [`Trailer`]. Everything else (indexes, owners, figures) follows from these.
//!
//! Records are plain values. The server encodes them, so that this crate depends on no format, and
//! one by one, so that a snapshot is never in memory as a whole a second time.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

pub use crate::restore::Damaged;

use crate::access::{Role, User};
use crate::claims::claim_key;
use crate::command::{Mode, Revision, SessionId, SessionKind, Token};
use crate::outcome::Reply;
use crate::refusal::Refusal;
use crate::state::State;
use crate::tree::records::NodeRecord;
use crate::version::KeyVersion;
use crate::{queues, sessions};

/// Version of the sequence of records.
pub const FORMAT: u32 = 1;

/// One record of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The first one.
    Header(Header),
    /// One version of one key, tombstones included.
    Version(KeyVersion),
    /// One session.
    Session(Session),
    /// One reply that the session before it remembers for retries.
    Remembered(Remembered),
    /// Permits that were set for a name.
    Permits(Permits),
    /// One claim in a queue. Its key's version carries the value.
    Claim(Claim),
    /// One role.
    Role(Arc<Role>),
    /// One user, whose roles stand before it.
    User(Arc<User>),
    /// A node's key, and the parts of the node that the key doesn't store.
    Node(Bytes, NodeRecord),
    /// A key, and its end by the state's clock in milliseconds.
    End(Bytes, u64),
    /// The cluster's instance id, if it has one.
    Instance(u64),
    /// The last one: without it the sequence was cut off.
    Trailer(Trailer),
}

/// The state's numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// [`FORMAT`] of the writer.
    pub format: u32,
    /// The newest revision.
    pub revision: Revision,
    /// Changes up to here are gone.
    pub compacted: Revision,
    /// The state's clock, milliseconds.
    pub clock_ms: u64,
    /// The last number that a sequential put was given, 0 for none.
    pub sequential: u64,
    /// Running hash over everything applied.
    pub hash: u64,
    /// The cluster's [level](crate::levels).
    pub level: u32,
    /// Revision of users, roles and rules.
    pub rules: u64,
    /// They are enforced.
    pub enforced: bool,
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Its id.
    pub id: SessionId,
    /// For people.
    pub owner: String,
    /// Its TTL.
    pub ttl_ms: u64,
    /// When it is over, by the state's clock.
    pub deadline_ms: u64,
    /// Leader's wall clock at opening, milliseconds since 1970.
    pub opened_wall_ms: u64,
    /// The highest sequence number that it has used, 0 for none.
    pub sequence: u64,
    /// See [`crate::OpenSession`], as the next ones.
    pub principal: String,
    /// The user that may act for the session.
    pub kind: SessionKind,
    /// Hash of its password.
    pub password: Bytes,
    /// The connection that was attached last.
    pub connection: u64,
}

/// A reply that is given again if the request comes again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The session.
    pub session: SessionId,
    /// The request's sequence number.
    pub sequence: u64,
    /// Hash of the command that was sent under this number.
    pub command: u64,
    /// The first answer.
    pub result: Result<Reply, Refusal>,
}

/// Permits that were set for a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permits {
    /// Name of the queue.
    pub name: Bytes,
    /// How many.
    pub permits: u32,
    /// Owners that its semaphore has now; more than permits, if those were made fewer.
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
    /// How it shares the name.
    pub mode: Mode,
    /// The last attempt at waiting for it.
    pub attempt: u64,
    /// Leader's wall clock at claiming.
    pub claimed_wall_ms: u64,
    /// Leader's wall clock when it became an owner, 0 while it waits.
    pub granted_wall_ms: u64,
    /// The claim's key, if a put made it one and named it otherwise than claims are; empty if not.
    pub key: Bytes,
}

/// The end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailer {
    /// How many records stand before this one, the header included.
    pub records: u64,
}

impl State {
    /// All of the state, as records in the order that the module describes. Blocks where history
    /// was [spilled](crate::spill).
    ///
    /// # Errors
    /// If history can't be read back. What follows is of no use then.
    pub fn records(&self) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        self.records_with(self.level, self.instance)
    }

    /// The [records](Self::records) without the instance id, which doesn't belong in a backup,
    /// and with the [`State::backup_level`].
    ///
    /// # Errors
    /// As for [`Self::records`].
    pub fn backup_records(&self) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        self.records_with(self.backup_level(), 0)
    }

    fn records_with(&self, level: u32, instance: u64) -> Box<dyn Iterator<Item = io::Result<Record>> + Send + '_> {
        let header = Record::Header(Header {
            format: FORMAT,
            revision: self.keyspace.revision,
            compacted: self.keyspace.compacted,
            clock_ms: self.clock_ms,
            #[cfg(madsim)]
            sequential: if ringfence_probes::on(ringfence_probes::Bug::NamesResetBySnapshot) {
                0
            } else {
                self.sequential
            },
            #[cfg(not(madsim))]
            sequential: self.sequential,
            hash: self.hash,
            level,
            rules: self.rules.revision,
            enforced: self.rules.enforced,
        });
        let versions = self.keyspace.base().chain(self.keyspace.later());
        let versions = versions.map(|version| Ok(Record::Version(version?)));
        let sessions = self.sessions.iter().flat_map(|(id, session)| session_records(id, session));
        let permits = self.queues.all_set_permits().map(|(name, permits)| {
            let semaphore = self.queues.get(name).filter(|queue| queue.is_semaphore());
            let owners = semaphore.map_or(0, |queue| queue.owners() as u64);
            Record::Permits(Permits { name: name.clone(), permits, owners })
        });
        #[cfg(madsim)]
        let permits = crate::mistakes::forgotten(ringfence_probes::Bug::PermitsMissingInSnapshot, permits);
        let claims = self.queues.from(Bound::Unbounded).flat_map(|(name, queue)| claim_records(name, queue));
        #[cfg(madsim)]
        let claims = crate::mistakes::forgotten(ringfence_probes::Bug::QueueMissingInSnapshot, claims);
        let roles = self.rules.roles.values().map(|role| Record::Role(role.clone()));
        let users = self.rules.users.values().map(|user| Record::User(user.clone()));
        let nodes = self.nodes.iter().map(|(key, node)| Record::Node(key.clone(), node.record.clone()));
        let ends = self.ends.iter().map(|(key, end_ms)| Record::End(key.clone(), end_ms));
        let mut records = 0;
        let counted = std::iter::once(Ok(header))
            .chain(versions)
            .chain(sessions.chain(permits).chain(claims).chain(roles).chain(users).chain(nodes).chain(ends).map(Ok))
            .chain((instance != 0).then_some(Ok(Record::Instance(instance))))
            .map(Some);
        // The end marker is asked for last, when all others were counted.
        Box::new(counted.chain(std::iter::once(None)).map(move |record| match record {
            Some(record) => {
                records += 1;
                record
            }
            None => Ok(Record::Trailer(Trailer { records })),
        }))
    }
}

fn session_records(id: SessionId, session: &sessions::Session) -> impl Iterator<Item = Record> + Send + '_ {
    let record = Record::Session(Session {
        id,
        owner: session.owner.to_string(),
        ttl_ms: session.ttl_ms,
        deadline_ms: session.deadline_ms,
        opened_wall_ms: session.opened_wall_ms,
        sequence: session.retries.highest,
        principal: session.principal.to_string(),
        kind: session.kind,
        password: Bytes::copy_from_slice(&session.password),
        connection: session.connection,
    });
    let remembered = session.retries.iter().map(move |(sequence, first)| {
        let result = Result::clone(&first.result);
        Record::Remembered(Remembered { session: id, sequence, command: first.command, result })
    });
    #[cfg(madsim)]
    let remembered = crate::mistakes::forgotten(ringfence_probes::Bug::RetriesMissingInSnapshot, remembered);
    std::iter::once(record).chain(remembered)
}

fn claim_records<'a>(name: &'a Bytes, queue: &'a queues::Queue) -> impl Iterator<Item = Record> + Send + 'a {
    queue.iter().map(move |(token, claim)| {
        let has_own_key = claim.key != claim_key(name, claim.session, &claim.suffix);
        Record::Claim(Claim {
            key: if has_own_key { claim.key.clone() } else { Bytes::new() },
            name: name.clone(),
            session: claim.session,
            suffix: claim.suffix.clone(),
            token,
            mode: claim.mode,
            attempt: claim.attempt,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: claim.granted_wall_ms,
        })
    })
}
