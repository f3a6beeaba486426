//! Changes a run directly when no worker owns the run's share. These functions take the share's
//! lock first, as a worker would.

use ringfence_client::{Client, Compare, Error as ClientError, KeyValue, Txn};

use super::{
    engine::Engine,
    keys::{Keys, share_of_run},
    record::Record,
};
use crate::{
    error::{Error, Result},
    shards::Share,
};

/// Changes a stored record, if the comparisons of `txn` hold. Returns false if the share has an
/// owner, or the record has changed.
pub(super) async fn change(
    client: &Client,
    keys: &Keys,
    id: &str,
    stored: &KeyValue,
    txn: Txn,
    change: impl FnOnce(&mut Record),
) -> Result<bool> {
    let mut record = Record::decode(stored).map_err(|why| Error::unreadable(&stored.key, why))?;
    let lock = keys.shards(record.version).lock(share_of_run(id));
    let guard = match client.lock(&lock).try_acquire().await {
        Err(ClientError::LockHeld { .. }) => return Ok(false),
        guard => guard?,
    };
    change(&mut record);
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
    let adopt = |record: &mut Record| {
        (record.version, record.by_name) = (settings.version, true);
        record.convert(settings.has_results);
    };
    change(client, &settings.keys, id, stored, txn, adopt).await
}
