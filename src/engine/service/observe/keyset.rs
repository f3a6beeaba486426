//! Sets of keys or lock names, such as those that a caller's rules give access to.

use bytes::Bytes;
use ringfence_core::Span;

/// An interval's start and exclusive end. The end is `None` if the interval has no upper bound.
pub(crate) type Interval = (Bytes, Option<Bytes>);

/// A set of keys, as sorted intervals that neither overlap nor adjoin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Interval>);

impl KeySet {
    pub(crate) fn of<'a>(spans: impl IntoIterator<Item = &'a Span>) -> Self {
        let mut intervals: Vec<_> =
            spans.into_iter().map(Span::edges).filter(|(start, end)| before(start, end)).collect();
        intervals.sort();
        let mut merged: Vec<Interval> = Vec::new();
        for (start, end) in intervals {
            match merged.last_mut() {
                Some((_, last)) if last.as_ref().is_none_or(|last| start <= *last) => {
                    *last = last.take().zip(end).map(|(last, end)| last.max(end));
                }
                _ => merged.push((start, end)),
            }
        }
        Self(merged)
    }

    /// Returns the set's intervals in order, each as the simplest `Span` that describes it.
    pub fn spans(&self) -> impl Iterator<Item = Span> {
        self.0.iter().cloned().map(span)
    }

    pub(crate) fn is_everything(&self) -> bool {
        matches!(&self.0[..], [(start, None)] if start.is_empty())
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.last_from(key).is_some_and(|(_, end)| before(key, end))
    }

    pub(crate) fn covers(&self, (start, end): &Interval) -> bool {
        let reaches = |own: &Bytes| end.as_ref().is_some_and(|end| end <= own);
        self.last_from(start).is_some_and(|(_, own)| own.as_ref().is_none_or(reaches))
    }

    /// The parts of the set that lie within a span, in order.
    pub(crate) fn within(&self, wanted: &Span) -> impl Iterator<Item = Span> + use<'_> {
        let (from, to) = wanted.edges();
        let cut = move |(start, end): &Interval| (start.max(&from).clone(), end.iter().chain(&to).min().cloned());
        self.0.iter().map(cut).filter(|(start, end)| before(start, end)).map(span)
    }

    /// The set without the keys of a span.
    pub(crate) fn without(&self, unwanted: &Span) -> Self {
        let (from, to) = unwanted.edges();
        let around = [Span::Between { start: Bytes::new(), end: from }].into_iter().chain(to.map(Span::From));
        Self::of(&around.flat_map(|side| self.within(&side)).collect::<Vec<_>>())
    }

    /// The last interval that begins at this key or before it.
    fn last_from(&self, key: &[u8]) -> Option<&Interval> {
        self.0[..self.0.partition_point(|(start, _)| start[..] <= *key)].last()
    }
}

fn before(key: &[u8], end: &Option<Bytes>) -> bool {
    end.as_ref().is_none_or(|end| *key < end[..])
}

fn span((start, end): Interval) -> Span {
    match end {
        end if end == Span::end_of_prefix(&start) => Span::Prefix(start),
        Some(end) if end.strip_suffix(b"\0") == Some(&start[..]) => Span::Key(start),
        Some(end) => Span::Between { start, end },
        None => Span::From(start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_rules_give_each_key_once() {
        let prefix = |text: &'static str| Span::Prefix(text.into());
        let backwards = Span::Between { start: "q".into(), end: "p".into() };
        let (key, rest) = (Span::Key("b".into()), Span::From("x".into()));
        let set = KeySet::of(&[prefix("y"), prefix("app/a"), key.clone(), backwards, prefix("app/"), rest.clone()]);
        assert_eq!(set.spans().collect::<Vec<_>>(), [prefix("app/"), key, rest]);
        assert!(["app/", "app/z", "b", "zz"].iter().all(|key| set.contains(key.as_bytes())));
        assert!(!["", "app", "app0", "b/", "q"].iter().any(|key| set.contains(key.as_bytes())));
        assert_eq!(set.within(&prefix("a")).collect::<Vec<_>>(), [prefix("app/")]);
        assert_eq!(set.within(&prefix("app/x")).collect::<Vec<_>>(), [prefix("app/x")]);
        assert!(set.covers(&prefix("app/x").edges()) && !set.covers(&prefix("b").edges()));
        let rest = set.without(&prefix("app/x"));
        assert_eq!(
            ["app/w", "app/x1", "app/y", "b"].map(|key| rest.contains(key.as_bytes())),
            [true, false, true, true]
        );
        assert!(!set.is_everything() && KeySet::of(&[prefix("")]).is_everything());
    }
}
