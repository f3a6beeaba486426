//! Finds the watches for a key without scanning all watches.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use ringfence_core::Span;

use super::feed::{Feed, contains};

/// The feeds, indexed by span. Finding the feeds for a key takes one lookup among the single-key
/// watches, plus one lookup for each watched prefix length. Only range watches are scanned.
#[derive(Default)]
pub struct Index {
    keys: HashMap<Bytes, Vec<Arc<Feed>>>,
    prefixes: HashMap<Bytes, Vec<Arc<Feed>>>,
    /// The lengths of the watched prefixes, each with its number of feeds.
    lengths: BTreeMap<usize, usize>,
    ranges: Vec<Arc<Feed>>,
    /// All feeds, in the order in which they were added.
    all: BTreeMap<u64, Arc<Feed>>,
}

impl Index {
    /// Adds a feed under its span.
    pub fn add(&mut self, feed: &Arc<Feed>) {
        let own = feed.clone();
        match feed.span() {
            Span::Key(key) => self.keys.entry(key.clone()).or_default().push(own),
            Span::Prefix(prefix) => {
                self.prefixes.entry(prefix.clone()).or_default().push(own);
                *self.lengths.entry(prefix.len()).or_default() += 1;
            }
            Span::Between { .. } | Span::From(_) => self.ranges.push(own),
        }
        self.all.insert(feed.id(), feed.clone());
    }

    /// Removes a feed.
    pub fn remove(&mut self, feed: &Feed) {
        if self.all.remove(&feed.id()).is_none() {
            return;
        }
        match feed.span() {
            Span::Key(key) => remove(&mut self.keys, key, feed.id()),
            Span::Prefix(prefix) => {
                remove(&mut self.prefixes, prefix, feed.id());
                if let Some(count) = self.lengths.get_mut(&prefix.len()) {
                    *count -= 1;
                    if *count == 0 {
                        self.lengths.remove(&prefix.len());
                    }
                }
            }
            Span::Between { .. } | Span::From(_) => self.ranges.retain(|other| other.id() != feed.id()),
        }
    }

    /// Calls `call` for each feed that watches this key. The order depends only on the order of
    /// insertion.
    pub fn concerned(&self, key: &[u8], mut call: impl FnMut(&Arc<Feed>)) {
        self.keys.get(key).into_iter().flatten().for_each(&mut call);
        for prefix in self.lengths.keys().map_while(|&length| key.get(..length)) {
            self.prefixes.get(prefix).into_iter().flatten().for_each(&mut call);
        }
        self.ranges.iter().filter(|feed| contains(feed.span(), key)).for_each(&mut call);
    }

    /// Returns all feeds, in the order in which they were added.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Feed>> {
        self.all.values()
    }

    /// How many feeds there are.
    pub fn len(&self) -> usize {
        self.all.len()
    }
}

fn remove(map: &mut HashMap<Bytes, Vec<Arc<Feed>>>, key: &Bytes, id: u64) {
    if let Some(feeds) = map.get_mut(key) {
        feeds.retain(|other| other.id() != id);
        if feeds.is_empty() {
            map.remove(key);
        }
    }
}
