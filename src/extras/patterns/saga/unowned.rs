//! Changes a run directly when no worker owns the run's share. These functions take the share's
//! lock first, as a worker would.

use ringfence_client::{Client, Compare, Error as ClientError, KeyValue, Txn};

use super::{
    engine::Engine,
    keys::{Keys, share_of_run},
    record::{Event, Facts, Record},
    wait::now_ms,
};
use crate::{
    error::{Error, Result},
    shards::Share,
};

/// Whether a live worker is finishing the run's call, after it has given up the share.
pub(super) async fn is_lent(client: &Client, keys: &Keys, id: &str, record: &Record) -> Result<bool> {
    let Some(token) = record.lent else { return Ok(false) };
    Ok(client.kv().txn(Txn::new().when_holds(keys.call(record.version, id), token)).await?.succeeded)
}

/// Changes a stored record, if the comparisons of `txn` hold. Returns false if the run has an
/// owner, or the record has changed.
pub(super) async fn change(
    client: &Client,
    keys: &Keys,
    id: &str,
    stored: &KeyValue,
    txn: Txn,
    change: impl FnOnce(Record) -> Record,
) -> Result<bool> {
    let record = Record::decode(stored).map_err(|why| Error::unreadable(&stored.key, why))?;
    if is_lent(client, keys, id, &record).await? {
        return Ok(false);
    }
    let lock = keys.shards(record.version).lock(share_of_run(id));
    let guard = match client.lock(&lock).try_acquire().await {
        Err(ClientError::LockHeld { .. }) => return Ok(false),
        guard => guard?,
    };
    let record = change(record);
    let txn = txn.when_holds(&lock, guard.token()).when(Compare::mod_revision(&stored.key).equals(stored.mod_revision));
    let answer = guard.session().kv().txn(record.store(txn, keys, id)).await;
    // If the release fails, the lock expires with its session.
    let _ = guard.release().await;
    Ok(answer?.succeeded)
}

/// Moves a run to this worker's version of the saga, if no worker serves the run's current version.
/// Returns true if the run was moved.
pub(super) async fn hand_over(engine: &Engine, share: &Share, id: &str, stored: &KeyValue) -> Result<bool> {
    let Engine { client, settings, .. } = engine;
    let workers = settings.keys.workers(client).await?;
    if Record::decode(stored).is_ok_and(|record| workers.contains_key(&record.version)) {
        return Ok(false);
    }
    let txn = Txn::new().when_holds(share.lock(), share.token()).when(Compare::exists(settings.keys.ask(id)));
    let adopt =
        |record: Record| record.after(Event::Adopted, Facts { now_ms: now_ms(), seed: 0, settings: Some(settings) });
    change(client, &settings.keys, id, stored, txn, adopt).await
}
