//! Rules for lock sets, priorities and `once`. Clients and members both use this code.

use std::collections::BTreeSet;

/// Maximum number of locks in a set. All the claims of a set go into one log entry.
pub const SET_LOCKS_MAX: usize = 32;
/// Maximum size of a set's value. Each claim in the set carries a copy of the value.
pub const SET_VALUE_BYTES_MAX: usize = 1024;

/// Ends the key in which `once` records a run.
pub const ONCE_SUFFIX: &[u8] = b"~once";

const PRIORITY_PREFIX: &str = "priority.";

/// Checks the names and the value of a set.
///
/// # Errors
/// A message that names the broken rule.
pub fn check_set<'a>(names: impl ExactSizeIterator<Item = &'a [u8]>, value: &[u8]) -> Result<(), String> {
    let count = names.len();
    if !(1..=SET_LOCKS_MAX).contains(&count) {
        return Err(format!("a set needs 1 to {SET_LOCKS_MAX} locks, but this one has {count}"));
    }
    let mut seen = BTreeSet::new();
    if let Some(name) = names.into_iter().find(|name| !seen.insert(*name)) {
        return Err(format!("the set names the lock {:?} twice; name each lock once", String::from_utf8_lossy(name)));
    }
    if value.len() > SET_VALUE_BYTES_MAX {
        return Err(format!("a set's value may have {SET_VALUE_BYTES_MAX} bytes, but this one has {}", value.len()));
    }
    Ok(())
}

/// The suffix that gives a claim this priority.
pub fn priority_suffix(priority: u16) -> String {
    format!("{PRIORITY_PREFIX}{priority}")
}

/// Reads the priority from a suffix of the form `priority.N` or `priority.N.ANYTHING`.
pub fn priority_of(suffix: &[u8]) -> Option<u16> {
    let digits = suffix.strip_prefix(PRIORITY_PREFIX.as_bytes())?.split(|&byte| byte == b'.').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}
