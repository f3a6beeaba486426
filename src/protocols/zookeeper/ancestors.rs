//! Finds the entries of a map whose keys are a given path or its ancestors.
//!
//! Looking up each ancestor separately would take time quadratic in the path's length. One search
//! in the ordered map instead skips all the ancestors that have no entry.

use std::{collections::BTreeMap, iter::from_fn, ops::Bound, sync::Arc};

/// A map whose keys are node paths.
pub type PathMap<T> = BTreeMap<Arc<[u8]>, T>;

/// Returns the entry at the path, or else at its nearest ancestor that has one.
pub fn nearest<'a, T>(map: &'a PathMap<T>, path: &[u8]) -> Option<&'a T> {
    upwards(map, path, 0).next().map(|(_, value)| value)
}

/// Looks up the ancestors of many paths in a row. It reuses the results for the prefix that a path
/// shares with the previous path, so deleting a deep subtree costs about one search in total.
pub struct Ancestors<'a, T> {
    map: &'a PathMap<T>,
    last: &'a [u8],
    /// The entries found at and above the path `last`, topmost first. Each is paired with the
    /// length of its own path.
    found: Vec<(usize, &'a T)>,
}

impl<'a, T> Ancestors<'a, T> {
    pub fn new(map: &'a PathMap<T>) -> Self {
        Self { map, last: &[], found: Vec::new() }
    }

    /// Returns all entries at the path and above it.
    pub fn of(&mut self, path: &'a [u8]) -> impl Iterator<Item = &'a T> {
        if !self.map.is_empty() {
            // The two paths share an ancestor only if their common prefix also includes the slash
            // that follows the ancestor.
            let shared = common_bytes(self.last, path).saturating_sub(1);
            let kept = self.found.partition_point(|(bytes, _)| *bytes <= shared);
            self.found.truncate(kept);
            self.found.extend(upwards(self.map, path, shared));
            self.found[kept..].reverse();
            self.last = path;
        }
        self.found.iter().map(|(_, value)| *value)
    }
}

/// Visits the entries at or above `path` whose paths have more than `bytes_above` bytes, nearest
/// first.
fn upwards<'a, T>(map: &'a PathMap<T>, path: &[u8], bytes_above: usize) -> impl Iterator<Item = (usize, &'a T)> {
    let mut end = path.len();
    from_fn(move || {
        while end > bytes_above {
            let (key, value) = map.range::<[u8], _>((Bound::Unbounded, Bound::Included(&path[..end]))).next_back()?;
            let common = common_bytes(key, path);
            if common < key.len() {
                end = common;
                continue;
            }
            end = common.saturating_sub(1);
            if common > bytes_above && (common == 1 || path.get(common).is_none_or(|byte| *byte == b'/')) {
                return Some((common, value));
            }
        }
        None
    })
}

fn common_bytes(one: &[u8], other: &[u8]) -> usize {
    const CHUNK_BYTES: usize = 128;
    let chunks = one.chunks_exact(CHUNK_BYTES).zip(other.chunks_exact(CHUNK_BYTES));
    let start = CHUNK_BYTES * chunks.take_while(|(one, other)| one == other).count();
    start + one[start..].iter().zip(&other[start..]).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use std::iter::successors;

    use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
    use ringfence_core::tree::parent_of;

    use super::*;

    #[test]
    fn the_search_finds_what_a_lookup_of_each_ancestor_finds() {
        let mut random = SmallRng::seed_from_u64(1);
        let names = ["/a", "/a-", "/aa", "/b", &format!("/{}", "a".repeat(130))].map(str::to_owned);
        let mut path = || -> Arc<[u8]> {
            let path: String = (0..random.random_range(0..5)).map(|_| &*names[random.random_range(0..5)]).collect();
            if path.is_empty() { "/" } else { &path }.as_bytes().into()
        };
        for entries in 0..200 {
            let map: PathMap<_> = (0..entries).map(|_| path()).map(|path| (path.clone(), path)).collect();
            let paths: Vec<_> = (0..30).map(|_| path()).collect();
            let mut ancestors = Ancestors::new(&map);
            for path in &paths {
                let upwards = successors(Some(&**path), |path| parent_of(path));
                let mut expected: Vec<_> = upwards.filter_map(|path| map.get(path)).collect();
                assert_eq!(nearest(&map, path), expected.first().copied());
                expected.reverse();
                assert_eq!(ancestors.of(path).collect::<Vec<_>>(), expected);
            }
        }
    }
}
