//! Searches sessions, and groups them by host.

use std::collections::BTreeMap;

use ringfence_core::{SessionId, inspect::SessionRef};
use ringfence_service::caller_view::{Bond, Visible};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    client::{Client, Described},
    search::{HostCount, Search, busiest},
};
use crate::{reuse::Reused, shapes::Name};

/// Maximum number of locks that a session's row lists.
const LOCKS_NAMED: usize = 5;

/// One page of the sessions that were found, sorted by host and program.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FoundSessions {
    pub sessions: Vec<SessionRow>,
    /// The number of all sessions that the caller may see.
    total: usize,
    /// The number of sessions that pass all filters.
    found: usize,
    /// The busiest hosts, ignoring the filter `host`.
    hosts: Vec<HostCount>,
}

/// A session in a list.
#[derive(Debug, Serialize, JsonSchema)]
pub struct SessionRow {
    #[serde(flatten)]
    client: Client,
    ttl_ms: u64,
    renewed_ms_ago: u64,
    opened_wall_ms: u64,
    /// The number of locks that the session holds.
    holds: usize,
    /// The number of locks that the session waits for.
    waits: usize,
    /// The number of keys bound to the session, not counting claims.
    keys: usize,
    may_close: bool,
    /// The session's first five claims.
    locks: Vec<SessionLock>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct SessionLock {
    #[serde(flatten)]
    name: Name,
    /// True if the session holds the lock, false if the session is waiting for the lock.
    holds: bool,
}

/// The sessions on a page, and the counts beside them.
#[derive(Clone)]
pub struct Choice {
    ids: Vec<SessionId>,
    total: usize,
    found: usize,
    hosts: Vec<HostCount>,
}

/// Recent searches for sessions.
pub type ReusedSessions = Reused<Search, Choice>;

/// Finds sessions. Among very many, the counts and the choice of sessions may come from an earlier
/// search, but each row is current.
pub fn find(visible: &Visible, search: &Search, reused: &ReusedSessions) -> FoundSessions {
    let (_, sessions) = visible.sizes();
    let Choice { ids, total, found, hosts } =
        reused.list(sessions, visible.permissions(), search, || choose(visible, search));
    let sessions = ids.into_iter().filter_map(|id| Some(row(visible, visible.session(id)?))).collect();
    FoundSessions { sessions, total, found, hosts }
}

fn choose(visible: &Visible, search: &Search) -> Choice {
    let (mut total, mut rows, mut by_host) = (0, Vec::new(), BTreeMap::new());
    for session in visible.sessions() {
        total += 1;
        let is_found = search.needle.is_in(session.owner) || search.needle.begins(session.id);
        if !is_found || search.session.is_some_and(|wanted| wanted != session.id) {
            continue;
        }
        let Described { program, host, .. } = Described::parse(session.owner);
        host.into_iter().for_each(|host| *by_host.entry(host).or_default() += 1);
        if search.host.is_none() || host.is_some_and(|host| search.is_wanted_host(host)) {
            rows.push((host.is_none(), host, program, session.id));
        }
    }
    let found = rows.len();
    let ids = search.page(rows, Ord::cmp).map(|(.., id)| id).collect();
    Choice { ids, total, found, hosts: busiest(by_host) }
}

fn row(visible: &Visible, session: SessionRef<'_>) -> SessionRow {
    let mut row = SessionRow {
        client: Client::new(session.id, session.owner),
        ttl_ms: session.ttl_ms,
        renewed_ms_ago: visible.renewed_ms_ago(session),
        opened_wall_ms: session.opened_wall_ms,
        holds: 0,
        waits: 0,
        keys: 0,
        may_close: visible.may_close(session.id),
        locks: Vec::new(),
    };
    for bond in visible.bonds(session) {
        let (count, lock) = match bond {
            Bond::Holds(name) => (&mut row.holds, Some((name, true))),
            Bond::Waits(name) => (&mut row.waits, Some((name, false))),
            Bond::Key => (&mut row.keys, None),
        };
        *count += 1;
        if let Some((name, holds)) = lock.filter(|_| row.locks.len() < LOCKS_NAMED) {
            row.locks.push(SessionLock { name: name.as_ref().into(), holds });
        }
    }
    row
}
