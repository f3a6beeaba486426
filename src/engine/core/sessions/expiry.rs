//! Ends the sessions (leases) and deletes the keys whose time has run out. Closing a session ends
//! it in the same way.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::author::Author;
use crate::command::{SessionId, SessionKind};
use crate::levels::LEVEL_LARGE_TREE;
use crate::limits::{DELETE_KEY_BYTES, DELETE_KEYS_MAX, EXPIRIES_PER_ENTRY_MAX};
use crate::outcome::{EndedBy, Grant, Tenure};
use crate::sessions::CLOSED_MS;
use crate::step::{Step, tag};

impl Step<'_> {
    /// Ends expired sessions, oldest deadline first, then deletes expired keys. The work per entry
    /// is limited, so that a burst of expiries never stalls the log. If expired sessions or keys
    /// remain, the leader proposes another entry.
    pub fn expire(&mut self) {
        #[cfg(madsim)]
        ringfence_probes::plant!(ExpiredSessionRenewed => self.overlook_due_sessions());
        let (mut sessions, mut keys) = (0, 0);
        while let Some((deadline_ms, id)) = self.state.sessions.next_deadline() {
            if deadline_ms > self.state.clock_ms || sessions == EXPIRIES_PER_ENTRY_MAX || keys >= DELETE_KEYS_MAX {
                break;
            }
            sessions += 1;
            let is_closed = deadline_ms == CLOSED_MS;
            self.part = if is_closed { EndedBy::EarlierClose } else { EndedBy::Expiry };
            self.write_as(Some(if is_closed { Author::Cleanup } else { Author::SessionExpiry }));
            #[cfg(madsim)]
            let granted = self.outcome.granted.len();
            keys += self.end_session_or_part(id);
            if !is_closed && self.state.sessions.get(id).is_none() {
                self.outcome.expired.push(id);
            }
            #[cfg(madsim)]
            if self.outcome.granted.len() > granted {
                ringfence_probes::hit(ringfence_probes::marks::WAITER_GRANTED_AFTER_EXPIRY);
            }
        }
        if self.state.ends.len() > 0 {
            self.expire_keys(DELETE_KEYS_MAX.saturating_sub(keys));
        }
    }

    fn expire_keys(&mut self, keys_max: usize) {
        self.write_as(Some(Author::KeyExpiry));
        let (mut draft, mut keys) = (self.draft(), 0);
        while keys < keys_max {
            let due = self.state.ends.first().filter(|(end_ms, _)| *end_ms <= self.state.clock_ms);
            let Some((_, key)) = due.cloned() else { break };
            keys += self.weight(&key);
            self.delete(&mut draft, &key);
        }
        self.commit(draft);
    }

    /// Returns the weight with which deleting this key counts towards [`DELETE_KEYS_MAX`].
    fn weight(&self, key: &[u8]) -> usize {
        1 + if self.state.level >= LEVEL_LARGE_TREE { key.len() / DELETE_KEY_BYTES } else { 0 }
    }

    /// Ends a session, and returns the weight with which its deleted keys count towards
    /// `DELETE_KEYS_MAX`. If an attached session has too many keys for one entry, deletes only some
    /// of the keys, and doesn't end the session yet.
    pub fn end_session_or_part(&mut self, id: SessionId) -> usize {
        let session = self.state.sessions.get(id).filter(|session| session.kind == SessionKind::Attached);
        let Some(session) = session.filter(|_| self.state.level >= LEVEL_LARGE_TREE) else {
            return self.end_session(id);
        };
        let (mut part, mut weight) = (Vec::new(), 0);
        for key in session.keys.iter() {
            if weight >= DELETE_KEYS_MAX {
                break;
            }
            weight += self.weight(key);
            part.push(key.clone());
        }
        if part.len() == session.keys.len() {
            self.end_session(id);
            return weight;
        }
        let (mut draft, mut queues) = (self.draft(), BTreeSet::new());
        for key in &part {
            self.note_ended_node(id, key);
            self.delete_or_release(&mut draft, key, &mut queues);
        }
        queues.iter().for_each(|name| self.settle(name));
        self.commit(draft);
        weight
    }

    /// Ends a session, deletes its keys in one revision, and returns the number of deleted keys.
    fn end_session(&mut self, id: SessionId) -> usize {
        let Some(session) = self.state.sessions.get_mut(id) else {
            return 0;
        };
        let keys = std::mem::take(&mut session.keys);
        let in_order = keys.with_tokens();
        #[cfg(madsim)]
        let in_order = crate::mistakes::in_some_order(in_order);
        let mut claims = Vec::new();
        let mut draft = self.draft();
        for (key, token) in in_order {
            match token.and_then(|token| Some((Self::name_of_claim(key)?, token))) {
                Some(claim) => claims.push(claim),
                None => {
                    self.note_ended_node(id, key);
                    self.delete(&mut draft, key);
                }
            }
        }
        self.end_claims(&mut draft, &claims);
        self.state.sessions.remove(id);
        self.digest.tag(tag::SESSION_END).number(id.0);
        self.commit(draft);
        keys.len()
    }

    /// Adds a key to the outcome if it is a node of this session. Call it before deleting the key.
    fn note_ended_node(&mut self, id: SessionId, key: &Bytes) {
        if !self.state.nodes.reserves(key) {
            return;
        }
        let Some((session, node)) = self.state.sessions.get(id).zip(self.state.node(key)) else { return };
        let tenure = Tenure {
            session_owner: session.owner.clone(),
            claimed_wall_ms: 0,
            granted_wall_ms: Some(node.stat.created_wall_ms),
            session_user: session.principal.clone(),
            ttl_ms: session.ttl_ms,
            ended_by: self.part,
            value: Tenure::start_of(&node.data.unwrap_or_default()),
            is_name_public: self.state.is_name_public(key),
        };
        let ended = Grant { name: key.clone(), key: key.clone(), session: id, token: node.stat.create_revision };
        self.outcome.ended_nodes.push((ended, tenure));
    }
}
