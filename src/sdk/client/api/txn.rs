//! Transactions: comparisons select one of two lists of operations, and that list runs in one
//! revision.

use bytes::Bytes;
use ringfence_proto::v1::{
    self,
    compare::{Op as Relation, Target},
};

use super::{
    keys::{KeySelector, copy},
    options::{DeleteOptions, GetOptions, PutOptions},
};
use crate::call::{SessionId, Token};

/// A transaction. If all comparisons hold, the `then` operations run. If not, the `otherwise`
/// operations run. The chosen list is applied atomically, in one revision.
///
/// A transaction has at most 128 comparisons, and at most 128 operations in each list. An operation
/// may itself be [a transaction](Op::txn).
///
/// ```
/// use ringfence_client::{Compare, Op, Txn};
/// let txn = Txn::new()
///     .when(Compare::version("stock/apples").equals(0))
///     .when_holds("stock", 42)
///     .then(Op::put("stock/apples", "7"))
///     .otherwise(Op::get("stock/apples"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "a transaction does nothing until it is given to `Kv::txn`"]
pub struct Txn {
    compare: Vec<Compare>,
    then: Vec<Op>,
    otherwise: Vec<Op>,
}

impl Txn {
    /// Creates an empty transaction, which succeeds and does nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a comparison.
    pub fn when(mut self, compare: Compare) -> Self {
        self.compare.push(compare);
        self
    }

    /// Fences the transaction: adds the comparison that `token` currently owns the lock or election
    /// `name`.
    pub fn when_holds(self, name: impl AsRef<[u8]>, token: Token) -> Self {
        self.when(Compare::holds(name, token))
    }

    /// Adds an operation that runs if all comparisons hold.
    pub fn then(mut self, op: Op) -> Self {
        self.then.push(op);
        self
    }

    /// Adds an operation that runs if any comparison fails.
    pub fn otherwise(mut self, op: Op) -> Self {
        self.otherwise.push(op);
        self
    }

    /// Returns the operations that run if the comparisons hold (`succeeded`), or if they don't. A
    /// transaction's results are in the same order.
    pub fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.then } else { &self.otherwise }
    }

    /// Whether both branches only read.
    pub(super) fn only_reads(&self) -> bool {
        self.then.iter().chain(&self.otherwise).all(|op| match op {
            Op::Range(_) => true,
            Op::Txn(txn) => txn.only_reads(),
            Op::Put { .. } | Op::Delete(_) => false,
        })
    }

    /// Returns the session that the first put with a `bind` option names, if there is such a put.
    pub(super) fn bound(&self) -> Option<SessionId> {
        let mut ops = self.then.iter().chain(&self.otherwise);
        ops.find_map(|op| match op {
            Op::Put { options, .. } => options.session,
            Op::Txn(txn) => txn.bound(),
            Op::Delete(_) | Op::Range(_) => None,
        })
    }

    pub(super) fn into_request(self) -> v1::TxnRequest {
        v1::TxnRequest {
            compare: self.compare.into_iter().map(Compare::into_message).collect(),
            then: self.then.into_iter().map(Op::into_message).collect(),
            r#else: self.otherwise.into_iter().map(Op::into_message).collect(),
            request_id: None,
        }
    }
}

/// One comparison. It sees the state before any write of the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    select: KeySelector,
    relation: Relation,
    operand: Target,
}

impl Compare {
    /// Compares a key's value. An absent key is unequal to any value, and neither less nor greater.
    pub fn value(key: impl AsRef<[u8]>) -> CompareValue {
        CompareValue { select: KeySelector::key(key) }
    }

    /// Compares the revision in which the key was created; 0 for an absent key.
    pub fn create_revision(key: impl AsRef<[u8]>) -> CompareNumber {
        CompareNumber { select: KeySelector::key(key), what: Target::CreateRevision }
    }

    /// Compares the revision of the key's last change; 0 for an absent key.
    pub fn mod_revision(key: impl AsRef<[u8]>) -> CompareNumber {
        CompareNumber { select: KeySelector::key(key), what: Target::ModRevision }
    }

    /// Compares the key's version, which is the number of writes since the key was created; 0 for
    /// an absent key.
    pub fn version(key: impl AsRef<[u8]>) -> CompareNumber {
        CompareNumber { select: KeySelector::key(key), what: Target::Version }
    }

    /// Compares the id of the session that the key is bound to. The id is 0 if the key is unbound
    /// or absent.
    pub fn session(key: impl AsRef<[u8]>) -> CompareNumber {
        CompareNumber { select: KeySelector::key(key), what: Target::SessionId }
    }

    /// Holds if the key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Compare {
        Compare::version(key).greater_than(0)
    }

    /// Holds if the key doesn't exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Compare {
        Compare::version(key).equals(0)
    }

    /// Holds if `token` currently owns the lock or election `name`.
    pub fn holds(name: impl AsRef<[u8]>, token: Token) -> Compare {
        Compare { select: KeySelector::key(name), relation: Relation::Equal, operand: Target::Holds(token) }
    }

    /// Treats the named key as a prefix, and applies the comparison to every key with that prefix,
    /// at most 10000. If no key has the prefix, the comparison is evaluated as for an absent key.
    ///
    /// ```
    /// use ringfence_client::Compare;
    /// let nothing_is_there = Compare::absent("jobs/").each_with_prefix();
    /// let none_is_new = Compare::create_revision("jobs/").less_than(4711).each_with_prefix();
    /// ```
    pub fn each_with_prefix(self) -> Compare {
        Compare { select: KeySelector::prefix(self.select.key), ..self }
    }

    /// Applies the comparison to every key from the named one (inclusive) to `end` (exclusive).
    pub fn each_below(self, end: impl AsRef<[u8]>) -> Compare {
        Compare { select: KeySelector::range(self.select.key, end), ..self }
    }

    /// Applies the comparison to the named key and all keys after it.
    pub fn each_from(self) -> Compare {
        Compare { select: KeySelector::from_key(self.select.key), ..self }
    }

    fn into_message(self) -> v1::Compare {
        let KeySelector { key, range_end, prefix, from_key, .. } = self.select;
        v1::Compare { op: self.relation.into(), key, target: Some(self.operand), range_end, prefix, from_key }
    }
}

/// A comparison of a value that still needs its operand.
#[derive(Clone, Debug)]
#[must_use = "say what it is compared with"]
pub struct CompareValue {
    select: KeySelector,
}

impl CompareValue {
    /// Holds if the key's value equals `value`.
    pub fn equals(self, value: impl AsRef<[u8]>) -> Compare {
        self.with(Relation::Equal, value)
    }

    /// Holds if the key's value differs from `value`, or the key is absent.
    pub fn differs(self, value: impl AsRef<[u8]>) -> Compare {
        self.with(Relation::NotEqual, value)
    }

    /// Holds if the key's value is less than `value`, compared byte by byte.
    pub fn less_than(self, value: impl AsRef<[u8]>) -> Compare {
        self.with(Relation::Less, value)
    }

    /// Holds if the key's value is greater than `value`, compared byte by byte.
    pub fn greater_than(self, value: impl AsRef<[u8]>) -> Compare {
        self.with(Relation::Greater, value)
    }

    fn with(self, relation: Relation, value: impl AsRef<[u8]>) -> Compare {
        Compare { select: self.select, relation, operand: Target::Value(copy(value)) }
    }
}

/// A comparison of a number that still needs its operand.
#[derive(Clone, Debug)]
#[must_use = "say what it is compared with"]
pub struct CompareNumber {
    select: KeySelector,
    what: fn(u64) -> Target,
}

impl CompareNumber {
    /// Holds if the field equals `number`.
    pub fn equals(self, number: u64) -> Compare {
        self.with(Relation::Equal, number)
    }

    /// Holds if the field differs from `number`.
    pub fn differs(self, number: u64) -> Compare {
        self.with(Relation::NotEqual, number)
    }

    /// Holds if the field is less than `number`.
    pub fn less_than(self, number: u64) -> Compare {
        self.with(Relation::Less, number)
    }

    /// Holds if the field is greater than `number`.
    pub fn greater_than(self, number: u64) -> Compare {
        self.with(Relation::Greater, number)
    }

    fn with(self, relation: Relation, number: u64) -> Compare {
        Compare { select: self.select, relation, operand: (self.what)(number) }
    }
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// Write a key.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The put's options.
        options: PutOptions,
    },
    /// Delete keys.
    Delete(DeleteOptions),
    /// Read keys, including what earlier operations of the transaction wrote. The options must not
    /// set `at_revision` or `freshness`.
    Range(GetOptions),
    /// Run a nested transaction.
    Txn(Txn),
}

impl Op {
    /// Writes a key.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Op {
        Op::put_with(key, value, PutOptions::new())
    }

    /// Writes a key, with options.
    pub fn put_with(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, options: PutOptions) -> Op {
        Op::Put { key: copy(key), value: copy(value), options }
    }

    /// Deletes a key.
    pub fn delete(key: impl AsRef<[u8]>) -> Op {
        Op::Delete(DeleteOptions::key(key))
    }

    /// Deletes keys, with options.
    pub fn delete_with(options: DeleteOptions) -> Op {
        Op::Delete(options)
    }

    /// Reads a key.
    pub fn get(key: impl AsRef<[u8]>) -> Op {
        Op::Range(GetOptions::key(key))
    }

    /// Reads several keys.
    pub fn get_with(options: GetOptions) -> Op {
        Op::Range(options)
    }

    /// Runs a nested transaction. Like the outer comparisons, the nested comparisons see the state
    /// before any write. Transactions can be nested at most 16 deep, with at most 4096 comparisons
    /// and operations in total.
    ///
    /// ```
    /// use ringfence_client::{Compare, Op, Txn};
    /// let absent = Compare::absent("config/rate");
    /// let create = Txn::new().when(absent).then(Op::put("config/rate", "100"));
    /// let fenced = Txn::new().when_holds("deploy", 42);
    /// let txn = fenced.then(Op::txn(create)).then(Op::put("version", "7"));
    /// ```
    pub fn txn(txn: Txn) -> Op {
        Op::Txn(txn)
    }

    fn into_message(self) -> v1::TxnOp {
        let op = match self {
            Op::Put { key, value, options } => v1::txn_op::Op::Put(options.into_request(key, value)),
            Op::Delete(options) => v1::txn_op::Op::Delete(options.into_request()),
            Op::Range(options) => v1::txn_op::Op::Range(options.into_request()),
            Op::Txn(txn) => v1::txn_op::Op::Txn(txn.into_request()),
        };
        v1::TxnOp { op: Some(op) }
    }
}
