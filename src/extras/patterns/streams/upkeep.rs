//! Retention, and the handling of parked events.

use std::{collections::BTreeMap, ops::RangeInclusive};

use ringfence_client::{Compare, DeleteOptions, GetOptions, KeyValue, Op, Revision, Txn};

use super::{
    records::{Cut, Parked, Position, decode},
    store::{PAGE, Streams},
};
use crate::{error::Result, names::check_name};

impl Streams {
    /// Lists the streams, each with the versions that it still has. Reads the keys of all events.
    pub async fn list(&self) -> Result<BTreeMap<String, RangeInclusive<u64>>> {
        check_name(&self.keys().name)?;
        let mut streams = BTreeMap::new();
        let add = |kv: &KeyValue| {
            // Skip malformed keys, so that they can't block retention. Operators still learn of
            // such a key, because consumers park it.
            if let Ok((stream, version)) = self.keys().parse(&kv.key) {
                let versions = streams.entry(stream.to_owned()).or_insert(version..=version);
                *versions = *versions.start()..=version;
            }
            Ok(())
        };
        self.scan(&self.keys().events(), GetOptions::keys_only, add).await?;
        Ok(streams)
    }

    /// Lists the streams from which retention may have deleted events at or after a position, each
    /// with its first remaining version. The store doesn't keep the positions of deleted events, so
    /// they may all have been earlier. Reads the keys of all events.
    pub async fn trimmed_since(&self, position: Position) -> Result<BTreeMap<String, u64>> {
        check_name(&self.keys().name)?;
        let mut firsts = BTreeMap::new();
        let add = |kv: &KeyValue| {
            if let Ok((stream, version)) = self.keys().parse(&kv.key) {
                let is_cut = version > 1 && kv.create_revision >= position.revision;
                firsts.entry(stream.to_owned()).or_insert(is_cut.then_some(version));
            }
            Ok(())
        };
        self.scan(&self.keys().events(), GetOptions::keys_only, add).await?;
        Ok(firsts.into_iter().filter_map(|(stream, first)| Some((stream, first?))).collect())
    }

    /// Trims every stream to its last `keep` events, as far as [`Streams::trim`] allows. Returns
    /// the number of deleted events.
    pub async fn retain(&self, keep: u64) -> Result<u64> {
        let mut deleted = 0;
        for (stream, versions) in self.list().await? {
            let through = versions.end().saturating_sub(keep.max(1));
            if versions.contains(&through) {
                deleted += self.delete(&stream, through).await?;
            }
        }
        Ok(deleted)
    }

    /// Deletes a stream's events up to and including version `through`, and returns how many were
    /// deleted. The stream's last event stays, and so does every event that a consumer hasn't
    /// handled.
    pub async fn trim(&self, stream: &str, through: u64) -> Result<u64> {
        let last = self.version(stream).await?;
        self.delete(stream, through.min(last.saturating_sub(1))).await
    }

    async fn delete(&self, stream: &str, through: u64) -> Result<u64> {
        let (keys, kv, mut deleted) = (self.keys(), self.client.kv(), 0);
        loop {
            let earlier = kv.get(keys.cut(stream)).await?;
            let range = GetOptions::range(keys.event(stream, 0), keys.event(stream, through + 1));
            let page = kv.get_with(range.keys_only().limit(PAGE as u32)).await?;
            let slowest = self.consumers().await?.values().map(|at| at.revision).min().unwrap_or(Revision::MAX);
            let handled = page.kvs.iter().take_while(|event| event.create_revision < slowest);
            let Some((count, last)) = (1..).zip(handled.clone()).last() else { return Ok(deleted) };
            let revision = last.create_revision;
            let before = earlier.as_ref().and_then(|kv| Cut::decode(kv).ok()).filter(|cut| cut.revision == revision);
            let together = handled.filter(|event| event.create_revision == revision).count() as u16;
            let cut = Cut { revision, events: before.map_or(0, |cut| cut.events).saturating_add(together) };
            let no_other_trim = Compare::mod_revision(keys.cut(stream)).equals(earlier.map_or(0, |kv| kv.mod_revision));
            let no_new_consumer = Compare::create_revision(keys.checkpoint("")).less_than(page.revision + 1);
            let front = DeleteOptions::range(keys.event(stream, 0), [&last.key[..], &[0]].concat());
            let not_rewound = Compare::mod_revision(keys.rewound()).less_than(page.revision + 1);
            let txn = Txn::new().when(no_new_consumer.each_with_prefix()).when(not_rewound).when(no_other_trim);
            let txn = txn.then(Op::delete_with(front)).then(Op::put(keys.cut(stream), cut.encode()));
            if kv.txn(txn).await?.succeeded {
                deleted += count;
                if !page.more {
                    return Ok(deleted);
                }
            }
        }
    }

    /// Lists the events that a consumer gave up on, oldest first.
    pub async fn parked(&self, consumer: &str) -> Result<Vec<Parked>> {
        self.check("consumer", consumer)?;
        let mut parked = Vec::new();
        let add = |kv: &KeyValue| decode(kv).map(|one| parked.push(one));
        self.scan(&self.keys().all_parked(consumer), |options| options, add).await?;
        Ok(parked)
    }

    /// Asks a consumer to handle a parked event again, out of its original order. The event stays
    /// parked until the handler succeeds. Returns false if the event wasn't parked.
    pub async fn redeliver(&self, consumer: &str, position: Position) -> Result<bool> {
        self.check("consumer", consumer)?;
        let keys = self.keys();
        let txn = Txn::new().when(Compare::exists(keys.parked(consumer, position)));
        Ok(self.client.kv().txn(txn.then(Op::put(keys.again(consumer, position), ""))).await?.succeeded)
    }

    /// Removes an event from a consumer's list of parked events. Returns false if the event wasn't
    /// parked.
    pub async fn dismiss(&self, consumer: &str, position: Position) -> Result<bool> {
        self.check("consumer", consumer)?;
        Ok(self.client.kv().delete(self.keys().parked(consumer, position)).await?.deleted > 0)
    }
}
