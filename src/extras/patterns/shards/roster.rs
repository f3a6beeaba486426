//! The keys under `NAME~shards/`, and how to read the members and owners from them.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_client::{KeyValue, SessionId, Token};

use crate::error::{Error, Result};

/// The keys and lock names under `NAME~shards/`.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(super) name: String,
    prefix: String,
}

/// A claim on a share's lock or, if `share` is `None`, on the lock `members`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) share: Option<u32>,
    pub(super) by: ShareOwner,
}

/// A key under `NAME~shards/`.
#[derive(Debug)]
pub(super) enum Entry {
    Count(u32),
    Claim(Claim),
}

impl Entry {
    pub(super) fn claim(&self) -> Option<Claim> {
        if let Self::Claim(claim) = self { Some(*claim) } else { None }
    }
}

impl Keys {
    pub(crate) fn of(name: &str) -> Self {
        Self { name: name.to_owned(), prefix: format!("{name}~shards/") }
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(crate) fn count(&self) -> String {
        format!("{}count", self.prefix)
    }

    pub(super) fn members(&self) -> String {
        format!("{}members", self.prefix)
    }

    pub(super) fn resting(&self) -> String {
        format!("{}resting", self.prefix)
    }

    pub(super) fn resting_in(&self, kv: &KeyValue) -> Option<Resting> {
        let session = kv.session.filter(|_| kv.claim && kv.key.starts_with(self.resting().as_bytes()))?;
        let record: serde_json::Value = serde_json::from_slice(&kv.value).unwrap_or_default();
        Some(Resting { session, reason: record["reason"].as_str().unwrap_or_default().to_owned() })
    }

    pub(crate) fn lock(&self, share: u32) -> String {
        format!("{}own/{share:04}", self.prefix)
    }

    pub(super) fn entry_in(&self, kv: &KeyValue) -> Result<Entry> {
        self.claim_in(kv).map_or_else(|| count_in(kv).map(Entry::Count), |claim| Ok(Entry::Claim(claim)))
    }

    /// Decodes a claim. Ignores plain keys, such as mirrored copies of claims.
    pub(super) fn claim_in(&self, kv: &KeyValue) -> Option<Claim> {
        let by = ShareOwner { session: kv.session.filter(|_| kv.claim)?, token: kv.create_revision };
        let share = match str::from_utf8(&kv.key).ok()?.strip_prefix(&self.prefix)?.rsplit_once('/')?.0 {
            "members" => None,
            lock => Some(lock.strip_prefix("own/")?.parse().ok()?),
        };
        Some(Claim { share, by })
    }
}

pub(super) fn count_in(kv: &KeyValue) -> Result<u32> {
    serde_json::from_slice(&kv.value).map_err(|why| Error::unreadable(&kv.key, why))
}

/// The processes that run shards, and the shares that they own.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardsInfo {
    /// The number of shares.
    pub count: u32,
    /// The sessions of all processes that take shares, in order.
    pub members: Vec<SessionId>,
    /// The owner of each share that has one.
    pub owners: BTreeMap<u32, ShareOwner>,
    /// The processes that have temporarily left the fleet. Only `Shards::describe` lists them.
    pub resting: Vec<Resting>,
}

/// A process that takes no shares for a while, because its work keeps failing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resting {
    /// The session of the process.
    pub session: SessionId,
    /// The reason that the process gave.
    pub reason: String,
}

/// The process that holds a share's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOwner {
    /// The owner's session.
    pub session: SessionId,
    /// The owner's fencing token.
    pub token: Token,
}

impl ShardsInfo {
    pub(super) fn of(count: u32, claims: impl IntoIterator<Item = Claim>) -> Self {
        let (mut members, mut owners) = (BTreeSet::new(), BTreeMap::new());
        for Claim { share, by } in claims {
            match share {
                None => drop(members.insert(by.session)),
                Some(share) if share < count => {
                    // The claim with the lowest token owns the lock; any others are waiting.
                    let owner = owners.entry(share).or_insert(by);
                    *owner = std::cmp::min_by_key(*owner, by, |claim| claim.token);
                }
                Some(_) => {}
            }
        }
        Self { count, members: members.into_iter().collect(), owners, resting: Vec::new() }
    }

    /// The number of shares that each member owns.
    pub fn loads(&self) -> BTreeMap<SessionId, u32> {
        let mut loads: BTreeMap<_, _> = self.members.iter().map(|member| (*member, 0)).collect();
        for owner in self.owners.values() {
            loads.entry(owner.session).and_modify(|load| *load += 1);
        }
        loads
    }

    /// Whether every share is owned by a member, and no member owns more than one share more than
    /// any other member.
    pub fn is_even(&self) -> bool {
        let loads = self.loads();
        let least = loads.values().min().copied().unwrap_or(0);
        loads.values().sum::<u32>() == self.count && loads.values().all(|load| *load <= least + 1)
    }
}
