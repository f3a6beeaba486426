//! A simple model of the state. The model rebuilds the keyspace from the reported changes alone,
//! and keeps a full copy of the map for each revision. It finds a queue's owners by walking the
//! queue from the front.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ringfence_core::query::{Owner, Queue, Queues, Range, Select};
use ringfence_core::{
    ClaimView, Command, Entry, EventKind, KeyVersion, Mode, Op, OpenSession, Outcome, Put, PutClaim, Reply, Request,
    SessionId, State, Txn,
};

use crate::{all, changes, stats, transactions::contains};

type Map = BTreeMap<Bytes, KeyVersion>;

#[derive(Default)]
pub struct Model {
    /// A copy of the map for each revision that changed it. The first copy is the empty map.
    maps: BTreeMap<u64, Map>,
    revision: u64,
    changes: Vec<std::sync::Arc<ringfence_core::Change>>,
    clock_ms: u64,
    sequential: BTreeSet<Bytes>,
    /// The tokens of each queue's owners after the previous entry.
    owners: BTreeMap<Bytes, Vec<u64>>,
}

impl Model {
    /// Applies one entry's outcome to the model, and compares the state with the model.
    pub fn follow(&mut self, state: &State, outcome: &Outcome) {
        if self.maps.is_empty() {
            self.maps.insert(0, Map::new());
        }
        let is_advance =
            |reply: &Result<_, _>| matches!(reply, Ok(Reply::RevisionAdvanced { .. } | Reply::LevelRaised { .. }));
        let advances = outcome.replies.iter().any(is_advance);
        for change in &outcome.changes {
            assert!(change.revision > self.revision, "revisions only grow");
            assert!(advances || change.revision == self.revision + 1, "each change makes the next revision");
            self.revision = change.revision;
            let mut map = self.newest().clone();
            let mut written = BTreeSet::new();
            assert!(!change.events.is_empty());
            for event in &change.events {
                let version = event.version();
                assert!(written.insert(event.key()), "each key at most once in a revision");
                assert_eq!(version.mod_revision, change.revision);
                let before = match event.kind() {
                    EventKind::Put => map.insert(version.key.clone(), version.clone()),
                    EventKind::Delete => map.remove(event.key()),
                };
                assert_eq!(event.prev(), before, "the version before");
                let anew = version.create_revision == change.revision;
                let before = before.filter(|_| !anew);
                let created = before.as_ref().map_or(change.revision, |before| before.create_revision);
                if event.kind() == EventKind::Put {
                    assert_eq!(version.create_revision, created);
                    assert_eq!(version.version, before.map_or(1, |before| before.version + 1));
                }
            }
            self.maps.insert(change.revision, map);
            self.changes.push(change.clone());
        }
        let now = stats(state);
        assert_eq!(now.revision, outcome.revision);
        assert!(now.revision == self.revision || (advances && now.revision > self.revision));
        self.revision = now.revision;
        assert!(now.clock_ms >= self.clock_ms, "the clock never goes back");
        self.clock_ms = now.clock_ms;
        let newest: Vec<_> = self.newest().values().cloned().collect();
        assert_eq!(state.read(&all(0)).unwrap().keys, newest);
        assert_eq!(now.keys, newest.len() as u64);
        self.follow_sequential(outcome);
        self.follow_queues(state, outcome);
    }

    fn newest(&self) -> &Map {
        self.maps.last_key_value().unwrap().1
    }

    /// Checks that the numbers of sequential keys only grow.
    fn follow_sequential(&mut self, outcome: &Outcome) {
        for change in &outcome.changes {
            for event in change.events.iter().filter(|event| event.kind() == EventKind::Put) {
                let key = event.version().key;
                let number = key.slice(key.len().saturating_sub(20)..);
                // The generator also writes one key that only looks sequential.
                if number.len() == 20 && number.iter().all(u8::is_ascii_digit) && key != "q/00000000000000000002" {
                    assert!(self.sequential.last().is_none_or(|last| *last < number), "sequential numbers only grow");
                    self.sequential.insert(number);
                }
            }
        }
    }

    fn follow_queues(&mut self, state: &State, outcome: &Outcome) {
        let queues = Queues { prefix: Bytes::new(), after: Bytes::new(), limit: usize::MAX };
        let mut owners = BTreeMap::new();
        for summary in state.read(&queues).unwrap() {
            let name = summary.name;
            let queue = state.read(&Queue { name: name.clone(), limit: usize::MAX }).unwrap();
            let claims: Vec<_> = queue.owners.iter().chain(&queue.waiters).cloned().collect();
            let compatible = compatible_prefix(&claims, queue.permits);
            // After permits are lowered, there may be more owners than permits.
            let above = queue.permits.is_some() && queue.owners.len() > compatible;
            assert!(queue.owners.len() == compatible || above, "the owners are the longest compatible prefix");
            assert!(!above || queue.owners.iter().all(|claim| matches!(claim.mode, Mode::Semaphore(_))));
            assert!(claims.is_sorted_by(|one, next| one.token < next.token), "the queue is in the order of tokens");
            let exclusive = queue.owners.iter().filter(|claim| claim.mode == Mode::Exclusive).count();
            assert!(exclusive == 0 || queue.owners.len() == 1, "an exclusive owner is alone");
            self.compare_claims(&claims);
            for claim in &claims {
                let answer = state.read(&Owner { name: name.clone(), token: claim.token }).unwrap();
                assert_eq!((answer.owner, answer.current), (claim.owner, queue.owners.last().unwrap().token));
            }
            assert_eq!((summary.owners, summary.waiting), (queue.owners.len() as u64, queue.waiters.len() as u64));
            owners.insert(name, queue.owners.iter().map(|claim| claim.token).collect());
        }
        self.compare_grants(&owners, outcome);
        self.owners = owners;
    }

    /// Checks that each claim matches its key.
    fn compare_claims(&self, claims: &[ClaimView]) {
        for claim in claims {
            let key = &self.newest()[&claim.key];
            assert!(key.claim);
            assert_eq!((key.create_revision, key.mod_revision), (claim.token, claim.mod_revision));
            assert_eq!((key.session, &key.value), (Some(claim.session), &claim.value));
        }
    }

    /// Checks that the owners are the previous owners, plus the granted claims, minus the ended
    /// claims.
    fn compare_grants(&self, owners: &BTreeMap<Bytes, Vec<u64>>, outcome: &Outcome) {
        let ended: BTreeSet<_> = outcome.ended.iter().map(|ended| (&ended.name, ended.token)).collect();
        let names: BTreeSet<_> = self.owners.keys().chain(owners.keys()).collect();
        let mut granted_before = BTreeMap::new();
        for grant in &outcome.granted {
            let last = granted_before.insert(&grant.name, grant.token);
            assert!(last.is_none_or(|last| last < grant.token), "grants are in the order of tokens");
        }
        for name in names {
            let before = self.owners.get(name).into_iter().flatten().copied();
            let granted = outcome.granted.iter().filter(|grant| grant.name == *name).map(|grant| grant.token);
            let expected: Vec<_> = before.chain(granted).filter(|token| !ended.contains(&(name, *token))).collect();
            assert_eq!(owners.get(name).cloned().unwrap_or_default(), expected);
            let changed = owners.get(name) != self.owners.get(name);
            assert!(!changed || outcome.queues.contains(name), "a change of owners is reported");
        }
        assert!(outcome.queues.is_sorted_by(|one, next| one < next));
    }

    /// Checks that every revision that wasn't compacted can still be read, and that no change since
    /// the compacted revision is missing.
    pub fn compare_history(&self, state: &State) {
        let compacted = stats(state).compacted;
        for (revision, map) in self.maps.iter().skip(1) {
            let answer = state.read(&all(*revision));
            if *revision < compacted {
                assert!(answer.is_err());
            } else {
                let expected: Vec<_> = map.values().cloned().collect();
                assert_eq!(answer.unwrap().keys, expected);
            }
        }
        let later: Vec<_> = self.changes.iter().filter(|change| change.revision > compacted).cloned().collect();
        assert_eq!(changes(state), later);
    }

    /// Checks that a range read at each revision matches a scan of the model's map.
    pub fn compare_range(&self, state: &State, range: &Range) {
        if range.check(stats(state).level).is_err() {
            assert!(state.read(range).is_err());
            return;
        }
        let (compacted, newest) = (stats(state).compacted.max(1), self.revision);
        let changed = self.maps.keys().copied().filter(|revision| *revision > compacted);
        for revision in changed.chain([compacted, newest]).filter(|revision| *revision <= newest) {
            let range = Range { revision, ..range.clone() };
            let answer = state.read(&range).unwrap();
            let mut expected = select(self.maps.range(..=revision).next_back().unwrap().1, &range);
            assert_eq!(answer.count, expected.len() as u64);
            if range.descending {
                expected.reverse();
            }
            let taken = if range.count_only { 0 } else { range.limit };
            assert_eq!(answer.more, !range.count_only && expected.len() > taken);
            expected.truncate(taken);
            if range.keys_only {
                expected.iter_mut().for_each(|view| view.value = Bytes::new());
            }
            assert_eq!(answer.keys, expected);
        }
    }
}

/// Claims that one transaction creates share a token, so only name and token together identify a
/// claim.
#[test]
fn a_release_leaves_another_claim_of_the_same_transaction() {
    let session = SessionId(1);
    let join = |key: &'static str| {
        Op::Put(Put { session: Some(session), claim: PutClaim::Join, ..Put::new(key, Bytes::new()) })
    };
    let (mut state, mut model) = (State::default(), Model::default());
    let mut apply = |command| {
        let outcome = state.apply(&Entry { requests: vec![Request::from(command)], ..Entry::default() });
        assert!(outcome.replies[0].is_ok(), "{outcome:?}");
        model.follow(&state, &outcome);
        outcome
    };
    apply(Command::RaiseLevel { level: 2 });
    apply(Command::OpenSession(OpenSession::new(session, 60_000, "a program")));
    let token = apply(Command::Txn(Txn { then: vec![join("a/1"), join("b/1")], ..Txn::default() })).revision;
    apply(Command::ForceRelease { name: "a".into(), token, reason: Default::default() });
    assert_eq!(model.owners, BTreeMap::from([("b".into(), vec![token])]));
}

/// Returns the number of claims at the front of the queue that can be owners together.
fn compatible_prefix(claims: &[ClaimView], set: Option<u32>) -> usize {
    match claims.first().map(|claim| claim.mode) {
        None => 0,
        Some(Mode::Exclusive) => 1,
        Some(Mode::Shared) => claims.iter().take_while(|claim| claim.mode == Mode::Shared).count(),
        Some(Mode::Semaphore(permits)) => {
            let is_alike =
                |mode| mode == Mode::Semaphore(permits) || (set.is_some() && matches!(mode, Mode::Semaphore(_)));
            let alike = claims.iter().take_while(|claim| is_alike(claim.mode));
            alike.take(set.unwrap_or(permits) as usize).count()
        }
    }
}

fn select(map: &Map, range: &Range) -> Vec<KeyVersion> {
    match &range.select {
        Select::Span(span) => map.values().filter(|view| contains(span, &view.key)).cloned().collect(),
        Select::Children(path) => children(map, path),
    }
}

fn children(map: &Map, path: &Bytes) -> Vec<KeyVersion> {
    let prefix = if path.is_empty() { Vec::new() } else { [path, &b"/"[..]].concat() };
    let mut found = BTreeMap::new();
    for view in map.values().filter(|view| view.key.starts_with(&prefix)) {
        // A leading slash belongs to the first name.
        let skip = prefix.len() + usize::from(prefix.is_empty() && view.key.starts_with(b"/"));
        let slash = view.key[skip..].iter().position(|byte| *byte == b'/');
        let child = slash.map_or(view.key.clone(), |slash| view.key.slice(..skip + slash));
        let empty = KeyVersion { key: child.clone(), create_revision: 0, mod_revision: 0, version: 0, ..view.clone() };
        let path = KeyVersion { value: Bytes::new(), session: None, wall_ms: 0, claim: false, ..empty };
        found.entry(child.clone()).or_insert_with(|| map.get(&child).cloned().unwrap_or(path));
    }
    found.into_values().collect()
}
