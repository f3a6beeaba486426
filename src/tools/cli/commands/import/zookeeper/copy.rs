//! Makes the cluster's nodes equal to the nodes in the source ensemble.
//!
//! To *visit* a node, the import first reads the node's ACL and counters. It reads the node's data
//! only if those counters have changed since the last visit. The cluster compares each node that it
//! receives with its stored copy, and writes the node only if the two differ.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use ringfence_client::{Error, ImportedNode, Op, Txn};
use ringfence_zookeeper_wire::{Acl, Stat};

use super::enforcement::UNENFORCED;
use super::mark::Mark;
use super::nodes::{self, BUILT_IN, CONFIG};
use super::source::{Source, Unread};
use crate::commands::import::error::ImportError;
use crate::commands::import::report::Report;

/// Maximum bytes of node data in one request to the cluster. The same limit applies to the data
/// requested from the source at once.
const DATA_BYTES_MAX: i64 = 1 << 20;
/// Maximum number of child names to request from the source at once. A single node with more
/// children is still read in one request.
const NAMES_MAX: i64 = 20_000;
/// Maximum number of deletions in one transaction.
const DELETIONS_MAX: usize = 128;
/// Maximum number of nodes that an error message lists.
const NAMED_MAX: usize = 10;

/// The result of a walk over the whole tree, or of an update of the changed nodes.
#[derive(Clone, Default)]
pub struct Counts {
    /// The source's zxid when a walk began.
    pub zxid: i64,
    pub nodes: u64,
    pub written: u64,
    pub deleted: u64,
    pub ephemeral: u64,
    pub refused: u64,
    /// The first few ephemeral nodes, each with its session.
    pub held: Vec<(String, i64)>,
    /// The number of nodes that the walk couldn't check. Each of them may be an ephemeral node, or
    /// have ephemeral nodes below it.
    pub unchecked: u64,
    /// The paths of the first few unchecked nodes.
    pub unchecked_paths: Vec<String>,
}

impl Counts {
    pub fn changes(&self) -> u64 {
        self.written + self.deleted
    }

    fn add_unchecked(&mut self, path: &str) {
        self.unchecked += 1;
        if self.unchecked_paths.len() < NAMED_MAX {
            self.unchecked_paths.push(path.to_owned());
        }
    }
}

/// A node's `mzxid`, ACL version and child counter. Any change to the parts of a node that the
/// import copies also changes this stamp.
type Stamp = (i64, i32, u32);

fn stamp(stat: &Stat) -> Stamp {
    (stat.mzxid, stat.aversion, nodes::creates(stat))
}

/// A node that the cluster has.
#[derive(Default)]
struct Stored {
    /// The node's stamp when it was copied. `None` until this attempt has copied the node.
    stamp: Option<Stamp>,
    /// The number of the last walk that found the node in the source.
    walk: u64,
    /// The root has a key only if it has data.
    is_empty_root: bool,
}

pub struct Copier<'a> {
    pub source: &'a mut Source,
    pub mark: Mark,
    root: &'a str,
    report: &'a Report,
    stored: BTreeMap<String, Stored>,
    /// Stored nodes that the source no longer has.
    gone: BTreeSet<String>,
    walk: u64,
    counts: Counts,
}

impl<'a> Copier<'a> {
    /// Lists the cluster's nodes, and creates the missing ancestors of `root`.
    pub async fn new(
        source: &'a mut Source,
        mark: Mark,
        root: &'a str,
        report: &'a Report,
    ) -> Result<Self, ImportError> {
        let mut stored = BTreeMap::new();
        nodes::list(mark.client(), root, |all| all, |path, _| _ = stored.insert(path.to_owned(), Stored::default()))
            .await?;
        let (gone, counts) = Default::default();
        let mut copier = Self { source, mark, root, report, stored, gone, walk: 0, counts };
        let ancestors = Vec::from_iter(root.match_indices('/').skip(1).map(|(slash, _)| root[..slash].to_owned()));
        for (path, read) in ancestors.iter().zip(copier.source.acls(&ancestors).await?) {
            if read.is_err() {
                report.left_out("unreadable ACLs above the imported path: those nodes are open to everyone")?;
            }
            copier.create_if_missing(path, read.map_or_else(|_| Acl::open(), |(acl, _)| acl)).await?;
        }
        Ok(copier)
    }

    async fn create_if_missing(&mut self, path: &str, acl: Vec<Acl>) -> Result<(), ImportError> {
        if self.mark.client().kv().get(nodes::key(path)).await?.is_none() {
            let node = nodes::imported(path, Some(Bytes::new()), acl, &Stat::default());
            self.mark.writer().await?.import_nodes(vec![node]).await?;
        }
        Ok(())
    }

    /// Visits every node, and deletes the nodes that exist in the cluster but not in the source.
    pub async fn walk(&mut self) -> Result<Counts, ImportError> {
        self.walk += 1;
        self.counts.zxid = self.source.sync().await?;
        let (mut waiting, mut visited) = (vec![self.root.to_owned()], 0);
        while !waiting.is_empty() {
            let paths = waiting.split_off(waiting.len().saturating_sub(self.source.batch()));
            visited += paths.len() as u64;
            for parents in groups(self.visit(paths).await?, NAMES_MAX) {
                for (path, names) in parents.iter().zip(self.source.children(parents.iter()).await?) {
                    match names {
                        Ok(names) => waiting.extend(names.iter().map(|name| nodes::child(path, name))),
                        Err(why) => self.skip_unchecked(path, why)?,
                    }
                }
            }
            self.report.compared(visited, (visited as usize + waiting.len()) as i64);
        }
        self.report.clear_progress();
        let stale = self.stored.iter().filter(|(_, node)| node.walk < self.walk);
        for path in Vec::from_iter(stale.map(|(path, _)| path.clone())) {
            self.skip(&path, Unread::Missing)?;
        }
        self.finish().await
    }

    /// Visits the nodes that have changed. Also visits their parents, because creating or deleting
    /// a child changes the parent's counters.
    pub async fn update(&mut self, changed: BTreeSet<String>) -> Result<Counts, ImportError> {
        let mut by_depth = BTreeMap::<usize, BTreeSet<&str>>::new();
        let paths = changed.iter().flat_map(|path| nodes::parent(path).into_iter().chain([path.as_str()]));
        for path in paths.filter(|path| path.starts_with('/') && nodes::is_within(path, self.root)) {
            by_depth.entry(path.trim_end_matches('/').matches('/').count()).or_default().insert(path);
        }
        for paths in by_depth.into_values() {
            // Skip nodes whose parent the cluster lacks. Such a parent was refused, or was created
            // after the last visit. In the second case, watch events for that parent and its
            // children will arrive later.
            let has_parent = |path: &str| nodes::parent(path).is_some_and(|parent| self.stored.contains_key(parent));
            let paths = paths.into_iter().filter(|path| *path == self.root || has_parent(path));
            for batch in Vec::from_iter(paths.map(str::to_owned)).chunks(self.source.batch()) {
                self.visit(batch.to_vec()).await?;
            }
        }
        self.finish().await
    }

    /// Fails unless the cluster still has exactly the nodes that the last walk has left there. A
    /// walk skips the nodes that haven't changed in the source, so it misses those changed here.
    pub async fn verify(&mut self) -> Result<(), ImportError> {
        // This fails if a client has written a node.
        let client = self.mark.writer().await?.client();
        let with_keys = self.stored.iter().filter(|(_, node)| !node.is_empty_root);
        let mut missing = BTreeSet::from_iter(with_keys.map(|(path, _)| path.as_str()));
        nodes::list(client, self.root, |all| all, |path, _| _ = missing.remove(path)).await?;
        match missing.first() {
            Some(first) => Err(ImportError::Transient(format!("the copy of {first} was deleted in the cluster"))),
            None => Ok(()),
        }
    }

    async fn finish(&mut self) -> Result<Counts, ImportError> {
        self.delete_gone().await?;
        self.mark.rest(self.source.connection.zxid).await?;
        Ok(Counts { nodes: self.stored.len() as u64, ..take(&mut self.counts) })
    }

    /// Copies nodes whose parents the cluster already has. Returns the nodes that have children,
    /// each with its number of children.
    async fn visit(&mut self, mut paths: Vec<String>) -> Result<Vec<(String, i64)>, ImportError> {
        paths.retain(|path| path != CONFIG);
        let (mut changed, mut parents) = (Vec::new(), Vec::new());
        for (read, path) in self.source.acls(&paths).await?.into_iter().zip(paths) {
            match read {
                Err(why) => self.skip_unchecked(&path, why)?,
                Ok((_, stat)) if stat.owner != 0 => {
                    self.counts.ephemeral += 1;
                    if self.counts.held.len() < NAMED_MAX {
                        self.counts.held.push((path.clone(), stat.owner));
                    }
                    self.skip(&path, Unread::Missing)?;
                }
                Ok((acl, stat)) => {
                    if self.source.enforcement.is_skipped(&path, &acl, &stat).await? {
                        self.refuse(&path, UNENFORCED)?;
                    } else if let Some(flaw) = nodes::acl_flaw(&acl) {
                        self.refuse(&path, &flaw)?;
                    }
                    if acl.iter().any(|entry| entry.scheme == "sasl") {
                        self.report.left_out("the passwords of SASL users: give the members zookeeper_sasl_jaas")?;
                    }
                    parents.extend((stat.children > 0).then(|| (path.clone(), stat.children.into())));
                    match self.stored.get_mut(&path) {
                        Some(stored) if stored.stamp == Some(stamp(&stat)) => stored.walk = self.walk,
                        _ => changed.push(((path, acl, stat), stat.data_length.into())),
                    }
                }
            }
        }
        for group in groups(changed, DATA_BYTES_MAX) {
            self.copy(group).await?;
        }
        self.delete_gone().await?;
        // The walk doesn't descend below a node that the cluster lacks.
        let (parents, left_out): (Vec<_>, Vec<_>) =
            parents.into_iter().partition(|(path, _)| self.stored.contains_key(path));
        left_out.iter().for_each(|(path, _)| self.counts.add_unchecked(path));
        Ok(parents)
    }

    async fn copy(&mut self, group: Vec<(String, Vec<Acl>, Stat)>) -> Result<(), ImportError> {
        let mut batch = Vec::new();
        let reads = self.source.data(group.iter().map(|(path, ..)| path)).await?;
        for (read, (path, acl, first)) in reads.into_iter().zip(group) {
            match read {
                // Keep the stamp from the first read. That way, if the node changed between the two
                // reads, the next visit copies the node again.
                Ok((data, stat)) => batch.push((nodes::imported(&path, data, acl, &stat), stamp(&first))),
                Err(why) => self.skip(&path, why)?,
            }
        }
        // The cluster refuses a whole batch if one node is invalid. Bisect the batch to find that
        // node.
        let mut batches: Vec<&[(ImportedNode, Stamp)]> = vec![&batch];
        while let Some(batch) = batches.pop().filter(|batch| !batch.is_empty()) {
            match self.mark.writer().await?.import_nodes(batch.iter().map(|(node, _)| node.clone()).collect()).await {
                Ok(written) => {
                    self.counts.written += written;
                    for (node, stamp) in batch {
                        let is_empty_root = node.path == "/" && node.data.as_ref().is_none_or(|data| data.is_empty());
                        let stored = Stored { stamp: Some(*stamp), walk: self.walk, is_empty_root };
                        self.stored.insert(node.path.clone(), stored);
                    }
                }
                Err(error) if !is_about_a_node(&error) => return Err(error.into()),
                Err(error) if batch.len() == 1 => self.leave_out(&batch[0].0.path, &error.to_string())?,
                Err(_) => batches.extend(batch.chunks(batch.len().div_ceil(2))),
            }
        }
        Ok(())
    }

    /// Skips a node whose stat or children couldn't be read. If the node exists, it counts as
    /// unchecked, because it may be ephemeral or have ephemeral nodes below it.
    fn skip_unchecked(&mut self, path: &str, why: Unread) -> Result<(), ImportError> {
        if let Unread::Forbidden = why {
            self.counts.add_unchecked(path);
        }
        self.skip(path, why)
    }

    fn skip(&mut self, path: &str, why: Unread) -> Result<(), ImportError> {
        if let Unread::Forbidden = why {
            return self
                .leave_out(path, "its ACL forbids reading it and its children; give a --from-user that may read it");
        }
        if path != "/" && !BUILT_IN.contains(&path) {
            for path in self.subtree(path) {
                self.stored.remove(&path);
                self.gone.insert(path);
            }
        }
        Ok(())
    }

    /// Reports a node that can't be copied. If the node's subtree was copied earlier, the cluster
    /// keeps that copy.
    fn leave_out(&mut self, path: &str, why: &str) -> Result<(), ImportError> {
        for path in self.subtree(path) {
            self.stored.entry(path).or_default().walk = self.walk;
        }
        self.refuse(path, why)
    }

    fn refuse(&mut self, path: &str, why: &str) -> Result<(), ImportError> {
        self.counts.refused += 1;
        self.report.refused(path.as_bytes(), why)
    }

    /// The stored nodes at and below a path.
    fn subtree(&self, path: &str) -> Vec<String> {
        let prefix = nodes::child(path, "");
        let below = self.stored.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        below.chain(self.stored.get_key_value(path)).map(|(path, _)| path.clone()).collect()
    }

    /// Deletes the nodes in `gone` in reverse key order, so that children are deleted before their
    /// parents.
    async fn delete_gone(&mut self) -> Result<(), ImportError> {
        for paths in Vec::from_iter(take(&mut self.gone)).rchunks(DELETIONS_MAX) {
            let txn = paths.iter().rev().fold(Txn::new(), |txn, path| txn.then(Op::delete(nodes::key(path))));
            self.mark.writer().await?.kv().txn(txn).await?;
            self.counts.deleted += paths.len() as u64;
        }
        Ok(())
    }
}

fn is_about_a_node(error: &Error) -> bool {
    matches!(error.kind().to_uppercase().as_str(), "INVALID_ARGUMENT" | "LIMIT_EXCEEDED" | "REQUEST_TOO_LARGE")
}

/// Splits weighted items into groups whose total weight is at most `weight_max`. An item above that
/// weight gets a group of its own.
fn groups<T>(items: Vec<(T, i64)>, weight_max: i64) -> Vec<Vec<T>> {
    let (mut groups, mut sum) = (Vec::<Vec<T>>::new(), 0);
    for (item, weight) in items {
        sum += weight;
        match groups.last_mut() {
            Some(group) if sum <= weight_max => group.push(item),
            _ => {
                groups.push(vec![item]);
                sum = weight;
            }
        }
    }
    groups
}
