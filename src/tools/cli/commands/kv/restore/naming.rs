//! Names keys in the failures of a restore.

use crate::output::escape;

/// Maximum number of keys that a failure names. The plan names them all.
pub const NAMED_MAX: usize = 10;

/// Names the first keys, and counts the others. Returns `None` if there is no key.
pub fn names<'a>(keys: impl Iterator<Item = &'a [u8]> + Clone) -> Option<String> {
    listed(keys.clone().take(NAMED_MAX).map(|key| format!("`{}`", escape(key))).collect(), keys.count())
}

/// Joins the first of `all` items, and counts the others.
pub fn listed(first: Vec<String>, all: usize) -> Option<String> {
    let more = if all > first.len() { format!(" and {} more", all - first.len()) } else { String::new() };
    (all > 0).then(|| first.join(", ") + &more)
}
