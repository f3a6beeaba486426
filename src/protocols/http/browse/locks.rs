//! Searches, filters, sorts and counts locks.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use ringfence_core::inspect::{ClaimRef, QueueRef};
use ringfence_service::caller_view::Visible;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    client::Described,
    lock::{LockRow, NOTE_BYTES},
    search::{HostCount, Needle, Search, busiest},
};
use crate::reuse::Reused;

/// A filter for one kind of lock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Only {
    Queued,
    Elections,
}

/// The column that orders a list.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Sort {
    Name,
    Holder,
    Held,
    Waiting,
    #[default]
    Wait,
}

/// A search for locks.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LockSearch {
    pub search: Search,
    pub prefix: Bytes,
    pub only: Option<Only>,
    pub sort: Sort,
    pub reverse: bool,
}

/// One page of the locks that were found.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct FoundLocks {
    pub locks: Vec<LockRow>,
    /// The number of all locks that the caller may see.
    total: usize,
    /// The number of locks that pass all filters.
    found: usize,
    counts: KindCounts,
    /// The busiest hosts among holders and waiters, ignoring the filter `host`.
    hosts: Vec<HostCount>,
}

/// The number of locks of each kind that pass all filters except `only`.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
struct KindCounts {
    all: usize,
    queued: usize,
    elections: usize,
}

/// Recent searches, each with the names on its page, and an answer without rows.
pub type ReusedLocks = Reused<LockSearch, (Vec<Bytes>, FoundLocks)>;

impl LockSearch {
    /// Finds locks. Among very many, the counts and the choice of locks may come from an earlier
    /// search, but each row is current.
    pub fn run(&self, visible: &Visible, reused: &ReusedLocks) -> FoundLocks {
        let (locks, _) = visible.sizes();
        let (names, answer) = reused.list(locks, visible.permissions(), self, || self.choose(visible));
        FoundLocks { locks: names.iter().filter_map(|name| LockRow::find(visible, name)).collect(), ..answer }
    }

    fn choose(&self, visible: &Visible) -> (Vec<Bytes>, FoundLocks) {
        let (mut answer, mut rows) = (FoundLocks::default(), Vec::new());
        let (mut by_host, mut hosts) = (BTreeMap::new(), Vec::new());
        for (place, queue) in visible.locks().enumerate() {
            answer.total += 1;
            if !self.matches(visible, queue) {
                continue;
            }
            let (is_queued, is_election) = (queue.waiting() > 0, visible.is_election(queue.name));
            let is_of_kind = self.only.is_none_or(|only| match only {
                Only::Queued => is_queued,
                Only::Elections => is_election,
            });
            hosts.clear();
            hosts.extend(queue.claims().filter_map(|claim| client_of(visible, &claim).host));
            hosts.sort_unstable();
            hosts.dedup();
            if is_of_kind {
                hosts.iter().for_each(|host| *by_host.entry(*host).or_default() += 1);
            }
            if self.search.host.is_some() && !hosts.iter().any(|host| self.search.is_wanted_host(host)) {
                continue;
            }
            answer.counts.all += 1;
            answer.counts.queued += usize::from(is_queued);
            answer.counts.elections += usize::from(is_election);
            if is_of_kind {
                rows.push(((self.rank(visible, queue), place), queue.name, self.search.needle.is_all_of(queue.name)));
            }
        }
        let found = rows.len();
        let page = self.search.page(rows, |(one, _, is_exact), (other, _, is_other_exact)| {
            let by_column = if self.reverse { other.cmp(one) } else { one.cmp(other) };
            is_other_exact.cmp(is_exact).then(by_column)
        });
        (page.map(|(_, name, _)| name.clone()).collect(), FoundLocks { found, hosts: busiest(by_host), ..answer })
    }

    fn matches(&self, visible: &Visible, queue: QueueRef<'_>) -> bool {
        let Search { needle, session, .. } = &self.search;
        let is_in_claim = |claim: ClaimRef<'_>| {
            let value = visible.value_of(&claim);
            needle.is_in(&value[..value.len().min(NOTE_BYTES)])
                || needle.is_in(visible.owner_of(&claim))
                || needle.begins(claim.session)
        };
        queue.name.starts_with(&self.prefix)
            && session.is_none_or(|session| queue.claims().any(|claim| claim.session == session))
            && (needle.is_in(queue.name) || queue.claims().take(queue.owning()).any(is_in_claim))
    }

    fn rank<'a>(&self, visible: &'a Visible, queue: QueueRef<'_>) -> Rank<'a> {
        let holder = || queue.claims().next();
        match self.sort {
            Sort::Name => Rank::Last,
            Sort::Holder => {
                let client = holder().map(|claim| client_of(visible, &claim));
                client.map_or(Rank::Last, |client| Rank::Holder(client.program, client.host))
            }
            Sort::Held => holder().and_then(|claim| claim.granted_wall_ms).map_or(Rank::Last, Rank::Since),
            Sort::Waiting => Rank::Count(Reverse(queue.waiting())),
            Sort::Wait => waiting_since_wall_ms(queue).map_or(Rank::Last, Rank::Since),
        }
    }
}

/// A row's value in the sorted column.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank<'a> {
    Holder(&'a str, Option<&'a str>),
    Since(u64),
    Count(Reverse<usize>),
    Last,
}

/// The time at which the first waiter arrived.
pub fn waiting_since_wall_ms(queue: QueueRef<'_>) -> Option<u64> {
    (queue.waiting() > 0).then(|| queue.claims().nth(queue.owning()))?.map(|claim| claim.claimed_wall_ms)
}

fn client_of<'a>(visible: &'a Visible, claim: &ClaimRef<'_>) -> Described<'a> {
    Described::parse(visible.owner_of(claim))
}

/// A host, with the claims of its clients.
#[derive(Debug, Serialize, JsonSchema)]
pub struct HostRow {
    host: String,
    holds: usize,
    waits: usize,
}

/// Finds hosts by name. The shortest names come first, so an exact match is at the top.
pub fn hosts(visible: &Visible, needle: &Needle, limit: usize) -> Vec<HostRow> {
    let of_sessions = visible.sessions().filter_map(|session| Described::parse(session.owner).host);
    let mut found: BTreeMap<_, (usize, usize)> =
        of_sessions.filter(|host| needle.is_in(host)).map(|host| ((host.len(), host), (0, 0))).collect();
    for claim in visible.locks().flat_map(QueueRef::claims) {
        if let Some(host) = client_of(visible, &claim).host.filter(|host| needle.is_in(host)) {
            let (holds, waits) = found.entry((host.len(), host)).or_default();
            *(if claim.granted_wall_ms.is_some() { holds } else { waits }) += 1;
        }
    }
    let found = found.into_iter().take(limit);
    found.map(|((_, host), (holds, waits))| HostRow { host: host.to_owned(), holds, waits }).collect()
}
