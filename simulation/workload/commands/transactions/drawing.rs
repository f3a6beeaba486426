//! Generates random transactions.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::RngExt;
use ringfence_core::{
    Compare, Delete, KeyVersion, Op, Put, Relation, SessionId, Span, Target, Txn,
    query::{Range, Select, Sort},
};

use crate::workload::{draw, worker::Worker};

/// The API that runs a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Service,
    Client,
    Etcd,
}

/// The keys that all transactions use. There are few keys, so that transactions conflict. Some keys
/// are nested, so that paths have children.
const KEYS: [&str; 7] = ["t/0", "t/0/a", "t/0/a/b", "t/1", "t/2/a", "t/2/b", "t/3"];
/// Paths with children.
const PATHS: [&str; 3] = ["t", "t/0", "t/2"];
/// The prefix of sequential names.
const NUMBERED: &str = "q/t-";

pub(super) struct Drawing<'a> {
    worker: &'a mut Worker,
    way: Way,
    session: Option<SessionId>,
    known: &'a BTreeMap<Bytes, KeyVersion>,
    /// The keys that this transaction doesn't write yet.
    free: Vec<Bytes>,
    reads: bool,
}

impl<'a> Drawing<'a> {
    /// Starts to generate a transaction for a client that has this session and has seen the keys in
    /// `known`. If `reads` is true, the transaction is read-only.
    pub(super) fn new(
        worker: &'a mut Worker,
        way: Way,
        session: Option<SessionId>,
        known: &'a BTreeMap<Bytes, KeyVersion>,
        reads: bool,
    ) -> Self {
        Self { worker, way, session, known, free: KEYS.map(Bytes::from).into(), reads }
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.worker.below(of.len())]
    }

    /// Decides on a feature that etcd's API always uses, and that our client never uses.
    fn is_like_etcd(&mut self) -> bool {
        self.way == Way::Etcd || (self.way == Way::Service && self.worker.chance(0.2))
    }

    pub(super) fn txn(&mut self, depth: usize) -> Txn {
        let compare = (0..self.worker.below(3)).map(|_| self.compare()).collect();
        let mut list = |most: usize| {
            let number = self.worker.below(most) + usize::from(most > 2);
            (0..number).map(|_| self.op(depth)).collect()
        };
        Txn { compare, then: list(4), otherwise: list(2) }
    }

    fn op(&mut self, depth: usize) -> Op {
        match self.worker.below(10) {
            0 if depth < 3 => Op::Txn(self.txn(depth + 1)),
            1..4 => Op::Range(self.range()),
            _ if self.reads => Op::Range(self.range()),
            4 => Op::Delete(self.delete()),
            _ => Op::Put(self.put()),
        }
    }

    /// Draws a key that this transaction doesn't write yet. Occasionally draws from all keys
    /// instead, to test that the cluster refuses a transaction that writes a key twice.
    fn key(&mut self) -> Bytes {
        let free = self.free.len();
        if free == 0 || self.worker.chance(0.03) {
            return Bytes::from(self.pick(&KEYS));
        }
        self.free.swap_remove(self.worker.below(free))
    }

    fn put(&mut self) -> Put {
        let value = self.worker.value();
        let session = self.session.filter(|_| self.worker.chance(0.3));
        if self.way != Way::Etcd && self.worker.chance(0.08) {
            return Put { sequential: true, session, ..Put::new(NUMBERED, value) };
        }
        let prev = self.worker.chance(0.3);
        let put = Put { session, prev, ..Put::new(self.key(), value) };
        match self.worker.below(10) {
            0..3 if self.way == Way::Service => Put { anew: true, ..put },
            3 => Put { keep_value: true, value: Bytes::new(), ..put },
            4 => Put { keep_session: true, session: None, ..put },
            _ => put,
        }
    }

    fn delete(&mut self) -> Delete {
        let span = match self.worker.chance(0.15) {
            // Delete a range only as the transaction's sole write, since the range could overlap
            // any other write.
            true if self.free.len() == KEYS.len() => {
                self.free.clear();
                self.span()
            }
            _ => Span::Key(self.key()),
        };
        Delete { span, prev: self.worker.chance(0.5), release_claims: false }
    }

    fn span(&mut self) -> Span {
        let (one, other) = (Bytes::from(self.pick(&KEYS)), Bytes::from(self.pick(&KEYS)));
        match self.worker.below(6) {
            0 => Span::Key(one),
            // Half of these ranges are empty. Don't give empty ranges to our own client, since its
            // API refuses them.
            1 | 2 if self.way != Way::Client || one < other => Span::Between { start: one, end: other },
            3 => Span::From(one),
            _ => Span::Prefix("t/".into()),
        }
    }

    pub(super) fn range(&mut self) -> Range {
        let sorts = [Sort::Key, Sort::Version, Sort::CreateRevision, Sort::ModRevision, Sort::Value];
        let mut range = Range::new(Select::Span(self.span()));
        range.sort = self.pick(&sorts);
        range.descending = self.worker.chance(0.5);
        range.count_only = self.worker.chance(0.1);
        range.keys_only = self.worker.chance(0.1);
        range.whole = self.is_like_etcd();
        if self.worker.chance(0.3) {
            range.limit = self.worker.below(3) + 1;
        }
        if self.way != Way::Etcd && self.worker.chance(0.15) {
            let path = self.pick(&PATHS);
            return Range { select: Select::Children(path.into()), sort: Sort::Key, whole: false, ..range };
        }
        match self.worker.below(10) {
            0 => range.filter.mod_revision = (self.revision(), u64::MAX),
            1 => range.filter.create_revision = (self.revision(), u64::MAX),
            2 => range.filter.mod_revision = (0, self.revision()),
            3 => range.filter.create_revision = (0, self.revision()),
            _ => {}
        }
        range
    }

    /// Draws a recent revision.
    fn revision(&mut self) -> u64 {
        let behind = draw::count(&mut self.worker.rng, 1, 200);
        self.worker.seen().saturating_sub(behind).max(1)
    }

    /// Draws a comparison. It usually expects what the client last read, so that the comparison can
    /// succeed.
    fn compare(&mut self) -> Compare {
        let value_required = self.is_like_etcd();
        let version = self.known.values().nth(self.worker.below(self.known.len())).cloned();
        let relation = self.pick(&[Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater]);
        let Some(version) = version.filter(|_| self.worker.chance(0.5)) else {
            let revision = self.revision();
            let target = match self.worker.below(4) {
                0 => Target::CreateRevision(0),
                1 => Target::ModRevision(revision),
                2 => Target::Version(self.worker.rng.random_range(0..5)),
                _ => Target::Session(self.session.map_or(0, |session| session.0)),
            };
            return Compare { span: self.span(), value_required, ..Compare::new(Bytes::new(), relation, target) };
        };
        let target = match self.worker.below(4) {
            0 => Target::Value(version.value),
            1 => Target::CreateRevision(version.create_revision),
            2 => Target::Version(version.version),
            _ => Target::ModRevision(version.mod_revision),
        };
        Compare { value_required, ..Compare::new(version.key, Relation::Equal, target) }
    }
}
