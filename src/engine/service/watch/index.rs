//! Finds the watches for a change without scanning all watches.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use ringfence_core::{Change, Event, Span};

use super::feed::Feed;

/// The feeds, indexed by span. Finding the feeds for a key takes one lookup among the single-key
/// watches, plus one lookup for each length of a stem.
#[derive(Default)]
pub struct Index {
    keys: HashMap<Bytes, Group>,
    /// The prefixes and ranges, by their stem: the longest prefix that all their keys have.
    stems: HashMap<Bytes, Vec<Group>>,
    /// The lengths of the stems, each with its number of feeds.
    lengths: BTreeMap<usize, usize>,
    /// All feeds, in the order in which they were added.
    pub all: BTreeMap<u64, Arc<Feed>>,
}

/// The feeds that watch the same span.
pub struct Group {
    /// The id of the group's first feed.
    id: u64,
    span: Span,
    /// In the order in which they were added.
    pub feeds: BTreeMap<u64, Arc<Feed>>,
}

impl Group {
    fn new(feed: &Feed) -> Self {
        Self { id: feed.id, span: feed.filter.span.clone(), feeds: BTreeMap::new() }
    }
}

impl Index {
    pub fn add(&mut self, feed: &Arc<Feed>) {
        let stem = stem(&feed.filter.span);
        let group = if let Span::Key(_) = feed.filter.span {
            self.keys.entry(stem).or_insert_with(|| Group::new(feed))
        } else {
            *self.lengths.entry(stem.len()).or_default() += 1;
            let groups = self.stems.entry(stem).or_default();
            let at = groups.iter().position(|group| group.span == feed.filter.span).unwrap_or_else(|| {
                groups.push(Group::new(feed));
                groups.len() - 1
            });
            &mut groups[at]
        };
        group.feeds.insert(feed.id, feed.clone());
        self.all.insert(feed.id, feed.clone());
    }

    pub fn remove(&mut self, feed: &Feed) {
        if self.all.remove(&feed.id).is_none() {
            return;
        }
        let stem = stem(&feed.filter.span);
        let is_left_empty = |group: &mut Group| group.feeds.remove(&feed.id).is_some() && group.feeds.is_empty();
        if let Span::Key(_) = feed.filter.span {
            if self.keys.get_mut(&stem).is_some_and(is_left_empty) {
                self.keys.remove(&stem);
            }
            return;
        }
        if let Some(groups) = self.stems.get_mut(&stem) {
            groups.retain_mut(|group| !is_left_empty(group));
            if groups.is_empty() {
                self.stems.remove(&stem);
            }
        }
        if let Some(count) = self.lengths.get_mut(&stem.len()) {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&stem.len());
            }
        }
    }

    /// Calls `call` once for each group that the change concerns, with only that group's events.
    /// So no watch goes through the events of other keys, however large the revision is. The order
    /// depends only on the order of insertion.
    pub fn split(&self, change: &Arc<Change>, mut call: impl FnMut(&Group, &Arc<Change>)) {
        if let [only] = &change.events[..] {
            return self.concerned(only.key()).for_each(|group| call(group, change));
        }
        let mut parts: BTreeMap<u64, (&Group, Vec<&Event>)> = BTreeMap::new();
        for event in &change.events {
            for group in self.concerned(event.key()) {
                parts.entry(group.id).or_insert((group, Vec::new())).1.push(event);
            }
        }
        for (group, events) in parts.into_values() {
            if events.len() == change.events.len() {
                call(group, change);
            } else {
                let events = events.into_iter().cloned().collect();
                call(group, &Arc::new(Change { revision: change.revision, events }));
            }
        }
    }

    fn concerned<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Group> {
        let stems = self.lengths.keys().map_while(|&length| key.get(..length));
        let wide = stems.filter_map(|stem| self.stems.get(stem)).flatten();
        self.keys.get(key).into_iter().chain(wide.filter(|group| group.span.contains(key)))
    }
}

fn stem(span: &Span) -> Bytes {
    match span {
        Span::Key(stem) | Span::Prefix(stem) => stem.clone(),
        Span::Between { start, end } => start.slice(..start.iter().zip(end).take_while(|(a, b)| a == b).count()),
        Span::From(_) => Bytes::new(),
    }
}
