//! Turns a history into intervals: servers' conditions, partitions, and owners of locks.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    history::{Action, Answer, Call, Condition, Ended, Entry, History, Machine, Server, Time},
    report::events::machine,
};

/// A machine's condition during an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Up,
    Paused,
}

/// An interval with a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span<T> {
    pub from: Time,
    pub until: Time,
    pub what: T,
}

/// Returns the intervals in which a machine ran or was paused. Between these intervals, the machine
/// was down.
#[must_use]
pub fn lives(history: &History, of: Machine) -> Vec<Span<Activity>> {
    let mut spans: Vec<Span<Activity>> = Vec::new();
    let mut now: Option<(Time, Activity)> = None;
    let mut turn = |at: Time, next: Option<Activity>| {
        if let Some((from, what)) = now.take() {
            spans.push(Span { from, until: at, what });
        }
        now = next.map(|what| (at, what));
    };
    for changed in &history.conditions {
        match changed.now {
            Condition::Up(one) if one == of => turn(changed.at, Some(Activity::Up)),
            Condition::Paused(one) if one == of => turn(changed.at, Some(Activity::Paused)),
            Condition::Down(one) if one == of => turn(changed.at, None),
            _ => {}
        }
    }
    turn(history.end, None);
    spans
}

/// A machine's connectivity during an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connected {
    /// Which side of the network partition the machine was on. Sides are numbered from 0. `None`
    /// for a client, or if the servers weren't partitioned.
    pub side: Option<usize>,
    /// True if that side has at most half of the servers.
    pub is_cut_off: bool,
    /// Descriptions of the machine's cut links.
    pub cut: Vec<String>,
}

/// Returns the intervals in which a machine's links were cut, or the servers were partitioned.
#[must_use]
pub fn connections(history: &History, servers: &[Server], of: Machine) -> Vec<Span<Connected>> {
    let mut spans: Vec<Span<Connected>> = Vec::new();
    let mut cut: BTreeSet<(Machine, Machine)> = BTreeSet::new();
    let mut since = 0;
    let mut changes =
        history.conditions.iter().filter(|c| matches!(c.now, Condition::Cut(..) | Condition::Mended(..))).peekable();
    loop {
        let until = changes.peek().map_or(history.end, |changed| changed.at);
        let now = connected(&cut, servers, of);
        let is_worth_showing = now.side.is_some() || !now.cut.is_empty();
        if until > since && is_worth_showing {
            match spans.last_mut() {
                Some(last) if last.until == since && last.what == now => last.until = until,
                _ => spans.push(Span { from: since, until, what: now }),
            }
        }
        since = until;
        match changes.next().map(|changed| changed.now) {
            Some(Condition::Cut(from, to)) => _ = cut.insert((from, to)),
            Some(Condition::Mended(from, to)) => _ = cut.remove(&(from, to)),
            Some(_) => {}
            None => return spans,
        }
    }
}

fn connected(cut: &BTreeSet<(Machine, Machine)>, servers: &[Server], of: Machine) -> Connected {
    let mine = cut.iter().filter(|(from, to)| *from == of || *to == of);
    let cut_links = mine.map(|(from, to)| format!("{}→{}", machine(*from), machine(*to))).collect();
    let Machine::Server(id) = of else { return Connected { side: None, is_cut_off: false, cut: cut_links } };
    // Find the sides of the partition: groups of servers that are connected in both directions.
    let linked = |one: Server, other: Server| {
        let (one, other) = (Machine::Server(one), Machine::Server(other));
        !cut.contains(&(one, other)) && !cut.contains(&(other, one))
    };
    let mut sides: Vec<BTreeSet<Server>> = Vec::new();
    for server in servers {
        let joined = sides.extract_if(.., |side| side.iter().any(|other| linked(*server, *other)));
        let side = joined.flatten().chain([*server]).collect();
        sides.push(side);
    }
    sides.sort_by_key(|side| side.first().copied());
    let side = sides.iter().position(|side| side.contains(&id)).filter(|_| sides.len() > 1);
    let is_cut_off = side.is_some_and(|side| sides[side].len() * 2 <= servers.len());
    Connected { side, is_cut_off, cut: cut_links }
}

/// The owner of a lock during an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The session's client, if it is known.
    pub client: Option<u32>,
    pub session: u64,
    pub token: u64,
    /// The first and last time at which the client believed that it owned the lock.
    pub believed: Option<(Time, Time)>,
}

/// Returns the client of each session.
#[must_use]
pub fn sessions_clients(history: &History) -> BTreeMap<u64, u32> {
    let whose = |call: &Call| match (&call.action, &call.ended) {
        (Action::OpenSession { .. }, Ended::Ok(Answer::Session { id })) => Some((*id, call.client)),
        (Action::Acquire { session, .. }, _) => Some((*session, call.client)),
        _ => None,
    };
    let mut clients = history.session_clients.clone();
    clients.extend(history.zookeeper.iter().map(|connection| (connection.session, connection.client)));
    clients.extend(history.calls.iter().filter_map(whose));
    clients
}

/// Owners of each lock.
#[must_use]
pub fn owners(history: &History) -> BTreeMap<String, Vec<Span<Owner>>> {
    let clients = sessions_clients(history);
    let mut believed: BTreeMap<(&str, u64), (Time, Time)> = BTreeMap::new();
    for belief in &history.beliefs {
        believed.entry((&belief.lock, belief.token)).or_insert((belief.at, belief.at)).1 = belief.at;
    }
    let mut locks: BTreeMap<String, Vec<Span<Owner>>> = BTreeMap::new();
    for (at, entry) in timed(history) {
        for (lock, _, token) in &entry.ended {
            let all = locks.get_mut(lock).into_iter().flatten();
            if let Some(owner) = all.rev().find(|owner| owner.what.token == *token) {
                owner.until = at;
            }
        }
        for (lock, session, token) in &entry.granted {
            let (client, session, token) = (clients.get(session).copied(), *session, *token);
            let what = Owner { client, session, token, believed: believed.get(&(lock.as_str(), token)).copied() };
            locks.entry(lock.clone()).or_default().push(Span { from: at, until: history.end, what });
        }
    }
    locks
}

/// Returns the sessions' lifetimes, each with the session's id, its client, and a flag that is true
/// if the session expired.
#[must_use]
pub fn sessions(history: &History) -> Vec<Span<(u64, Option<u32>, bool)>> {
    let clients = sessions_clients(history);
    let mut open: BTreeMap<u64, Span<(u64, Option<u32>, bool)>> = BTreeMap::new();
    for (at, entry) in timed(history) {
        for (session, _) in &entry.opened {
            let what = (*session, clients.get(session).copied(), false);
            open.insert(*session, Span { from: at, until: history.end, what });
        }
        for session in entry.expired.iter().chain(&entry.closed) {
            if let Some(span) = open.get_mut(session) {
                span.until = at;
                span.what.2 = entry.expired.contains(session);
            }
        }
    }
    for call in &history.calls {
        if let (Action::CloseSession { session } | Action::ForceClose { session }, Ended::Ok(_)) =
            (&call.action, &call.ended)
            && let Some(span) = open.get_mut(session)
        {
            span.until = span.until.min(call.end);
        }
    }
    open.into_values().collect()
}

/// Returns the entries, each with the time at which it was first applied. If that is unknown, uses
/// the next entry whose time is known.
fn timed(history: &History) -> impl Iterator<Item = (Time, &Entry)> {
    let mut first = BTreeMap::new();
    for by in &history.applied {
        let at = first.entry(by.index).or_insert(by.at);
        *at = by.at.min(*at);
    }
    let time_of = move |index: u64| first.range(index..).next().map_or(history.end, |(_, at)| *at);
    history.entries.iter().map(move |(index, entry)| (time_of(*index), entry))
}

/// Puts each span into the first row with room for it. Returns each span's row, and the number of
/// rows.
#[must_use]
pub fn rows<T>(spans: &[Span<T>]) -> (Vec<usize>, usize) {
    let mut ends: Vec<Time> = Vec::new();
    let mut places = Vec::new();
    for span in spans {
        let row = ends.iter().position(|end| *end <= span.from).unwrap_or(ends.len());
        if row == ends.len() {
            ends.push(0);
        }
        ends[row] = span.until;
        places.push(row);
    }
    (places, ends.len())
}
