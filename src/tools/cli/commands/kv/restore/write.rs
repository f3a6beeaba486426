//! Carries out a restore's plan. Each transaction compares its keys with the revisions that the
//! plan has shown, so it never overwrites a later change.

use bytes::Bytes;
use ringfence_client::{Compare, GetOptions, Op, OpResult, Txn};

use super::{naming::names, plan::Step};
use crate::commands::kv::common::odd_answer;
use crate::context::Context;
use crate::output::failure::Failure;

/// Maximum number of keys in one transaction.
const KEYS_MAX: usize = 128;
/// Maximum bytes of one transaction, unless a single key has more. It is half the cluster's limit.
const BYTES_MAX: usize = 1 << 20;

/// Writes the steps in order. Stops at the first transaction with a key that has changed, unless
/// `skips_changed` is set. Returns the keys that it has skipped, in order.
pub async fn apply(context: &Context, steps: &[&Step], skips_changed: bool) -> Result<Vec<Bytes>, Failure> {
    let mut skipped = Vec::new();
    let mut written = 0;
    let mut rest = steps;
    while !rest.is_empty() {
        let mut batch = take_batch(&mut rest).to_vec();
        while !batch.is_empty() {
            let changed = commit(context, &batch).await.map_err(|failure| after_some(failure, written, steps.len()))?;
            if changed.is_empty() {
                break;
            }
            if !skips_changed {
                let failure = Failure::no("KEYS_CHANGED", changed_keys(&changed).unwrap_or_default())
                    .next("run the command again to see the new values; --partial skips keys that keep changing");
                return Err(after_some(failure, written, steps.len()));
            }
            batch.retain(|step| !changed.contains(&step.key));
            skipped.extend(changed);
        }
        written += batch.len();
        context.output.progress_line(&format!("restored {written} of {} keys", steps.len()));
    }
    context.output.progress_line("");
    skipped.sort();
    Ok(skipped)
}

/// Says that these keys were left as they are. Returns `None` if there are none.
pub fn changed_keys(keys: &[Bytes]) -> Option<String> {
    names(keys.iter().map(|key| &key[..])).map(|keys| format!("{keys} changed after the plan was made"))
}

fn take_batch<'a>(steps: &mut &'a [&'a Step]) -> &'a [&'a Step] {
    let mut bytes = 0;
    let fitting = steps.iter().take(KEYS_MAX).take_while(|step| {
        // The comparison and both branches name the key.
        bytes += 3 * step.key.len() + step.restored.as_ref().map_or(0, Bytes::len);
        bytes <= BYTES_MAX
    });
    let (batch, rest) = steps.split_at(fitting.count().max(1));
    *steps = rest;
    batch
}

/// Writes all of these keys, or else none. Returns the keys that have changed.
async fn commit(context: &Context, batch: &[&Step]) -> Result<Vec<Bytes>, Failure> {
    let txn = batch.iter().fold(Txn::new(), |txn, Step { key, mod_revision, restored, .. }| {
        txn.when(Compare::mod_revision(key).equals(*mod_revision))
            .then(restored.as_ref().map_or_else(|| Op::delete(key), |value| Op::put(key, value)))
            .otherwise(Op::get_with(GetOptions::key(key).keys_only()))
    });
    let result = context.client.kv().txn(txn).await?;
    if result.succeeded {
        return Ok(Vec::new());
    }
    let mut changed = Vec::new();
    for (step, result) in batch.iter().zip(result.results) {
        let OpResult::Range(found) = result else { return Err(odd_answer()) };
        if found.kvs.first().map_or(0, |now| now.mod_revision) != step.mod_revision {
            changed.push(step.key.clone());
        }
    }
    if changed.is_empty() { Err(odd_answer()) } else { Ok(changed) }
}

fn after_some(mut failure: Failure, written: usize, all: usize) -> Failure {
    failure.message += &format!(" ({written} of {all} keys were restored before that)");
    failure
}
