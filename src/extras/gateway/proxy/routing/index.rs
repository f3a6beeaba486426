//! A trie of the path segments of all routes, and the lookup of a request's route in it.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    cover::{Cover, host_key},
    paths::{self, Name},
    record::RouteRecord,
};

/// A route record from the cluster: the parsed route or its error, and the paths that it covers.
pub(crate) struct Stored {
    pub(super) route: Result<Arc<RouteRecord>, String>,
    pub(super) covers: Vec<Cover>,
}

impl Stored {
    pub fn new(record: &[u8], route: Result<RouteRecord, String>) -> Self {
        let covers = route.as_ref().map_or_else(|_| Cover::guess(record), |route| vec![Cover::of(route)]);
        Self { route: route.map(Arc::new), covers }
    }
}

/// The reason why a request has no route.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Miss {
    NoRoute,
    /// A server behind the gateway could interpret the path so that it belongs to another route.
    Ambiguous,
    /// The path has routes only for these methods.
    Method(String),
    /// The route record with this index may cover the request, but is invalid or conflicts with
    /// another record.
    Closed(usize),
}

struct Choice {
    /// The method, or `None` to match every method that has no route of its own at this path.
    method: Option<String>,
    number: usize,
    route: Arc<RouteRecord>,
}

#[derive(Default)]
struct Node {
    depth: usize,
    has_host: bool,
    children: BTreeMap<String, usize>,
    choices: Vec<Choice>,
    closed_by: Option<usize>,
    /// The literal prefixes of patterns in invalid records, each with its record's number.
    stems: Vec<(String, usize)>,
}

impl Node {
    /// The node's precedence. The longest path wins. Among equally long paths, a path that is
    /// blocked by an invalid or conflicting record wins. After that, a path with a host wins.
    fn rank(&self) -> (usize, bool, bool) {
        (self.depth, self.closed_by.is_some(), self.has_host)
    }

    fn choose(&self, method: &str) -> Option<&Choice> {
        // Compare case-insensitively, because some frameworks do.
        let named = |method: &str| {
            self.choices
                .iter()
                .find(|choice| choice.method.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(method)))
        };
        let as_get = || named("GET").filter(|_| method.eq_ignore_ascii_case("HEAD"));
        named(method).or_else(as_get).or_else(|| self.choices.iter().find(|choice| choice.method.is_none()))
    }
}

pub(super) struct Index {
    /// The trie's nodes. Index 0 is the root for routes without a host.
    nodes: Vec<Node>,
    hosts: BTreeMap<String, usize>,
    /// Pairs of records that match the same requests but require different checks.
    pub conflicts: Vec<(usize, usize)>,
}

impl Default for Index {
    fn default() -> Self {
        Self { nodes: vec![Node::default()], hosts: BTreeMap::new(), conflicts: Vec::new() }
    }
}

impl Index {
    /// Adds a record. An invalid record blocks the paths that it may cover, and also the paths that
    /// its last valid version covered.
    pub fn add(&mut self, number: usize, stored: &Stored, last_valid: Option<&Stored>) {
        let Ok(route) = &stored.route else {
            let before = last_valid.map_or(&[][..], |before| &before.covers);
            stored.covers.iter().chain(before).for_each(|cover| self.close(number, cover));
            if stored.covers.is_empty() && before.is_empty() {
                self.close(number, &Cover::everything());
            }
            return;
        };
        for cover in &stored.covers {
            let node = self.node(cover);
            let node = &mut self.nodes[node];
            let methods = route.methods.iter().map(|method| Some(method.to_ascii_uppercase()));
            for method in methods.chain(route.methods.is_empty().then_some(None)) {
                match node.choices.iter().find(|choice| choice.method == method) {
                    None => node.choices.push(Choice { method, number, route: route.clone() }),
                    Some(first) if first.route.checks_like(route) => {}
                    Some(first) => {
                        self.conflicts.push((first.number, number));
                        node.closed_by = Some(number);
                    }
                }
            }
        }
    }

    fn close(&mut self, number: usize, cover: &Cover) {
        let node = self.node(cover);
        match &cover.stem {
            Some(stem) => self.nodes[node].stems.push((stem.clone(), number)),
            None => self.nodes[node].closed_by = Some(number),
        }
    }

    fn node(&mut self, cover: &Cover) -> usize {
        let (has_host, mut at) = (cover.host.is_some(), 0);
        for (depth, name) in cover.host.iter().map(|host| (0, host)).chain((1..).zip(&cover.names)) {
            let next = self.nodes.len();
            let known = if depth == 0 { &mut self.hosts } else { &mut self.nodes[at].children };
            at = *known.entry(name.clone()).or_insert(next);
            if at == next {
                self.nodes.push(Node { depth, has_host, ..Node::default() });
            }
        }
        at
    }

    /// Returns the number of the record whose route handles a request.
    pub fn find(&self, host: &str, path: &str, method: &str) -> Result<usize, Miss> {
        let places = self.reach(host, &paths::names(path).ok_or(Miss::Ambiguous)?)?;
        let is_exact = |choice: &Choice| paths::is_below(path, choice.route.prefix());
        let [wider @ .., place] = &places[..] else { return Err(Miss::NoRoute) };
        if let Some(number) = place.closed_by {
            return Err(Miss::Closed(number));
        }
        if !places.iter().any(|place| place.closed_by.is_some() || place.choices.iter().any(is_exact)) {
            return Err(Miss::NoRoute);
        }
        let Some(choice) = place.choose(method) else {
            let methods: Vec<_> = place.choices.iter().filter_map(|choice| choice.method.as_deref()).collect();
            return Err(Miss::Method(methods.join(", ")));
        };
        let has_checks = |place: &Node| place.closed_by.is_some() || place.choose(method).is_none_or(|it| it.route.jwt);
        let undecoded = paths::first_escaped(path, choice.route.prefix())
            .and_then(|depth| wider.iter().rfind(|place| place.depth <= depth));
        let has_rival = wider.last().is_some_and(|other| other.rank() == place.rank());
        if !is_exact(choice) || has_rival || undecoded.is_some_and(|place| has_checks(place)) {
            return Err(Miss::Ambiguous);
        }
        Ok(choice.number)
    }

    /// Follows every interpretation of the path through the trie, and returns the visited nodes
    /// that hold records, lowest precedence first.
    fn reach(&self, host: &str, names: &[Name]) -> Result<Vec<&Node>, Miss> {
        let mut current: Vec<usize> = self.hosts.get(&host_key(host)).copied().into_iter().chain([0]).collect();
        let mut reached = current.clone();
        for name in names.iter().map(Some).chain([None]) {
            let text = name.map_or("", |name| &name.text);
            let mut stems = current.iter().flat_map(|at| &self.nodes[*at].stems);
            if let Some((_, number)) = stems.find(|(stem, _)| text.starts_with(stem)) {
                return Err(Miss::Closed(*number));
            }
            let mut next: Vec<_> =
                current.iter().filter_map(|at| self.nodes[*at].children.get(text).copied()).collect();
            next.retain(|at| !name.is_some_and(|name| name.is_optional) || !current.contains(at));
            reached.extend(&next);
            if name.is_some_and(|name| name.is_optional) {
                next.append(&mut current);
            }
            current = next;
        }
        reached.sort_unstable();
        reached.dedup();
        let mut places: Vec<_> = reached.into_iter().map(|at| &self.nodes[at]).collect();
        places.retain(|node| node.closed_by.is_some() || !node.choices.is_empty());
        places.sort_by_key(|node| node.rank());
        Ok(places)
    }
}
