//! Runs the commands that open, renew and close sessions, and operator commands such as compaction.

use std::sync::Arc;

use crate::check::check_limit;
use crate::command::{OpenSession, Opener, Revision, SessionId, SessionKind};
use crate::limits::SESSIONS_MAX;
use crate::outcome::Reply;
use crate::refusal::Refusal;
use crate::sessions::Session;
use crate::step::Step;

/// Tags that identify this module's effects in the running hash. [`Step`] defines further tags.
mod tag {
    pub const CLOSED: u8 = 72;
    pub const OPEN: u8 = 20;
    pub const RENEW: u8 = 21;
    pub const COMPACT: u8 = 22;
    pub const ADVANCE: u8 = 24;
    pub const ATTACH: u8 = 25;
    pub const ADOPT: u8 = 77;
}

impl Step<'_> {
    /// Opens a session. If a live session has this id and the same parameters, the request is a
    /// retry. A retry renews the session, because the client measures the TTL from the time at
    /// which it sent its last attempt.
    pub fn open_session(&mut self, opened: &OpenSession) -> Result<Reply, Refusal> {
        let OpenSession { id, ttl_ms, ref owner, ref principal, opener, kind, ref password, .. } = *opened;
        let clock_ms = self.state.clock_ms;
        if let Some(session) = self.state.sessions.get(id) {
            let alike = (session.ttl_ms, &*session.owner, &*session.principal, session.kind, &*session.password)
                == (ttl_ms, owner.as_str(), principal.as_str(), kind, &password[..]);
            // The anonymous user has no name either, and must not renew the machine's session so.
            let is_foreign = session.opener == Some(Opener::Machine) && opener != session.opener;
            if !alike || is_foreign {
                return Err(Refusal::SessionExists(id));
            }
            #[cfg(madsim)]
            ringfence_probes::plant!(OpeningNotRenewed => return Ok(Reply::SessionOpened { id, ttl_ms }));
            if self.renew(id).is_none() {
                return Err(Refusal::SessionExpired(id));
            }
            return Ok(Reply::SessionOpened { id, ttl_ms });
        }
        check_limit("sessions", self.state.sessions.len() + 1, SESSIONS_MAX)?;
        self.state.sessions.insert(id, Session::new(opened, self.wall_ms), clock_ms.saturating_add(ttl_ms));
        self.digest.tag(tag::OPEN).number(id.0).number(ttl_ms).bytes(owner.as_bytes());
        self.digest.opened(opened);
        Ok(Reply::SessionOpened { id, ttl_ms })
    }

    pub fn attach_session(&mut self, id: SessionId, password: &[u8], connection: u64) -> Result<Reply, Refusal> {
        let session = self.state.sessions.alive(id, self.state.clock_ms)?;
        if session.kind != SessionKind::Attached || *session.password != *password {
            return Err(Refusal::PasswordWrong(id));
        }
        let (ttl_ms, sequence) = (session.ttl_ms, session.retries.highest);
        if let Some(session) = self.state.sessions.get_mut(id) {
            session.connection = connection;
        }
        self.digest.tag(tag::ATTACH).number(id.0).number(connection);
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| {
            effects.attached.push((id.0, connection, self.state.keyspace.revision));
        });
        self.renew(id);
        Ok(Reply::SessionAttached { ttl_ms, sequence })
    }

    pub fn adopt_session(&mut self, id: SessionId, connection: u64, principal: &str) -> Result<Reply, Refusal> {
        let session = self.state.sessions.alive(id, self.state.clock_ms)?;
        if session.kind != SessionKind::Attached || session.connection != connection {
            return Err(Refusal::AttachedElsewhere(id));
        }
        let (ttl_ms, sequence) = (session.ttl_ms, session.retries.highest);
        self.state.sessions.change_owner(id, principal, None);
        self.digest.tag(tag::ADOPT).number(id.0).bytes(principal.as_bytes());
        self.renew(id);
        Ok(Reply::SessionAttached { ttl_ms, sequence })
    }

    pub fn renew_sessions(&mut self, ids: &[SessionId]) -> Reply {
        Reply::SessionsRenewed(ids.iter().map(|id| self.renew(*id)).collect())
    }

    fn renew(&mut self, id: SessionId) -> Option<u64> {
        let ttl_ms = self.state.sessions.renew(id, self.state.clock_ms);
        #[cfg(madsim)]
        if ttl_ms.is_none() {
            ringfence_probes::hit(ringfence_probes::marks::RENEWAL_AFTER_EXPIRY);
            if self.outcome.expired.contains(&id) {
                ringfence_probes::hit(ringfence_probes::marks::RENEWAL_IN_LAST_ENTRY);
            }
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(ExpiredSessionRenewed if ttl_ms.is_none() => return self.renew_overlooked(id));
        let ttl_ms = ttl_ms?;
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| effects.renewed.push(id.0));
        self.digest.tag(tag::RENEW).number(id.0);
        Some(ttl_ms)
    }

    /// Closes a session. Closing also succeeds if the session has expired but hasn't been removed
    /// yet, since the result is the same for the caller.
    pub fn close_session(&mut self, id: SessionId) -> Result<Reply, Refusal> {
        if self.state.sessions.get(id).is_none() {
            return Err(Refusal::SessionUnknown(id));
        }
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| effects.closed.push(id.0));
        let deleted = self.state.sessions.get(id).map_or(0, |session| session.keys.len() as u64);
        self.end_session_or_part(id);
        if self.state.sessions.get(id).is_some() {
            self.state.sessions.close(id);
            self.digest.tag(tag::CLOSED).number(id.0);
        }
        Ok(Reply::SessionClosed { deleted })
    }

    /// Advances the revision. Also succeeds if the state has already reached `to`, so that retries
    /// are harmless.
    pub fn advance_revision(&mut self, to: Revision) -> Reply {
        let newest = self.state.keyspace.revision;
        let revision = if to == 0 { newest + 1 } else { to.max(newest) };
        if revision > newest {
            self.state.keyspace.revision = revision;
            self.digest.tag(tag::ADVANCE).number(revision);
        }
        Reply::RevisionAdvanced { revision }
    }

    pub fn compact(&mut self, revision: Revision) -> Result<Reply, Refusal> {
        let keyspace = &mut self.state.keyspace;
        if revision <= keyspace.compacted {
            return Err(Refusal::RevisionCompacted { requested: revision, compacted: keyspace.compacted });
        }
        if revision > keyspace.revision {
            return Err(Refusal::RevisionFuture { requested: revision, newest: keyspace.revision });
        }
        self.outcome.compacted = Some(Arc::new(keyspace.deletions(revision)));
        keyspace.compact(revision);
        self.digest.tag(tag::COMPACT).number(revision);
        Ok(Reply::Compacted)
    }
}
