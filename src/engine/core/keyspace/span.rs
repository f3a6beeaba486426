//! Sets of keys as intervals.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::command::Span;

/// The keys from `start` up to, but excluding, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    /// First key.
    pub start: Bytes,
    /// The exclusive end; `None` if unbounded.
    pub end: Option<Bytes>,
}

impl Interval {
    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: &Bytes) -> Self {
        Self { start: prefix.clone(), end: Span::end_of_prefix(prefix) }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && self.end.as_ref().is_none_or(|end| key < end)
    }

    /// Whether no key can lie in the interval. Check this before passing the bounds to a map's
    /// `range` method, which may panic if the start is greater than the end.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// Returns the bounds for a map's `range` method.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = self.end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]));
        (Bound::Included(&self.start[..]), end)
    }
}

/// All keys that begin with this name and a slash.
pub(crate) fn below(name: &[u8]) -> Interval {
    Interval::prefix(&[name, b"/"].concat().into())
}

impl Span {
    /// Whether the key is in the span.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => only == key,
            Self::Between { start, end } => start.as_ref() <= key && key < end.as_ref(),
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::From(start) => start.as_ref() <= key,
        }
    }

    /// Returns the first key and the exclusive end. The end is `None` if the span is unbounded.
    pub fn edges(&self) -> (Bytes, Option<Bytes>) {
        match self {
            Self::Key(key) => (key.clone(), Some([&key[..], b"\0"].concat().into())),
            Self::Between { start, end } => (start.clone(), Some(end.clone())),
            Self::Prefix(prefix) => (prefix.clone(), Self::end_of_prefix(prefix)),
            Self::From(start) => (start.clone(), None),
        }
    }

    /// Returns the smallest key that is greater than all keys with this prefix; `None` if there is
    /// no such key.
    pub fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
        let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        Some(end.into())
    }

    /// Returns a deep copy that shares no memory with this span.
    pub(crate) fn copied(&self) -> Self {
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        match self {
            Self::Key(key) => Self::Key(copy(key)),
            Self::Between { start, end } => Self::Between { start: copy(start), end: copy(end) },
            Self::Prefix(prefix) => Self::Prefix(copy(prefix)),
            Self::From(start) => Self::From(copy(start)),
        }
    }
}

impl From<&Span> for Interval {
    fn from(span: &Span) -> Self {
        let (start, end) = span.edges();
        Self { start, end }
    }
}

/// Intervals that don't overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct IntervalSet {
    /// Maps each interval's start to its end.
    ends: BTreeMap<Bytes, Option<Bytes>>,
}

impl IntervalSet {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = Interval> {
        self.ends.iter().map(|(start, end)| Interval { start: start.clone(), end: end.clone() })
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let before = self.ends.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        before.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| key < end))
    }

    /// Whether the set contains all keys of the interval.
    pub fn covers(&self, interval: &Interval) -> bool {
        let mut from = &interval.start;
        while interval.end.as_ref().is_none_or(|end| end > from) {
            let up_to_from = (Bound::Unbounded, Bound::Included(&from[..]));
            match self.ends.range::<[u8], _>(up_to_from).next_back() {
                Some((_, None)) => return true,
                Some((_, Some(end))) if end > from => from = end,
                _ => return false,
            }
        }
        true
    }

    /// Adds an interval. Returns, in order, the parts of the interval that weren't in the set
    /// before.
    pub fn add(&mut self, interval: &Interval) -> Vec<Interval> {
        let (mut added, mut rest) = (Vec::new(), interval.clone());
        let up_to_start = (Bound::Unbounded, Bound::Included(&interval.start[..]));
        let first = self.ends.range::<[u8], _>(up_to_start).next_back().map_or(&interval.start, |(start, _)| start);
        for (start, end) in self.ends.range::<[u8], _>((Bound::Included(&first[..]), Bound::Unbounded)) {
            if rest.is_empty() || rest.end.as_ref().is_some_and(|rest_end| start >= rest_end) {
                break;
            }
            if *start > rest.start {
                added.push(Interval { start: rest.start.clone(), end: Some(start.clone()) });
            }
            match end {
                Some(end) if *end > rest.start => rest.start = end.clone(),
                Some(_) => {}
                None => rest.end = Some(rest.start.clone()),
            }
        }
        if !rest.is_empty() {
            added.push(rest);
        }
        self.ends.extend(added.iter().map(|part| (part.start.clone(), part.end.clone())));
        added
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_the_first_key_without_it() {
        let end = |prefix: &'static [u8]| Interval::prefix(&Bytes::from_static(prefix)).end;
        assert_eq!(end(b"ab"), Some(Bytes::from_static(b"ac")));
        assert_eq!(end(b"a\xff\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(end(b"\xff"), None);
        assert_eq!(end(b""), None);
    }

    /// Compares the set with a model of all one-letter keys.
    #[test]
    fn adding_an_interval_returns_only_its_new_parts() {
        let key = |letter: u8| Bytes::from(vec![letter]);
        let letters = |parts: &[Interval]| -> Vec<u8> {
            (b'a'..=b'h').filter(|letter| parts.iter().any(|part| part.contains(&[*letter]))).collect()
        };
        let all = (b'a'..=b'h').flat_map(|start| (b'a'..=b'i').map(move |end| (start, end)));
        let all: Vec<_> =
            all.map(|(start, end)| Interval { start: key(start), end: (end < b'i').then(|| key(end)) }).collect();
        let third = &all[33];
        let pairs = all.iter().flat_map(|one| std::iter::repeat(one).zip(&all));
        for (one, other) in pairs {
            let (mut set, mut known) = (IntervalSet::default(), Vec::new());
            for interval in [one, third, other] {
                let new: Vec<_> = letters(std::slice::from_ref(interval))
                    .into_iter()
                    .filter(|letter| !known.contains(letter))
                    .collect();
                assert_eq!(set.covers(interval), new.is_empty(), "{one:?} {third:?} {other:?}");
                assert_eq!(letters(&set.add(interval)), new, "{one:?} {third:?} {other:?}");
                known.extend(new);
                assert!((b'a'..=b'h').all(|letter| set.contains(&[letter]) == known.contains(&letter)));
                let parts: Vec<_> = set.iter().collect();
                assert!(parts.iter().is_sorted_by(|one, next| one.end.as_ref().is_some_and(|end| *end <= next.start)));
            }
        }
    }

    #[test]
    fn a_single_key_interval_contains_only_that_key() {
        let one = Interval::from(&Span::Key(Bytes::from_static(b"k")));
        assert!(one.contains(b"k") && !one.contains(b"k\0") && !one.contains(b"j") && !one.is_empty());
    }
}
