//! Rebuilds a state from the records of a snapshot.
//!
//! The records come from a file or a peer, and aren't trusted. Each record is validated as it is
//! added, and the finished state is checked against all invariants.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

use crate::access::{AccessChange, Revoked, Role, Rules, User};
use crate::author::Author;
use crate::claims::calls::{CLAIM_CALLS_MAX, Call};
use crate::claims::keys::{claim_key, split_claim_key};
use crate::claims::queues::QueuedClaim;
use crate::command::{Command, Mode, OpenSession, Opener, Revision, SessionId, Token};
use crate::keyspace::span::below;
use crate::keyspace::version::KeyVersion;
use crate::keyspace::{Keyspace, PackedVersion, name as readable};
use crate::levels::{
    LEVEL_ACCESS, LEVEL_AUTHORS, LEVEL_CALLS, LEVEL_HOLDERS, LEVEL_INSTANCE, LEVEL_OWNERS, LEVEL_SINGLE_WRITES,
};
use crate::limits;
use crate::sessions;
use crate::sessions::first_reply::FirstReply;
use crate::sessions::retry::Retries;
use crate::snapshot::{Claim, FORMAT, Header, Permits, Record, Remembered, Session, SingleWrite};
use crate::state::State;
use crate::tree::records::Counted;

/// The error for an invalid snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("snapshot is damaged: {0}")]
pub struct Damaged(pub String);

/// The highest possible revision. Revisions must also fit in a signed 64-bit integer.
pub(crate) const REVISION_MAX: Revision = i64::MAX as u64;

impl State {
    /// Rebuilds a state from its records. The rebuilt state has the same hash as the original, and
    /// gives the same answers and outcomes.
    ///
    /// # Errors
    /// [`Damaged`] if the records break an invariant, are incomplete, or have a newer format.
    pub fn restore(records: impl IntoIterator<Item = Record>) -> Result<State, Damaged> {
        let mut restoring = Restoring::default();
        let mut records = records.into_iter();
        for record in records.by_ref() {
            if let Record::Trailer(trailer) = &record {
                if trailer.records != restoring.records {
                    return Err(Damaged(format!("{} records of {}", restoring.records, trailer.records)));
                }
                if records.next().is_some() {
                    return Err(Damaged("records follow its end".to_owned()));
                }
                return restoring.finish().map_err(Damaged);
            }
            restoring.add(record).map_err(Damaged)?;
        }
        Err(Damaged("its end is missing".to_owned()))
    }
}

/// A state that is being rebuilt from records.
#[derive(Default)]
struct Restoring {
    state: State,
    records: u64,
    /// The revision that is currently being read. `versions` collects its versions.
    revision: Revision,
    versions: Vec<PackedVersion>,
    /// The author of the next version.
    author: Option<Author>,
    /// The number of owners of each semaphore with explicitly set permits.
    owners: BTreeMap<Bytes, usize>,
    /// The name and token of the claim whose calls may follow.
    last_claim: Option<(Bytes, Token)>,
    /// The kind of the previous record, to check that the kinds come in order.
    kind: u8,
}

impl Restoring {
    fn add(&mut self, record: Record) -> Result<(), String> {
        let kind = match record {
            Record::Header(_) => 0,
            Record::Version(_) | Record::Author(_) => 1,
            Record::Session(_) | Record::Opener(..) | Record::Remembered(_) | Record::SingleWrite(_) => 2,
            Record::Permits(_) => 3,
            Record::Claim(_) | Record::Calls(_) => 4,
            Record::Role(_) | Record::Quotas(..) => 5,
            Record::User(_) | Record::OldPassword(..) | Record::Revocation(..) => 6,
            Record::Node(..) => 7,
            Record::End(..) => 8,
            Record::Instance(_) => 9,
            Record::Holders(_) => 10,
            Record::Trailer(_) => 11,
        };
        if (kind == 0) != (self.records == 0) || kind < self.kind {
            return Err(format!("record {} is out of order", self.records));
        }
        self.kind = kind;
        self.records += 1;
        match record {
            Record::Header(header) => self.header(&header),
            Record::Version(version) => self.version(&version),
            Record::Author(author) if self.state.level >= LEVEL_AUTHORS => {
                self.author = author;
                Ok(())
            }
            Record::Author(_) => Err("an author is below its level".to_owned()),
            Record::Session(session) => self.session(session),
            Record::Opener(id, opener) => self.opener(id, opener),
            Record::Remembered(remembered) => self.remembered(remembered),
            Record::SingleWrite(write) => self.single_write(&write),
            Record::Permits(permits) => self.permits(permits),
            Record::Claim(claim) => self.claim(&claim),
            Record::Calls(calls) => self.calls(calls),
            Record::Role(role) => self.access(AccessChange::PutRole(Role::clone(&role))),
            Record::Quotas(role, quotas) => self.access(AccessChange::SetQuotas { role, quotas }),
            Record::User(user) => self.access(AccessChange::PutUser(User::clone(&user))),
            Record::OldPassword(user, password) => self.old_password(user, password),
            Record::Revocation(revoked, revision) => self.revocation(revoked, revision),
            Record::Node(key, record) if self.state.nodes.get(&key).is_none() => {
                self.state.nodes.set(&key, Counted { record, children: 0 });
                Ok(())
            }
            Record::End(key, end_ms) if self.state.ends.get(&key).is_none() => {
                self.state.ends.set(&key, Some(end_ms));
                Ok(())
            }
            Record::Node(key, _) | Record::End(key, _) => {
                Err(format!("node or expiry time {} appears twice", readable(&key)))
            }
            Record::Instance(instance) if self.state.instance == 0 && self.state.level >= LEVEL_INSTANCE => {
                self.state.instance = instance;
                Ok(())
            }
            Record::Instance(_) => Err("the instance id is there twice, or below its level".to_owned()),
            Record::Holders(holders) if self.state.level >= LEVEL_HOLDERS => {
                self.state.holders = holders;
                Ok(())
            }
            Record::Holders(_) => Err("the record of holders is below its level".to_owned()),
            Record::Trailer(_) => Ok(()),
        }
    }

    fn header(&mut self, header: &Header) -> Result<(), String> {
        let Header { format, revision, compacted, clock_ms, sequential, hash, level, rules, enforced } = *header;
        if format != FORMAT {
            return Err(format!("its format is {format}, and {FORMAT} is the one known here"));
        }
        if revision > REVISION_MAX {
            return Err(format!("revision {revision} is out of range"));
        }
        let keyspace = Keyspace::at(revision, compacted);
        let rules = Rules { revision: rules, enforced, ..Rules::default() };
        self.state = State { clock_ms, sequential, hash, level, keyspace, rules, ..State::default() };
        Ok(())
    }

    fn version(&mut self, version: &KeyVersion) -> Result<(), String> {
        if version.mod_revision != self.revision {
            self.put_versions()?;
            self.revision = version.mod_revision;
        }
        if let Some(session) = version.session.filter(|_| version.deleted) {
            return Err(format!("a deleted key is bound to session {session}"));
        }
        self.versions.push(self.state.keyspace.adopt(version, self.author.as_ref()));
        Ok(())
    }

    fn put_versions(&mut self) -> Result<(), String> {
        if self.versions.is_empty() {
            return Ok(());
        }
        self.state.keyspace.restore(self.revision, std::mem::take(&mut self.versions))
    }

    fn session(&mut self, session: Session) -> Result<(), String> {
        let Session { id, owner, ttl_ms, deadline_ms, opened_wall_ms, sequence, .. } = session;
        let Session { principal, kind, password, connection, .. } = session;
        let opened = OpenSession { id, ttl_ms, owner, principal, opener: None, kind, password, connection };
        let open = Command::OpenSession(opened.clone());
        open.check(self.state.level).map_err(|refusal| format!("session {id}: {refusal}"))?;
        if self.state.sessions.get(id).is_some() {
            return Err(format!("session {id} is there twice"));
        }
        let mut session = sessions::Session::new(&opened, opened_wall_ms);
        session.retries = Retries::up_to(sequence);
        self.state.sessions.insert(id, session, deadline_ms);
        Ok(())
    }

    fn opener(&mut self, id: SessionId, opener: Opener) -> Result<(), String> {
        let session = self.state.sessions.get(id).ok_or_else(|| unknown(id))?;
        if self.state.level < LEVEL_OWNERS || !session.principal.is_empty() || session.opener.is_some() {
            return Err(format!("session {id} has two owners, or an opener below its level"));
        }
        self.state.sessions.change_owner(id, "", Some(opener));
        Ok(())
    }

    fn remembered(&mut self, remembered: Remembered) -> Result<(), String> {
        let Remembered { session: id, sequence, command, result } = remembered;
        let first = FirstReply::new(command, &result);
        let bytes_max = limits::at(self.state.level).retry_bytes_max;
        let restored = self.state.sessions.retries(id, |retries| retries.restore(sequence, first, bytes_max));
        restored.ok_or_else(|| unknown(id))?
    }

    fn single_write(&mut self, write: &SingleWrite) -> Result<(), String> {
        if self.state.level < LEVEL_SINGLE_WRITES {
            return Err("a write without a session is below its level".to_owned());
        }
        let first = FirstReply::new(write.command, &write.result);
        self.state.single_writes.restore(write.id, first, self.state.keyspace.revision)
    }

    fn access(&mut self, record: AccessChange) -> Result<(), String> {
        let rules = &mut self.state.rules;
        let (name, is_there) = match &record {
            AccessChange::PutUser(user) => (&user.name, rules.users.contains_key(&user.name)),
            AccessChange::PutRole(role) => (&role.name, rules.roles.contains_key(&role.name)),
            AccessChange::SetQuotas { role, .. } => (role, rules.quotas.contains_key(role)),
            _ => return Ok(()),
        };
        if is_there {
            return Err(format!("user or role {name} is there twice"));
        }
        let refused = |refusal| format!("user or role {name}: {refusal}");
        record.check(self.state.level).map_err(refused)?;
        let changed = rules.changed(&record).map_err(refused)?;
        *rules = Rules { revision: rules.revision, ..changed };
        Ok(())
    }

    fn old_password(&mut self, user: String, password: Bytes) -> Result<(), String> {
        let rules = &mut self.state.rules;
        if self.state.level < LEVEL_ACCESS || !rules.users.contains_key(&user) {
            return Err(format!("the old password of {user} has no user, or is below its level"));
        }
        rules.old_passwords.insert(user, password).map_or(Ok(()), |_| Err("a user has two old passwords".to_owned()))
    }

    fn revocation(&mut self, revoked: Revoked, revision: u64) -> Result<(), String> {
        let rules = &mut self.state.rules;
        let has_user = !matches!(&revoked, Revoked::User(name) if !rules.users.contains_key(name));
        if self.state.level < LEVEL_ACCESS || !has_user || revision > rules.revision {
            return Err(format!("the revocation for {revoked:?} doesn't fit the rules"));
        }
        rules.revocations.insert(revoked, revision).map_or(Ok(()), |_| Err("a revocation is there twice".to_owned()))
    }

    fn permits(&mut self, record: Permits) -> Result<(), String> {
        let Permits { name, permits, owners } = record;
        let set = Command::SetPermits { name: name.clone(), permits };
        set.check(self.state.level).map_err(|refusal| format!("permits: {refusal}"))?;
        if permits == 0 || self.state.queues.set_permits_of(&name).is_some() {
            return Err(format!("permits of {} are zero, or there twice", readable(&name)));
        }
        self.state.queues.set_permits(&name, Some(permits));
        self.owners.insert(name, usize::try_from(owners).unwrap_or(usize::MAX));
        Ok(())
    }

    fn claim(&mut self, claim: &Claim) -> Result<(), String> {
        let Claim { name, session, suffix, token, mode, attempt, claimed_wall_ms, granted_wall_ms, key } = claim;
        let wrong = |what: &str| Err(format!("claim {token} of {}: {what}", readable(name)));
        let plain = crate::command::Claim::new(name.clone(), *session);
        let joined = Command::Claim(crate::command::Claim { suffix: suffix.clone(), mode: *mode, ..plain });
        joined.check(self.state.level).map_err(|refusal| format!("claim {token}: {refusal}"))?;
        self.put_versions()?;
        let key = if key.is_empty() { claim_key(name, *session, suffix) } else { key.clone() };
        if split_claim_key(&key).is_none_or(|(named, _)| named != name) {
            return wrong("its key is below another name");
        }
        let Some(version) = self.state.keyspace.get(&key) else {
            return wrong("it has no key");
        };
        if !version.is_claim() || version.create_revision() != *token || version.session() != Some(*session) {
            return wrong("its key says otherwise");
        }
        if let (Mode::Semaphore(permits), Some(queue)) = (mode, self.state.queues.get(name))
            && queue.named_permits().is_some_and(|expected| expected != *permits)
        {
            return wrong("its queue has other permits");
        }
        let queued = QueuedClaim {
            session: *session,
            suffix: key.slice(key.len() - suffix.len()..),
            mode: *mode,
            attempt: *attempt,
            calls: Box::default(),
            claimed_wall_ms: *claimed_wall_ms,
            granted_wall_ms: *granted_wall_ms,
            key,
        };
        let name = queued.key.slice(..name.len());
        let owners_min = self.owners.get(&name).copied().unwrap_or(0);
        self.last_claim = Some((name.clone(), *token));
        self.state.queues.restore(&name, *token, queued, owners_min)
    }

    fn calls(&mut self, calls: Vec<Call>) -> Result<(), String> {
        if self.state.level < LEVEL_CALLS || !(1..=CLAIM_CALLS_MAX).contains(&calls.len()) {
            return Err(format!("a claim has {} calls at level {}", calls.len(), self.state.level));
        }
        let claim = self.last_claim.take().and_then(|(name, token)| self.state.queues.claim_mut(&name, token));
        claim.ok_or("a list of calls follows no claim")?.calls = calls.into();
        Ok(())
    }

    /// Binds keys to their sessions, and verifies all invariants.
    fn finish(mut self) -> Result<State, String> {
        self.put_versions()?;
        let state = &mut self.state;
        for version in state.keyspace.live() {
            if let Some(id) = version.session() {
                let session = state.sessions.get_mut(id).ok_or_else(|| unknown(id))?;
                session.keys.insert(version.own_key(), version.token());
            }
        }
        let names: Vec<Bytes> = state.queues.from(Bound::Unbounded).map(|(name, _)| name.clone()).collect();
        for name in names {
            let is_own = |version: &PackedVersion| {
                version.is_claim() && split_claim_key(version.key()).is_some_and(|(named, _)| named == name)
            };
            let is_mixed = state.keyspace.scan(&below(&name)).any(|version| !is_own(version));
            state.queues.set_mixed(&name, is_mixed);
        }
        state.nodes = state.nodes.recounted(&state.keyspace)?;
        state.verify_invariants()?;
        #[cfg(madsim)]
        ringfence_probes::plant!(TokenResetBySnapshot => crate::mistakes::forget_revision(&mut state.keyspace));
        #[cfg(madsim)]
        ringfence_probes::plant!(OldestVersionMissing => crate::mistakes::lose_oldest(&state.keyspace));
        Ok(self.state)
    }
}

fn unknown(id: SessionId) -> String {
    format!("session {id} is not among its sessions")
}
