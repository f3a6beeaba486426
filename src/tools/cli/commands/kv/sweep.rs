//! Deletes a key range in several transactions (a *sweep*), if the cluster refuses to delete the
//! range in one request.
//!
//! The cluster refuses if the range contains claims, because only a claim's lock or election may
//! delete it. The cluster also refuses if the range has too many keys for one deletion. Callers may
//! rely on a deletion being atomic, so such a range is swept only with `--in-parts`, or in
//! ZooKeeper's tree.
//!
//! The sweep works backwards from the last key, because children sort after their parents, and the
//! cluster doesn't delete a node that still has children.

use ringfence_client::{DeleteOptions, DeleteResult, GetOptions, Op, OpResult, Txn};

use super::common::odd_answer;
use super::holds;
use crate::args::kv::DeleteArgs;
use crate::context::Context;
use crate::output::failure::Failure;

/// Maximum number of deletions in one transaction.
const OPS_MAX: usize = 128;
/// Maximum number of keys in a part. It is half the cluster's limit, since clients may add keys
/// meanwhile.
const PART_KEYS_MAX: u32 = 5000;
/// Maximum number of retries when claims or keys are added between reading a range and deleting it.
const TRIES_MAX: u32 = 50;

/// A range of keys: start inclusive, end exclusive.
type Span = (Vec<u8>, Vec<u8>);

/// The cluster's names for the two limits of one deletion.
const DELETED_KEYS: &str = "deleted keys";
const PREVIOUS_BYTES: &str = "bytes of previous versions";

/// Whether a sweep can delete a range whose plain deletion failed with this refusal.
pub fn overcomes(refusal: &Failure, span: &Span, in_parts: bool) -> bool {
    refusal.reason == "KEY_IS_CLAIM"
        || (exceeds(refusal, DELETED_KEYS) && (in_parts || is_in_tree(span)))
        || (exceeds(refusal, PREVIOUS_BYTES) && in_parts)
}

/// Names `--in-parts` if the cluster refused a range for its size.
pub fn suggest_parts(failure: Failure) -> Failure {
    if exceeds(&failure, DELETED_KEYS) || exceeds(&failure, PREVIOUS_BYTES) {
        return failure.next("add --in-parts to delete the keys in several revisions");
    }
    failure
}

fn exceeds(refusal: &Failure, limit: &str) -> bool {
    refusal.limit.as_deref() == Some(limit)
}

fn is_in_tree((from, end): &Span) -> bool {
    from.starts_with(b"zk/") && end.as_slice() <= b"zk0".as_slice()
}

/// Deletes all keys in the range except claims. Returns the deleted keys, and the number of claims
/// that were left in place.
pub async fn sweep(context: &Context, span: Span, args: &DeleteArgs) -> Result<(DeleteResult, u64), Failure> {
    let mut part_keys = (args.in_parts || is_in_tree(&span)).then_some(PART_KEYS_MAX);
    let (mut all, mut claims_left) = (DeleteResult::default(), 0);
    let (start, mut end) = span.clone();
    let mut tries = 0;
    loop {
        let part = last_part(context, (start.clone(), end.clone()), part_keys).await;
        let (from, claims) = part.map_err(|failure| after_some(failure, all.deleted))?;
        let (spans, from) = between(&claims, (from, end.clone()));
        let mut txn = Txn::new();
        for (start, end) in &spans {
            let options = DeleteOptions::range(start, end);
            txn = txn.then(Op::delete_with(if args.prev { options.prev() } else { options }));
        }
        let result = match holds::commit(context, args.holds.as_ref(), txn).await {
            Err(failure) if overcomes(&failure, &span, args.in_parts) && tries < TRIES_MAX => {
                if exceeds(&failure, PREVIOUS_BYTES) {
                    part_keys = part_keys.map(|keys| keys.div_ceil(2));
                }
                tries += 1;
                continue;
            }
            result => result.map_err(|failure| after_some(failure, all.deleted))?,
        };
        all.revision = result.revision;
        for result in result.results {
            let OpResult::Delete(deleted) = result else { return Err(odd_answer()) };
            all.deleted += deleted.deleted;
            all.prev.extend(deleted.prev);
        }
        claims_left += claims.iter().filter(|claim| **claim >= from).count() as u64;
        if from == start {
            all.prev.sort_by(|one, other| one.key.cmp(&other.key));
            return Ok((all, claims_left));
        }
        end = from;
    }
}

/// Extends a failure's message with the number of keys that the sweep had already deleted.
fn after_some(mut failure: Failure, deleted: u64) -> Failure {
    if deleted > 0 {
        failure.message += &format!(" ({deleted} keys were deleted before that)");
    }
    failure
}

/// Chooses the part of the range to delete next. Returns that part's first key, and the claims in
/// that part in descending order. Without `part_keys`, the range is handled as a whole.
async fn last_part(context: &Context, span: Span, part_keys: Option<u32>) -> Result<(Vec<u8>, Vec<Vec<u8>>), Failure> {
    let ((start, mut end), mut claims) = (span, Vec::new());
    loop {
        let page = GetOptions::range(&start, &end).keys_only().descending().limit(part_keys.unwrap_or(PART_KEYS_MAX));
        let range = context.client.kv().get_with(page).await?;
        claims.extend(range.kvs.iter().filter(|kv| kv.claim).map(|kv| kv.key.to_vec()));
        match range.kvs.last().filter(|_| range.more) {
            Some(least) if part_keys.is_some() => return Ok((least.key.to_vec(), claims)),
            Some(least) => end = least.key.to_vec(),
            None => return Ok((start, claims)),
        }
    }
}

/// Returns the ranges between the claims, as many as fit in one transaction, and the lowest key
/// that the sweep has reached with those ranges. `claims` must be in descending order.
fn between(claims: &[Vec<u8>], (from, mut end): Span) -> (Vec<Span>, Vec<u8>) {
    let mut spans = Vec::new();
    for claim in claims {
        if after(claim) < end {
            spans.push((after(claim), end));
        }
        end = claim.clone();
        if spans.len() == OPS_MAX {
            return (spans, end);
        }
    }
    if from < end {
        spans.push((from.clone(), end));
    }
    (spans, from)
}

/// The smallest key that sorts after `key`.
fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(keys: &[&str]) -> Vec<Vec<u8>> {
        keys.iter().map(|key| key.as_bytes().to_vec()).collect()
    }

    fn span(from: &str, end: &str) -> Span {
        (from.into(), end.into())
    }

    #[test]
    fn everything_but_the_claims_is_covered() {
        let (spans, rest) = between(&keys(&["a/5", "a/3"]), span("a/", "a0"));
        assert_eq!(spans, [span("a/5\0", "a0"), span("a/3\0", "a/5"), span("a/", "a/3")]);
        assert_eq!(rest, b"a/");
        // If the range's only key is a claim, there is nothing to delete.
        assert_eq!(between(&keys(&["a/"]), span("a/", "a/\0")), (Vec::new(), b"a/".to_vec()));
    }

    #[test]
    fn many_claims_take_several_adjacent_transactions() {
        let claims: Vec<Vec<u8>> = (0..300).map(|number| format!("a/{number:03}").into_bytes()).collect();
        let (from, mut end) = span("a/", "a0");
        let mut covered = Vec::new();
        while from < end {
            let left: Vec<_> = claims.iter().rev().filter(|claim| **claim < end).cloned().collect();
            let (spans, rest) = between(&left, (from.clone(), end));
            assert!(spans.len() <= OPS_MAX);
            covered.extend(spans);
            end = rest;
        }
        covered.reverse();
        assert_eq!(covered.len(), 301);
        for (pair, claim) in covered.windows(2).zip(&claims) {
            assert_eq!((&pair[0].1, &pair[1].0), (claim, &after(claim)));
        }
    }
}
