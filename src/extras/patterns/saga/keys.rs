//! The names of a saga's keys, which begin with `NAME~saga/`, and helpers that read many keys at
//! once.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_client::{Client, KeyValue, OpResult, Token, TxnResult};

use crate::{
    error::Result,
    pages::read_all,
    shards::{self, share_of},
};

/// The number of shares. It is the same for all sagas and versions, because a run's key contains
/// its share's number.
pub(super) const SHARES: u32 = 64;

pub(super) fn share_of_run(id: &str) -> u32 {
    share_of(id, SHARES)
}

/// The live workers of a saga.
pub(super) struct Fleet {
    /// The number of workers of each version, without those that are stopping.
    pub(super) workers: BTreeMap<u32, usize>,
    /// The tokens of all locks that workers hold.
    pub(super) tokens: BTreeSet<Token>,
}

#[derive(Clone, Debug)]
pub(super) struct Keys {
    pub(super) name: String,
}

impl Keys {
    pub(super) fn waiting(&self, id: &str) -> String {
        format!("{}~saga/new/{id}", self.name)
    }

    pub(super) fn runs(&self) -> String {
        format!("{}~saga/run/", self.name)
    }

    pub(super) fn runs_of(&self, share: u32) -> String {
        format!("{}{share:02}/", self.runs())
    }

    pub(super) fn run(&self, id: &str) -> String {
        self.runs_of(share_of_run(id)) + id
    }

    pub(super) fn done(&self, id: &str) -> String {
        format!("{}~saga/done/{id}", self.name)
    }

    pub(super) fn ask(&self, id: &str) -> String {
        format!("{}~saga/ask/{id}", self.name)
    }

    pub(super) fn input(&self, id: &str) -> String {
        format!("{}~saga/input/{id}", self.name)
    }

    pub(super) fn all_signals(&self) -> String {
        format!("{}~saga/signal/", self.name)
    }

    pub(super) fn signals(&self, id: &str) -> String {
        format!("{}{id}/", self.all_signals())
    }

    pub(super) fn signal(&self, id: &str, name: &str) -> String {
        self.signals(id) + name
    }

    /// The key that marks a version as using format 2 (`with_results`).
    pub(super) fn format(&self, version: u32) -> String {
        format!("{}~saga/format/v{version}", self.name)
    }

    /// The key that marks a clean hand-over by the share's previous owner.
    pub(super) fn left(&self, version: u32, share: u32) -> String {
        format!("{}~saga/left/v{version}/{share:02}", self.name)
    }

    /// The lock under which a worker finishes a run's call after it has given up the run's share.
    pub(super) fn call(&self, version: u32, id: &str) -> String {
        format!("{}~saga/v{version}~finishing/{id}", self.name)
    }

    pub(super) fn shards(&self, version: u32) -> shards::Keys {
        shards::Keys::of(&format!("{}~saga/v{version}", self.name))
    }

    /// Counts the live workers of each version.
    pub(super) async fn workers(&self, client: &Client) -> Result<BTreeMap<u32, usize>> {
        Ok(self.fleet(client).await?.workers)
    }

    pub(super) async fn fleet(&self, client: &Client) -> Result<Fleet> {
        let prefix = format!("{}~saga/v", self.name);
        let member = |kv: &KeyValue| {
            let version = id_in(kv, &prefix)?.split_once("~shards/members/")?.0.parse::<u32>().ok()?;
            Some((version, kv.session.filter(|_| kv.claim)?))
        };
        let all = read_all(client, &prefix).await?;
        let members: BTreeSet<_> = all.iter().filter_map(member).collect();
        let mut workers = BTreeMap::new();
        for (version, _) in members {
            *workers.entry(version).or_default() += 1;
        }
        Ok(Fleet { workers, tokens: all.iter().filter(|kv| kv.claim).map(|kv| kv.create_revision).collect() })
    }
}

/// Returns the part of a key after `prefix`. Returns `None` if that part isn't UTF-8, or is so long
/// that the run's other keys might exceed the size limit.
pub(super) fn id_in<'a>(kv: &'a KeyValue, prefix: &str) -> Option<&'a str> {
    str::from_utf8(kv.key.get(prefix.len()..)?).ok().filter(|id| id.len() <= 2048)
}

/// Extracts the results of a transaction that read `N` single keys. An absent key gives `None`.
pub(super) fn found<const N: usize>(answer: TxnResult) -> [Option<KeyValue>; N] {
    let mut results = answer.results.into_iter();
    std::array::from_fn(|_| match results.next() {
        Some(OpResult::Range(mut range)) => range.kvs.pop(),
        _ => None,
    })
}
