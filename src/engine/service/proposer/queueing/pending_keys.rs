//! Tracks the keys that unanswered transactions may write. The [cost](super::cost) of a transaction
//! depends on its branch, and these writes can change which branch it takes.

use std::collections::{HashMap, hash_map::Entry};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{Command, Op, Request, Span, Txn};

/// The number of writes to each key. `None` stands for the deletions of ranges.
#[derive(Default)]
pub struct PendingKeys(Mutex<HashMap<Option<Bytes>, usize>>);

/// Keeps keys pending until it is dropped.
pub struct Pending<'a> {
    all: &'a PendingKeys,
    keys: Vec<Option<Bytes>>,
}

impl PendingKeys {
    pub fn add(&self, requests: &[Request]) -> Pending<'_> {
        let mut keys = Vec::new();
        for request in requests {
            if let Command::Txn(txn) = &request.command {
                collect_written(txn, &mut keys);
            }
        }
        if !keys.is_empty() {
            let mut writes = self.0.lock();
            keys.iter().for_each(|key| *writes.entry(key.clone()).or_default() += 1);
        }
        Pending { all: self, keys }
    }

    pub fn may_change(&self, span: &Span) -> bool {
        let writes = self.0.lock();
        match span {
            Span::Key(key) => writes.contains_key(&None) || writes.contains_key(&Some(key.clone())),
            _ => !writes.is_empty(),
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        for key in self.keys.drain(..) {
            if let Entry::Occupied(mut writes) = self.all.0.lock().entry(key) {
                *writes.get_mut() -= 1;
                if *writes.get() == 0 {
                    writes.remove();
                }
            }
        }
    }
}

fn collect_written(txn: &Txn, keys: &mut Vec<Option<Bytes>>) {
    for op in txn.then.iter().chain(&txn.otherwise) {
        match op {
            Op::Put(put) => keys.push(Some(put.key.clone())),
            Op::End(end) => keys.push(Some(end.key.clone())),
            Op::Delete(delete) => keys.push(if let Span::Key(key) = &delete.span { Some(key.clone()) } else { None }),
            Op::Txn(inner) => collect_written(inner, keys),
            Op::Range(_) => {}
        }
    }
}
