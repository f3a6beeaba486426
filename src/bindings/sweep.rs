//! Deletes the keys under a prefix, except for claims. A claim may only be deleted by releasing its
//! lock.

use ringfence_client::{DeleteOptions, KeyValue, Op};

/// The first key after all keys with this prefix, if there is one.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// Returns the smallest key that is greater than `key`.
pub fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Returns one range deletion for each stretch of keys between claims. `keys` must be all keys of
/// the prefix, in order.
pub fn around_claims(prefix: &[u8], keys: &[KeyValue]) -> Vec<Op> {
    let (mut deletions, mut start) = (Vec::new(), prefix.to_vec());
    let mut has_keys = false;
    for entry in keys {
        if entry.claim {
            if has_keys {
                deletions.push(DeleteOptions::range(&start, &entry.key));
            }
            start = after(&entry.key);
        }
        has_keys = !entry.claim;
    }
    if has_keys {
        deletions.push(match prefix_end(prefix) {
            Some(end) => DeleteOptions::range(start, end),
            None => DeleteOptions::from_key(start),
        });
    }
    deletions.into_iter().map(Op::delete_with).collect()
}
