//! Checks a group of writes against the quotas.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use ringfence_core::{State, tree::key_of};
use ringfence_zookeeper_wire::{Create, Request};

use super::{Counter, Limits, ROOT, Usage};
use crate::{ancestors::nearest, frontend::Frontend, refusals::Limit, writes};

/// The result of checking a write against the quotas.
pub enum Verdict {
    Fits,
    /// The operation with this index would exceed a hard quota.
    Exceeds(usize, Limit),
    /// The write must wait for the next group, because its verdict depends on the outcome of
    /// earlier writes or on a count of the subtree.
    Later,
}

/// Changes in usage, keyed by the path of each quota.
type Growth = BTreeMap<Arc<[u8]>, Usage>;

/// The state of the quota check for one group of writes.
pub struct Check<'a> {
    frontend: &'a Frontend,
    /// The applied state, or `None` if there are no quotas.
    state: Option<State>,
    /// An upper bound on the usage that the group's earlier writes add. The bound isn't exact,
    /// because any of those writes may fail.
    earlier: Growth,
    is_first: bool,
    /// An earlier write of the group may change a quota.
    follows_change: bool,
    /// A subtree whose usage isn't known yet, and must be counted before the next group.
    pub uncounted: Option<Arc<Counter>>,
}

impl<'a> Check<'a> {
    pub fn new(frontend: &'a Frontend) -> Self {
        // Read the state while no entry is being applied, so that the quotas include every write
        // answered on this connection.
        let state =
            frontend.replica.between_entries(|state, _| (!frontend.quotas.0.lock().is_empty()).then_some(state));
        Self { frontend, state, earlier: Growth::new(), is_first: true, follows_change: false, uncounted: None }
    }

    /// Checks the group's next write.
    pub fn next(&mut self, write: &Request) -> Verdict {
        let ops = if let Request::Multi(parts) = write { parts } else { std::slice::from_ref(write) };
        if self.follows_change {
            return Verdict::Later;
        }
        let verdict = self.verdict(ops);
        self.follows_change = ops.iter().filter_map(path).any(|path| path.starts_with(ROOT));
        self.is_first = false;
        verdict
    }

    fn verdict(&mut self, ops: &[Request]) -> Verdict {
        let Some(state) = &self.state else { return Verdict::Fits };
        let (mut growth, mut sizes) = (Growth::new(), BTreeMap::new());
        for (index, op) in ops.iter().enumerate() {
            let Some(path) = path(op) else { continue };
            // Take the lock anew for each operation, because holding it blocks entries from being
            // applied.
            let quotas = self.frontend.quotas.0.lock();
            let Some(quota) = nearest(&quotas, path.as_bytes()) else { continue };
            let (soft, hard, counter) = (quota.soft, quota.hard, quota.counter.clone());
            drop(quotas);
            let added = added_by(op, path, state, &mut sizes);
            let own = growth.entry(counter.path.clone()).or_default();
            *own = *own + added;
            if matches!(op, Request::Delete { .. }) {
                continue;
            }
            let Some(stored) = counter.usage() else {
                self.uncounted = Some(counter);
                return Verdict::Later;
            };
            let usage = stored + *own + self.earlier.get(&counter.path).copied().unwrap_or_default();
            match passed(hard, usage, added).filter(|_| self.frontend.settings.hard_quotas) {
                Some(_) if !self.is_first => return Verdict::Later,
                Some(limit) => return Verdict::Exceeds(index, Limit::Quota(counter.name().into_owned(), limit)),
                None => counter.report(usage, [soft, hard].iter().any(|it| passed(*it, usage, usage).is_some())),
            }
        }
        for (path, added) in growth {
            let earlier = self.earlier.entry(path).or_default();
            *earlier = *earlier + Usage { count: added.count.max(0), bytes: added.bytes.max(0) };
        }
        Verdict::Fits
    }
}

/// Returns the path of the node that an operation creates, sets or deletes.
fn path(op: &Request) -> Option<Cow<'_, str>> {
    match op {
        // Only the state machine knows the sequence number, so `0` stands in for it.
        Request::Create(create) if matches!(writes::mode(create), Ok((_, true))) => {
            Some(format!("{}0", create.path).into())
        }
        Request::Create(Create { path, .. }) | Request::SetData { path, .. } | Request::Delete { path, .. } => {
            Some(path.into())
        }
        _ => None,
    }
}

/// Returns the usage that an operation adds. `sizes` holds the data lengths of the nodes that
/// earlier operations of the same multi changed.
fn added_by<'a>(op: &Request, path: Cow<'a, str>, state: &State, sizes: &mut BTreeMap<Cow<'a, str>, i64>) -> Usage {
    let (count, data) = match op {
        Request::Create(Create { data, .. }) => (1, data.as_ref()),
        Request::SetData { data, .. } => (0, data.as_ref()),
        _ => (-1, None),
    };
    let stored = state.key_ref(&key_of(path.as_bytes())).map_or(0, |node| node.value.len() as i64);
    let after = data.map_or(0, |data| data.len() as i64);
    if matches!(op, Request::Create(create) if matches!(writes::mode(create), Ok((_, true)))) {
        return Usage { count, bytes: after };
    }
    let before = sizes.insert(path, after).unwrap_or(stored);
    Usage { count, bytes: after - if count == 1 { 0 } else { before } }
}

/// Describes the limit that the usage exceeds, if any. As in ZooKeeper, the node limit applies only
/// if the operation changes the number of nodes, and likewise for bytes.
fn passed(limits: Limits, usage: Usage, added: Usage) -> Option<String> {
    let both = [("nodes", limits.count, usage.count, added.count), ("bytes", limits.bytes, usage.bytes, added.bytes)];
    both.into_iter().find_map(|(unit, limit, used, added)| {
        limit.filter(|limit| added != 0 && used > *limit).map(|limit| format!("{limit} {unit}"))
    })
}

impl Counter {
    fn name(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.path)
    }

    /// Logs one warning each time that the subtree grows past its quota.
    fn report(&self, Usage { count, bytes }: Usage, is_over: bool) {
        let was_over = std::mem::replace(&mut self.tally.lock().is_reported, is_over);
        if is_over && !was_over {
            tracing::warn!(path = %format_args!("{:.200}", self.name()), count, bytes, "ZooKeeper quota exceeded");
        }
    }
}
