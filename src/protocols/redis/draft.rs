//! The result of a batch, and the transaction that commits it.

use bytes::Bytes;
use ringfence_core::{
    Compare, Op, OpReply, Put, PutEnd, Relation, Span, State, Target, Txn, TxnReply, limits::TXN_OPS_MAX,
};
use ringfence_service::{
    Meter, Patience,
    authorization::{Guarded, Need},
};

use crate::{
    changes::Version,
    job::{Kind, Outcome},
    limits::KEYS_NARROW_MAX,
    overlay::Seen,
};

/// The result of running jobs once. It stays valid as long as the keys that they read don't change.
pub struct Draft {
    /// One outcome for each job, in order. A halted job is alone in its draft.
    pub outcomes: Vec<Outcome>,
    pub seen: Seen,
    /// The changed keys, sorted. The keys of channels aren't included.
    pub changed: Vec<Bytes>,
    pub ops: Vec<Op>,
    /// The position of the job in whose name the transaction is proposed.
    pub author: usize,
}

impl Draft {
    pub fn is_valid_in(&self, state: &State) -> bool {
        self.seen.keys.iter().all(|(key, version)| Version::of(state, key) == *version)
    }

    pub fn has(&self, kind: Kind) -> bool {
        self.outcomes.iter().any(|outcome| outcome.kind == kind)
    }

    /// Counts one key for each job. The draft doesn't know which job has used which key, so the
    /// jobs share the keys evenly.
    pub fn count_keys(&self, meter: &Meter) {
        let keys = || self.seen.keys.keys().chain(&self.seen.lists).chain(&self.changed);
        let count = self.seen.keys.len() + self.seen.lists.len() + self.changed.len();
        for job in 0..self.outcomes.iter().filter(|outcome| outcome.kind != Kind::Local).count() {
            meter.count_key(|| keys().nth(job.checked_rem(count)?));
        }
    }

    /// How long the jobs wait on a member that is cut off: less, if they renew a short lease.
    pub fn patience(&self) -> Patience {
        let ttls_ms = self.ops.iter().filter_map(|op| match op {
            Op::End(end) => end.after_ms,
            Op::Put(Put { end: PutEnd::AfterMs(ttl_ms), anew: false, .. }) => Some(*ttl_ms),
            _ => None,
        });
        ttls_ms.fold(Patience::default(), Patience::for_lease)
    }

    /// Whether every changed key was absent, as when a client takes a free lock.
    pub fn only_creates(&self) -> bool {
        self.changed.iter().all(|key| self.seen.keys.get(key).is_none_or(|version| version.revision == 0))
    }

    /// Builds the transaction that commits this draft. `ticket` becomes one of its first two
    /// comparisons.
    pub fn transaction(&self, ticket: Option<Compare>) -> Txn {
        let mut compare = Vec::with_capacity(2 * self.seen.keys.len() + 2);
        compare.extend(self.changed.first().filter(|_| !self.has(Kind::Write)).cloned().map(Compare::lock_upkeep));
        compare.extend(ticket);
        let channels = self.ops.len() - self.changed.len();
        let is_wide = !self.seen.keys.is_empty() && self.seen.keys.len() + channels > KEYS_NARROW_MAX;
        for (key, Version { revision, end_ms }) in &self.seen.keys {
            compare.push(Compare::new(key.clone(), Relation::Equal, Target::ModRevision(*revision)));
            #[cfg(madsim)]
            ringfence_probes::plant!(RedisEndNotCompared => continue);
            // The state recognises a wide transaction by its comparisons of expiry times.
            if *revision != 0 || is_wide {
                compare.push(Compare::new(key.clone(), Relation::Equal, Target::End(*end_ms)));
            }
        }
        // Require that no key was created under a prefix since the job listed that prefix.
        // Otherwise two jobs could both find no key there, and both create one.
        let is_listed = Target::CreateRevision(self.seen.listed_at + 1);
        compare.extend(self.seen.lists.iter().map(|prefix| Compare {
            span: Span::Prefix(prefix.clone()),
            ..Compare::new(Bytes::new(), Relation::Less, is_listed.clone())
        }));
        if is_wide { Txn { compare, then: self.ops.clone(), ..Txn::default() } } else { nest(&compare, &self.ops) }
    }
}

/// Splits long lists across nested transactions. All operations are placed below the innermost
/// comparisons, so they run only if every comparison holds.
fn nest(compare: &[Compare], ops: &[Op]) -> Txn {
    let then = match ops.len() {
        ..=TXN_OPS_MAX => ops.to_vec(),
        _ => ops.chunks(TXN_OPS_MAX).map(|ops| Op::Txn(Txn { then: ops.to_vec(), ..Txn::default() })).collect(),
    };
    let mut lists = compare.chunks(TXN_OPS_MAX).rev().map(<[Compare]>::to_vec);
    let innermost = Txn { compare: lists.next().unwrap_or_default(), then, ..Txn::default() };
    lists.fold(innermost, |inner, compare| Txn { compare, then: vec![Op::Txn(inner)], ..Txn::default() })
}

/// Returns the keys that a draft's transaction compares. A key may appear several times.
pub fn compared_keys(txn: &Txn) -> impl Iterator<Item = &Bytes> {
    let nested =
        std::iter::successors(Some(txn), |txn| if let [Op::Txn(inner)] = &txn.then[..] { Some(inner) } else { None });
    nested.flat_map(|txn| &txn.compare).filter_map(|it| if let Span::Key(key) = &it.span { Some(key) } else { None })
}

/// Whether all comparisons of a draft's transaction held.
pub fn took_effect(reply: &TxnReply) -> bool {
    match reply.results.first() {
        Some(OpReply::Txn(inner)) => took_effect(inner),
        _ => reply.succeeded,
    }
}

impl Guarded for Draft {
    fn needs(&self) -> Vec<Need> {
        let keys = self.seen.keys.keys().cloned().map(Span::Key);
        keys.chain(self.seen.lists.iter().cloned().map(Span::Prefix)).map(Need::Read).collect()
    }
}
