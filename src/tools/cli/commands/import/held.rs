//! Finds the leases that etcd's clients may still renew.
//!
//! Such a client keeps its lock in etcd, while the copy of its lease runs out in the cluster. It
//! writes nothing, so only the lease's remaining time shows it.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use ringfence_etcd_proto::mvccpb::KeyValue;

use super::error::ImportError;
use super::leases::{ASKED_AT_ONCE, lifetime};
use super::server::Member;
use crate::output::escape;

/// A longer lease counts only if a lock's or an election's key is bound to it. Other long leases
/// let data expire, such as Kubernetes' events, and waiting for them would take hours.
const TTL_SECONDS_MAX: i64 = 90;
/// Maximum number of keys that a message lists.
const NAMED_MAX: usize = 10;

/// The leases of the copied keys, each with one key. That is a claim's key, if the lease has one.
#[derive(Default)]
pub struct LeasedKeys(BTreeMap<i64, Bytes>);

impl LeasedKeys {
    pub fn add(&mut self, KeyValue { key, lease, .. }: &KeyValue) {
        if *lease != 0 && (is_claim(key, *lease) || !self.0.contains_key(lease)) {
            // The key shares the memory of a whole page.
            self.0.insert(*lease, Bytes::copy_from_slice(key));
        }
    }

    /// Lists the keys whose leases may still be renewed, for a message. `None` if there are none.
    pub async fn held(&self, etcd: &Member) -> Result<Option<String>, ImportError> {
        let check = async |(id, key): (&i64, &Bytes)| {
            let lease = lifetime(etcd, *id).await?;
            let is_held = may_be_renewed(lease.ttl, lease.granted_ttl, is_claim(key, *id));
            Ok::<_, ImportError>(is_held.then(|| format!("{:.200} (lease {id:x})", escape(key))))
        };
        let checked: Vec<_> = stream::iter(&self.0).map(check).buffered(ASKED_AT_ONCE).try_collect().await?;
        let held = Vec::from_iter(checked.into_iter().flatten());
        let more = if held.len() > NAMED_MAX { ", and more" } else { "" };
        let named = held[..held.len().min(NAMED_MAX)].join(", ");
        Ok((!held.is_empty()).then(|| format!("leases with keys, {} in all: {named}{more}", held.len())))
    }
}

/// Whether etcd's recipes for locks and elections would give a claim of this lease that key.
fn is_claim(key: &[u8], lease: i64) -> bool {
    key.ends_with(format!("/{lease:x}").as_bytes())
}

/// Clients renew after a third of the TTL, so a lease counts as given up after half of it. etcd
/// rounds the remaining time down.
fn may_be_renewed(seconds_left: i64, ttl_seconds: i64, has_claim: bool) -> bool {
    let counts = ttl_seconds > 0 && (has_claim || ttl_seconds <= TTL_SECONDS_MAX);
    counts && (seconds_left + 1) * 2 >= ttl_seconds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_held_for_half_of_its_ttl() {
        assert_eq!([9, 4, 3].map(|left| may_be_renewed(left, 10, false)), [true, true, false]);
        assert!(may_be_renewed(0, 2, false), "almost a second may be left");
        assert!(!may_be_renewed(-1, 0, true), "the lease has ended");
        assert_eq!([true, false].map(|has_claim| may_be_renewed(3599, 3600, has_claim)), [true, false]);
    }

    #[test]
    fn a_claim_represents_its_lease() {
        let mut leased = LeasedKeys::default();
        for (key, lease) in [("a", 0x1f), ("lock/1f", 0x1f), ("z", 0x1f), ("plain", 0)] {
            leased.add(&KeyValue { key: key.into(), lease, ..KeyValue::default() });
        }
        assert_eq!(leased.0, BTreeMap::from([(0x1f, "lock/1f".into())]));
    }
}
