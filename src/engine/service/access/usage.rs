//! Counts each user's keys and bytes, for the storage quotas.
//!
//! Keys don't record their writer. So a user's usage is everything in the key ranges that the user
//! may write. The range boundaries of all access rules cut the key space into sections. Each
//! applied change is counted in its section, and a user's usage is the sum of the sections that the
//! user may write. The counts are exact on each member, and a write costs one lookup, however many
//! users there are. All keys are counted when a quota first needs them, and whenever the
//! boundaries have changed.
//!
//! A node's ACL is counted as part of the node's key. Claims of locks and elections aren't counted,
//! so a user whose quota is used up can still take locks. The session of one of `once`'s records
//! counts as a key of its owner.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::{AddAssign, Bound},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    Change, Command, Entry, Event, EventKind, KeyVersion, Op, Outcome, Put, RECORD_SESSION, Refusal, Request, Revision,
    Span, State, Txn,
    access::{Access, Rule, SessionsOf},
    query::Stats,
    tree::{NodeChange, ROOT_KEY},
};
use ringfence_replica::{Observer, Replica, blocking};
use tokio::time::Instant;

use super::authorization::{Need, Principal, everything};

/// The pause after a recount is at least this many times as long as the recount took, so recounts
/// use at most 1 % of a CPU.
const COUNT_SHARE: u32 = 100;
/// Bytes of the number at the end of a sequential key.
const NUMBER_BYTES: i64 = 20;
/// [Unlocks](ringfence_core::Compare::lock_upkeep) may double a full quota, and add this amount.
const UPKEEP_RESERVE: Amount = Amount { keys: 1024, bytes: 1 << 20 };

/// A number of keys, and the bytes of their names, values and ACLs. It can also be the difference
/// between two amounts, and so be negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub keys: i64,
    pub bytes: i64,
}

impl Amount {
    fn of(version: &KeyVersion<impl AsRef<[u8]>>) -> Self {
        if version.claim {
            Self::default()
        } else {
            Self { keys: 1, bytes: (version.key.as_ref().len() + version.value.as_ref().len()) as i64 }
        }
    }

    fn combine(self, other: Self, each: impl Fn(i64, i64) -> i64) -> Self {
        Self { keys: each(self.keys, other.keys), bytes: each(self.bytes, other.bytes) }
    }

    fn added_by(event: &Event) -> Self {
        let now = if event.kind() == EventKind::Put { Self::of(&event.version()) } else { Self::default() };
        let before = event.prev().map_or_else(Self::default, |before| Self::of(&before));
        Self { keys: now.keys - before.keys, bytes: now.bytes - before.bytes }
    }

    fn added_by_acl(NodeChange { before, after, .. }: &NodeChange) -> Self {
        Self { keys: 0, bytes: after.bytes() as i64 - before.bytes() as i64 }
    }

    /// Returns an upper bound on the keys and bytes that a transaction adds.
    fn at_most_by(txn: &Txn) -> Self {
        let mut most = Self::default();
        for op in txn.then.iter().chain(&txn.otherwise) {
            most += match op {
                Op::Put(Put { key, value, .. }) => {
                    Self { keys: 1, bytes: (key.len() + value.len()) as i64 + NUMBER_BYTES }
                }
                Op::Txn(inner) => Self::at_most_by(inner),
                Op::Delete(_) | Op::Range(_) | Op::End(_) => Self::default(),
            };
        }
        most
    }

    /// Returns an upper bound on the keys and bytes that a request adds.
    fn at_most_by_request(request: &Request) -> Self {
        match &request.command {
            Command::Txn(txn) => Self::at_most_by(txn),
            Command::Tree(tree) => {
                let keys = tree.ops.len() as i64;
                Self { keys, bytes: tree.bytes() as i64 + keys * (ROOT_KEY.len() as i64 + NUMBER_BYTES) }
            }
            Command::OpenSession(opened) if opened.owner == RECORD_SESSION => Self { keys: 1, bytes: 0 },
            _ => Self::default(),
        }
    }

    fn of_records(state: &State, user: &str) -> Self {
        Self { keys: state.read(&SessionsOf(user)).unwrap_or_default().records.cast_signed(), bytes: 0 }
    }

    /// Returns the usage that the requests would add, by applying them to a clone of the state.
    /// Returns `None` if this dry run fails because the state hasn't yet applied an earlier write
    /// from the same connection.
    fn added_to(before: &State, user: &str, requests: &[Request]) -> Option<Self> {
        let mut state = before.clone();
        let outcome = state.apply(&Entry { requests: requests.to_vec(), ..Entry::default() });
        if outcome.replies.iter().any(|reply| matches!(reply, Err(Refusal::PredecessorMissing { .. }))) {
            return None;
        }
        let mut added = Self::of_records(&state, user).combine(Self::of_records(before, user), |now, then| now - then);
        let events = outcome.changes.iter().flat_map(|change| &change.events);
        events.for_each(|event| added += Self::added_by(event));
        outcome.nodes.iter().for_each(|node| added += Self::added_by_acl(node));
        Some(added)
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
    }
}

/// A quota that a write would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The quota's unit: `keys` or `bytes`.
    pub what: &'static str,
    pub limit: u64,
    pub actual: u64,
}

/// The usage in each section between the rules' boundaries.
struct Sections {
    /// The revision at which all keys were counted.
    revision: Revision,
    /// The revision of the rules that these boundaries come from.
    rules: u64,
    /// Each section's usage, by its first key.
    amounts: BTreeMap<Bytes, Amount>,
    /// A cache of the sections that each user may write. Each entry has the revision of the access
    /// rules that it was computed from.
    shares: HashMap<String, (u64, Arc<[Bytes]>)>,
    /// The lowest usage that each user's unlocks have found since the user exceeded a quota.
    floors: HashMap<String, Amount>,
}

impl Sections {
    /// Counts all keys of the state into the sections between these boundaries.
    fn of(state: &State, edges: BTreeSet<Bytes>, rules: u64) -> Self {
        let amounts = edges.into_iter().map(|edge| (edge, Amount::default())).collect();
        let mut sections = Self { revision: 0, rules, amounts, shares: HashMap::new(), floors: HashMap::new() };
        state.keys_in(&everything()).for_each(|version| sections.add(version.key, Amount::of(&version)));
        for (key, acl) in state.node_acls() {
            sections.add(key, Amount { keys: 0, bytes: acl.bytes() as i64 });
        }
        sections.revision = state.read(&Stats).unwrap_or_default().revision;
        sections
    }

    fn add(&mut self, key: &[u8], amount: Amount) {
        if let Some((_, section)) =
            self.amounts.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
        {
            *section += amount;
        }
    }

    /// Adds changes to the counts. Skips the changes that the last full count already included.
    fn note(&mut self, changes: &[Arc<Change>], nodes: &[NodeChange]) {
        let counted = self.revision;
        for event in changes.iter().filter(|change| change.revision > counted).flat_map(|change| &change.events) {
            self.add(event.key(), Amount::added_by(event));
        }
        for node in nodes.iter().filter(|node| node.revision > counted) {
            self.add(&node.key, Amount::added_by_acl(node));
        }
    }

    /// Sums the sections that a caller may write.
    fn sum(&mut self, replica: &Replica, principal: &Principal) -> Amount {
        let rules = replica.rules().rules;
        let known = self.shares.get(principal.name()).filter(|(known, _)| *known == rules);
        let share = known.map(|(_, share)| share.clone()).unwrap_or_else(|| {
            let ends = self.amounts.keys().skip(1).map(Some).chain([None]);
            let own = self.amounts.keys().zip(ends).filter(|(start, end)| {
                let start = (*start).clone();
                let section = match end {
                    Some(end) => Span::Between { start, end: (*end).clone() },
                    None => Span::From(start),
                };
                principal.has(replica, &Need::Write(section))
            });
            let share: Arc<[Bytes]> = own.map(|(start, _)| start.clone()).collect();
            let before = self.shares.insert(principal.name().to_owned(), (rules, share.clone()));
            if before.is_some_and(|(_, before)| before != share) {
                self.floors.remove(principal.name());
            }
            share
        });
        let mut sum = Amount::default();
        share.iter().filter_map(|start| self.amounts.get(start)).for_each(|amount| sum += *amount);
        sum
    }

    /// Returns the usage up to which a write may go.
    ///
    /// A user can be far over a quota that is new or was lowered, so the unlocks' reserve begins at
    /// the usage that they find. That floor never rises, or unlocks could add keys without end.
    fn ceiling(&mut self, user: &str, has: Amount, most: Amount, is_upkeep: bool) -> Amount {
        let mut floor = has.combine(most, i64::max);
        if floor == most {
            self.floors.remove(user);
        } else if is_upkeep {
            let lowest = self.floors.entry(user.to_owned()).or_insert(floor);
            floor = floor.combine(*lowest, i64::min);
            *lowest = floor;
        }
        let with_reserve = |floor: i64, reserve| floor.saturating_mul(2).saturating_add(reserve);
        if is_upkeep { floor.combine(UPKEEP_RESERVE, with_reserve) } else { most }
    }
}

/// Returns the first key of each section.
fn edges<'a>(rules: impl Iterator<Item = &'a Rule>) -> BTreeSet<Bytes> {
    let mut edges = BTreeSet::from([Bytes::new()]);
    for rule in rules.filter(|rule| rule.rights.write) {
        let (start, end) = rule.span.edges();
        edges.insert(start);
        edges.extend(end);
    }
    edges
}

/// The usage counts, kept up to date as entries are applied.
#[derive(Default)]
pub struct Usage {
    counted: Mutex<Counted>,
    /// Held during a count. It has the end of the last one's pause; `None` before the first.
    turn: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Default)]
struct Counted {
    /// `None` until the first full count.
    sections: Option<Sections>,
    /// Changes applied during a recount.
    since: Option<(Vec<Arc<Change>>, Vec<NodeChange>)>,
}

impl Observer for Usage {
    fn applied(&self, _index: u64, outcome: &Outcome) {
        let mut counted = self.counted.lock();
        counted.sections.iter_mut().for_each(|sections| sections.note(&outcome.changes, &outcome.nodes));
        if let Some((changes, nodes)) = &mut counted.since {
            changes.extend_from_slice(&outcome.changes);
            nodes.extend_from_slice(&outcome.nodes);
        }
    }

    fn installed(&self, _index: u64, _state: &State) {
        *self.counted.lock() = Counted::default();
    }
}

impl Usage {
    /// Whether these requests may add keys or bytes.
    pub fn may_grow(entry: &[Request]) -> bool {
        entry.iter().any(|request| Amount::at_most_by_request(request) != Amount::default())
    }

    /// Counts the keys, unless the counts fit the present rules. Until the first call, the counts
    /// cost nothing. While a recount runs or pauses, other callers go on with the former counts.
    pub async fn prepare(self: &Arc<Self>, replica: &Arc<Replica>) {
        let counted = || self.counted.lock().sections.as_ref().map(|sections| sections.rules);
        let turn = match counted() {
            Some(rules) if rules == replica.rules().rules => return,
            Some(_) => self.turn.clone().try_lock_owned().ok(),
            None => Some(self.turn.clone().lock_owned().await),
        };
        let Some(mut pause_ends) = turn else { return };
        if counted().is_some() && pause_ends.is_some_and(|end| Instant::now() < end) {
            return;
        }
        if pause_ends.replace(Instant::now()).is_none() {
            replica.observe(self.clone());
        }
        let (usage, replica) = (self.clone(), replica.clone());
        // The count has its own task, so that it keeps its turn if the caller leaves.
        let counting = ringfence_replica::spawn(async move {
            let begun = Instant::now();
            // After a failed count, the next write counts again.
            if matches!(blocking(move || usage.count(&replica)).await, Ok(true)) {
                *pause_ends = Some(Instant::now() + begun.elapsed() * COUNT_SHARE);
            }
        });
        let _ = counting.await;
    }

    /// Returns whether it had to visit all keys.
    fn count(&self, replica: &Replica) -> bool {
        let access = replica.read(&Access).unwrap_or_default();
        let edges = edges(access.roles.iter().flat_map(|role| &role.rules));
        {
            let mut counted = self.counted.lock();
            if let Some(sections) = &mut counted.sections
                && sections.amounts.keys().eq(&edges)
            {
                sections.rules = access.revision;
                return false;
            }
            counted.since = Some(Default::default());
        }
        let mut sections = Sections::of(&replica.state().1, edges, access.revision);
        let mut counted = self.counted.lock();
        // The field `since` is `None` if a snapshot replaced the state during the count. The count
        // is discarded then.
        if let Some((changes, nodes)) = counted.since.take() {
            sections.note(&changes, &nodes);
            counted.sections = Some(sections);
        }
        true
    }

    /// Returns the quota that the requests of one entry would exceed together.
    pub fn excess(&self, most: Amount, replica: &Replica, principal: &Principal, entry: &[Request]) -> Option<Excess> {
        let mut at_most = Amount::default();
        entry.iter().for_each(|request| at_most += Amount::at_most_by_request(request));
        if at_most == Amount::default() {
            return None;
        }
        let is_upkeep =
            entry.iter().all(|request| matches!(&request.command, Command::Txn(txn) if txn.is_lock_upkeep()));
        let (_, state) = replica.state();
        let (has, ceiling) = self.counted.lock().sections.as_mut().map(|sections| {
            let mut has = sections.sum(replica, principal);
            has += Amount::of_records(&state, principal.name());
            (has, sections.ceiling(principal.name(), has, most, is_upkeep))
        })?;
        let excess = |added: Amount| {
            let check = |what, part: fn(Amount) -> i64| {
                let is_over = part(added) > 0 && part(has).saturating_add(part(added)) > part(ceiling);
                is_over.then(|| Excess { what, limit: part(most).unsigned_abs(), actual: part(has).unsigned_abs() })
            };
            check("keys", |amount| amount.keys).or_else(|| check("bytes", |amount| amount.bytes))
        };
        excess(at_most)?;
        // The upper bound exceeds the quota, so do a dry run. Only the state knows which keys are
        // overwritten and which comparisons fail.
        excess(Amount::added_to(&state, principal.name(), entry).unwrap_or(at_most))
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
    use ringfence_core::{
        Caller, Delete,
        query::{Range, Select},
    };

    use super::*;
    use crate::fake::{FakeCluster, enforcing, role, rule, txn};

    const KEYS: [&str; 6] = ["a", "a/1", "a/2", "b", "b/1", "c"];

    fn put(key: &'static str, bytes: usize) -> Op {
        Op::Put(Put::new(key, vec![b'v'; bytes]))
    }

    fn for_principal(principal: &str, replica: &Replica, then: Vec<Op>) -> Request {
        let by = Some(Caller::new(principal, replica.rules().rules));
        Request { by, ..txn(then).into() }
    }

    fn write(cluster: &FakeCluster, then: Vec<Op>) {
        cluster.apply([for_principal("root", &cluster.fake.replica, then)]);
    }

    /// The reference model: counts by visiting all keys.
    fn naive(replica: &Replica, prefixes: &[&str]) -> Amount {
        let all = replica.read(&Range::new(Select::Span(Span::Prefix(Bytes::new())))).unwrap();
        let mut sum = Amount::default();
        let own = all.keys.iter().filter(|key| prefixes.iter().any(|prefix| key.key.starts_with(prefix.as_bytes())));
        own.for_each(|key| sum += Amount { keys: 1, bytes: (key.key.len() + key.value.len()) as i64 });
        sum
    }

    #[tokio::test]
    async fn the_counts_match_a_full_scan() {
        let (cluster, _) = enforcing(Vec::new());
        let (replica, alice, usage) = (&cluster.fake.replica, Principal::named("alice"), Arc::new(Usage::default()));
        replica.observe(usage.clone());
        let mut random = SmallRng::seed_from_u64(1);
        for round in 0..40 {
            let prefixes = [["a", "b"], ["a/", "c"], ["a/1", "a/"], ["b/1", "x"]][round % 4];
            cluster.apply([role("some", prefixes.map(|prefix| rule(prefix, "w")).into())]);
            usage.count(replica);
            for _ in 0..20 {
                let key = *KEYS.choose(&mut random).unwrap();
                let delete = Op::Delete(Delete::new(Span::Prefix(key.into())));
                write(&cluster, vec![if random.random() { put(key, random.random_range(0..9)) } else { delete }]);
                let counted = usage.counted.lock().sections.as_mut().unwrap().sum(replica, &alice);
                assert_eq!(counted, naive(replica, &prefixes), "{prefixes:?}");
            }
        }
    }

    #[tokio::test]
    async fn only_a_write_that_adds_usage_exceeds_a_quota() {
        let (cluster, _) = enforcing(vec![rule("a", "w")]);
        let (replica, alice, usage) = (&cluster.fake.replica, Principal::named("alice"), Arc::new(Usage::default()));
        write(&cluster, vec![put("a/1", 2), put("a/2", 2), put("b", 100)]);
        let excess = |most, then: Vec<Op>| {
            let request = for_principal("alice", replica, then);
            usage.excess(most, replica, &alice, &[request]).map(|excess| excess.what)
        };
        let (keys, bytes) = (Amount { keys: 2, bytes: i64::MAX }, Amount { keys: i64::MAX, bytes: 10 });
        assert_eq!(excess(keys, vec![put("a/3", 0)]), None, "nothing is counted yet");
        usage.count(replica);
        assert_eq!(excess(keys, vec![put("a/3", 0)]), Some("keys"));
        assert_eq!(excess(keys, vec![put("a/1", 1000)]), None);
        assert_eq!(excess(keys, vec![Op::Delete(Delete::new(Span::Key("a/1".into()))), put("a/3", 0)]), None);
        assert_eq!(excess(bytes, vec![put("a/1", 3)]), Some("bytes"));
        assert_eq!(excess(bytes, vec![put("a/1", 2)]), None);
    }
}
