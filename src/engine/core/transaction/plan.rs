//! Checks that all operations in a list can succeed, and works out their effects.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};

use crate::check::{SEQUENTIAL_DIGITS, check_limit, duplicate};
use crate::claims::keys::split_claim_key;
use crate::command::{Delete, Op, Put, PutClaim, PutEnd, SessionId, SetEnd, Span};
use crate::keyspace::span::{Interval, IntervalSet};
use crate::keyspace::{PackedVersion, name as readable};
use crate::levels::LEVEL_WHOLE_REPLIES;
use crate::limits::{
    self, CLAIM_VALUE_BYTES_MAX, DELETE_KEYS_MAX, RANGE_BYTES_MAX, RANGE_ENTRIES_MAX, REPLY_BYTES_MAX,
    REPLY_ENTRY_BYTES, SESSION_KEYS_MAX, TXN_OPS_MAX,
};
use crate::query::{Range, Select};
use crate::reads::range::{Budget, check_sortable};
use crate::refusal::Refusal;
use crate::state::State;
use crate::tree::path::ROOT_KEY;

/// Operations that have passed all checks.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub ops: Vec<Planned<'a>>,
    /// The sequential counter after the operations.
    pub sequential: u64,
    /// The room in the reply that remains available for range reads.
    pub budget: Budget,
}

#[derive(Debug)]
pub(super) enum Planned<'a> {
    Put(PlannedPut<'a>),
    Delete { keys: Vec<Bytes>, prev: bool },
    Range(&'a Range),
    End(&'a SetEnd),
}

#[derive(Debug)]
pub(super) struct PlannedPut<'a> {
    pub put: &'a Put,
    /// The key to write, including the number of a sequential put.
    pub key: Bytes,
    /// The session that the key will be bound to.
    pub session: Option<SessionId>,
    pub before: Option<PackedVersion>,
    /// Whether the put creates a claim.
    pub joins: bool,
}

/// The planner's state while it goes through the operations.
struct Planning<'s, 'a, I> {
    state: &'s State,
    sequential: u64,
    list: I,
    /// The keys that the transaction puts, and the intervals that it deletes. A sequential key must
    /// not collide with either. This field is `None` until the first sequential put needs it.
    written: Option<(BTreeSet<&'a Bytes>, Vec<Interval>)>,
    /// The net change in each session's number of keys.
    bindings: BTreeMap<SessionId, i64>,
    deleted: usize,
    /// The spans that earlier operations deleted. A later deletion finds no keys in these spans.
    deleted_spans: IntervalSet,
    /// The queues to which the transaction adds a claim. A transaction may add only one claim per
    /// queue, because the claims in a queue are identified by their revisions.
    joined: BTreeSet<Bytes>,
    /// Bytes of the previous versions that the reply will hold.
    prev_bytes: u64,
    /// The number of those versions.
    prev_count: usize,
}

impl<'a> Plan<'a> {
    pub fn of(state: &State, list: impl ExactSizeIterator<Item = &'a Op> + Clone) -> Result<Self, Refusal> {
        let mut planning = Planning {
            state,
            sequential: state.sequential,
            list: list.clone(),
            written: None,
            bindings: BTreeMap::new(),
            deleted: 0,
            deleted_spans: IntervalSet::default(),
            joined: BTreeSet::new(),
            prev_bytes: 0,
            prev_count: 0,
        };
        // Limit the number of range reads, because each read may visit every key.
        let is_wide = |op: &&Op| matches!(op, Op::Range(range) if !matches!(range.select, Select::Span(Span::Key(_))));
        check_limit("ranges", list.clone().filter(is_wide).count(), TXN_OPS_MAX)?;
        let mut ops = Vec::with_capacity(list.len());
        for op in list {
            ops.push(match op {
                Op::Put(put) => Planned::Put(planning.put(put)?),
                Op::Delete(delete) => Planned::Delete { keys: planning.delete(delete)?, prev: delete.prev },
                Op::Range(range) => {
                    check_sortable(state, range)?;
                    Planned::Range(range)
                }
                Op::End(end) => {
                    check_may_end(state, &end.key)?;
                    Planned::End(end)
                }
                // Skip nested transactions: their operations were already flattened into this list.
                Op::Txn(_) => continue,
            });
        }
        planning.check_bindings()?;
        if planning.deleted > 0 && state.nodes.is_founded() {
            let deleted =
                ops.iter().filter_map(|op| if let Planned::Delete { keys, .. } = op { Some(keys) } else { None });
            state.refuse_orphans(deleted.flatten())?;
        }
        let budget = planning.budget(&ops)?;
        Ok(Plan { ops, sequential: planning.sequential, budget })
    }
}

impl Plan<'_> {
    /// Whether a range with the `whole` flag might not fit in the reply. This check visits no more
    /// keys than a reply can hold.
    pub fn may_leave_out(&self, state: &State) -> bool {
        let ranges =
            || self.ops.iter().filter_map(|op| if let Planned::Range(range) = op { Some(*range) } else { None });
        if !ranges().any(|range| range.whole) {
            return false;
        }
        // Tree nodes have the longest keys and values, so the limits for nodes bound the size of
        // any key plus its value.
        let limits = limits::at(state.level);
        let largest = ROOT_KEY.len() + limits.path_bytes_max + limits.node_data_bytes_max;
        let put = self.ops.iter().filter_map(|op| if let Planned::Put(put) = op { Some(put) } else { None });
        let put: Vec<usize> = put.map(|put| put.key.len() + put.value().len()).collect();
        let (mut bytes, mut entries) = (0, 0);
        for range in ranges() {
            if range.limit.saturating_mul(largest) <= self.budget.bytes {
                bytes += range.limit * largest;
                entries += range.limit;
                continue;
            }
            let Select::Span(span) = &range.select else { return true };
            let found = state.keyspace.scan(&span.into()).take(RANGE_ENTRIES_MAX + 1);
            let sizes = found.map(PackedVersion::size).chain(put.iter().copied());
            sizes.for_each(|size| (bytes, entries) = (bytes + size, entries + 1));
            if bytes > self.budget.bytes || entries > RANGE_ENTRIES_MAX {
                return true;
            }
        }
        !self.budget.holds(entries, bytes)
    }
}

impl PlannedPut<'_> {
    /// Returns the value that the key will have.
    pub fn value(&self) -> &[u8] {
        self.before.as_ref().filter(|_| self.put.keep_value).map_or(&self.put.value, PackedVersion::value)
    }
}

fn deleted(op: &Op) -> Option<Interval> {
    match op {
        Op::Delete(Delete { span, .. }) => Some(Interval::from(span)),
        Op::Put(_) | Op::Range(_) | Op::Txn(_) | Op::End(_) => None,
    }
}

fn plainly_put(op: &Op) -> Option<&Bytes> {
    match op {
        Op::Put(put) if !put.sequential => Some(&put.key),
        Op::End(end) => Some(&end.key),
        Op::Put(_) | Op::Delete(_) | Op::Range(_) | Op::Txn(_) => None,
    }
}

impl<'a, I: Iterator<Item = &'a Op> + Clone> Planning<'_, 'a, I> {
    fn put(&mut self, put: &'a Put) -> Result<PlannedPut<'a>, Refusal> {
        if let Some(session) = put.session {
            self.state.sessions.alive(session, self.state.clock_ms)?;
        }
        let key = if put.sequential { self.next_sequential(&put.key)? } else { put.key.clone() };
        self.state.refuse_node(&key)?;
        let before = self.state.keyspace.get(&key).cloned();
        if before.is_none() && (put.keep_value || put.keep_session) {
            return Err(Refusal::KeyAbsent(readable(&key)));
        }
        let kept = before.as_ref().filter(|_| put.keep_session).and_then(PackedVersion::session);
        let session = put.session.or(kept);
        if session.is_some() && put.end != PutEnd::Never {
            return Err(ends_with_session(&key));
        }
        let joins = put.claim == PutClaim::Join && before.is_none();
        match &before {
            Some(before) => {
                check_claim_before(put, session, before)?;
                self.count_binding(before.session(), -1);
                self.count_prev(put.prev, before);
            }
            None if joins => self.join(put)?,
            None => {}
        }
        self.count_binding(session, 1);
        Ok(PlannedPut { put, key, session, before, joins })
    }

    /// Checks a put that creates a claim.
    fn join(&mut self, put: &Put) -> Result<(), Refusal> {
        check_limit("claim value bytes", put.value.len(), CLAIM_VALUE_BYTES_MAX)?;
        let name = split_claim_key(&put.key).map_or(&[][..], |(name, _)| name);
        if self.joined.insert(Bytes::copy_from_slice(name)) {
            return Ok(());
        }
        Err(Refusal::InvalidArgument(format!(
            "a transaction can claim a name once, and claims {} twice",
            readable(name)
        )))
    }

    /// Builds the next sequential key. There is no need to search for a free number, since the
    /// counter alone keeps sequential keys distinct.
    fn next_sequential(&mut self, prefix: &[u8]) -> Result<Bytes, Refusal> {
        let spent = || Refusal::LimitExceeded { what: "sequential puts".to_owned(), limit: u64::MAX, actual: u64::MAX };
        self.sequential = self.sequential.checked_add(1).ok_or_else(spent)?;
        let mut key = BytesMut::with_capacity(prefix.len() + SEQUENTIAL_DIGITS);
        key.put_slice(prefix);
        key.put_slice(format!("{:0digits$}", self.sequential, digits = SEQUENTIAL_DIGITS).as_bytes());
        let key = key.freeze();
        let list = &self.list;
        let (puts, deletes) = self.written.get_or_insert_with(|| {
            (list.clone().filter_map(plainly_put).collect(), list.clone().filter_map(deleted).collect())
        });
        if puts.contains(&key) || deletes.iter().any(|interval| interval.contains(&key)) {
            return Err(duplicate(&key));
        }
        Ok(key)
    }

    /// Returns the keys that the deletion will remove.
    fn delete(&mut self, delete: &Delete) -> Result<Vec<Bytes>, Refusal> {
        let mut keys = Vec::new();
        for interval in self.deleted_spans.add(&Interval::from(&delete.span)) {
            for before in self.state.keyspace.scan(&interval) {
                if !delete.release_claims {
                    refuse_claim(before)?;
                }
                self.deleted += 1;
                check_limit("deleted keys", self.deleted, DELETE_KEYS_MAX)?;
                self.count_binding(before.session(), -1);
                self.count_prev(delete.prev, before);
                keys.push(before.own_key());
            }
        }
        Ok(keys)
    }

    fn count_prev(&mut self, is_wanted: bool, before: &PackedVersion) {
        if is_wanted {
            self.prev_bytes += before.size() as u64;
            self.prev_count += 1;
        }
    }

    /// Returns the room that the writes' own results leave in the reply.
    fn budget(&self, ops: &[Planned<'_>]) -> Result<Budget, Refusal> {
        let prev_bytes = usize::try_from(self.prev_bytes).unwrap_or(usize::MAX);
        check_limit("bytes of previous versions", prev_bytes, RANGE_BYTES_MAX)?;
        let mut budget = Budget::of(RANGE_BYTES_MAX - prev_bytes);
        if self.state.level >= LEVEL_WHOLE_REPLIES {
            let keys: usize = ops.iter().map(|op| if let Planned::Put(put) = op { put.key.len() } else { 0 }).sum();
            let bytes = keys + prev_bytes + self.prev_count * REPLY_ENTRY_BYTES;
            check_limit("reply bytes", bytes, REPLY_BYTES_MAX)?;
            budget.reply_bytes = REPLY_BYTES_MAX - bytes;
        }
        Ok(budget)
    }

    fn count_binding(&mut self, session: Option<SessionId>, change: i64) {
        if let Some(session) = session {
            *self.bindings.entry(session).or_insert(0) += change;
        }
    }

    fn check_bindings(&self) -> Result<(), Refusal> {
        for (id, change) in self.bindings.iter().filter(|(_, change)| **change > 0) {
            let keys = self.state.sessions.get(*id).map_or(0, |session| session.keys.len());
            check_limit("session keys", keys.saturating_add_signed(*change as isize), SESSION_KEYS_MAX)?;
        }
        Ok(())
    }
}

fn check_may_end(state: &State, key: &[u8]) -> Result<(), Refusal> {
    state.refuse_node(key)?;
    let version = state.keyspace.get(key).ok_or_else(|| Refusal::KeyAbsent(readable(key)))?;
    if version.session().is_some() { Err(ends_with_session(key)) } else { Ok(()) }
}

fn ends_with_session(key: &[u8]) -> Refusal {
    Refusal::InvalidArgument(format!("key {} is bound to a session, so it can't have an expiry time", readable(key)))
}

/// Checks that a put may overwrite the existing key. The put may be refused if the existing key is
/// a claim, or if the put asks to create a claim.
fn check_claim_before(put: &Put, session: Option<SessionId>, before: &PackedVersion) -> Result<(), Refusal> {
    match (before.is_claim(), put.claim) {
        (true, PutClaim::Refuse) => refuse_claim(before),
        (true, _) if before.session() != session => {
            Err(Refusal::NotOwner("only the claim's own session can change it".to_owned()))
        }
        (true, _) => check_limit("claim value bytes", put.value.len(), CLAIM_VALUE_BYTES_MAX),
        (false, PutClaim::Join) => Err(Refusal::KeyNotClaim(readable(before.key()))),
        (false, _) => Ok(()),
    }
}

fn refuse_claim(before: &PackedVersion) -> Result<(), Refusal> {
    if before.is_claim() { Err(Refusal::KeyIsClaim(readable(before.key()))) } else { Ok(()) }
}
