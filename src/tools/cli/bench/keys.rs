//! Workloads on keys.

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::workload::{CALLS_AT_ONCE, thousands, walk};
use ringfence_client::{Client, DeleteOptions, Error, GetOptions};

use super::{Context, Dataset, Failure, Meter, Workload};

/// Number of concurrent delete requests. Each request deletes a thousand keys.
const DELETES_AT_ONCE: usize = 4;

/// Writes the keys that the workload reads. For a workload that doesn't read, writes a single key.
pub async fn prepare(context: &Context, dataset: &Dataset, workload: Workload) -> Result<(), Failure> {
    let kv = context.client.kv();
    let count = if workload.reads() { dataset.keys } else { 1 };
    let puts = stream::iter(0..count).map(|number| {
        if number % 1000 == 0 && count > 1000 {
            context.output.progress_line(&format!("{number} of {count} keys are written"));
        }
        kv.put(dataset.key(number), &dataset.value)
    });
    puts.buffer_unordered(CALLS_AT_ONCE).try_for_each(async |_| Ok::<(), Error>(())).await?;
    Ok(())
}

/// Deletes the benchmark's keys, a thousand per request, because the cluster limits how many keys
/// one request may delete.
pub async fn clear(context: &Context, dataset: &Dataset) -> Result<(), Error> {
    let kv = context.client.kv();
    let deletes = stream::iter(thousands(&dataset.prefix, dataset.keys))
        .map(|prefix| kv.delete_with(DeleteOptions::prefix(prefix)));
    deletes.buffer_unordered(DELETES_AT_ONCE).try_for_each(async |_| Ok(())).await
}

/// Writes keys in a loop.
pub async fn put(client: Client, dataset: Dataset, meter: Meter, number: usize) {
    for (_, key) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        meter.ended(begun, client.kv().put(dataset.key(key), &dataset.value).await.map(drop));
    }
}

/// Reads keys in a loop.
pub async fn get(client: Client, dataset: Dataset, meter: Meter, number: usize, stale: bool) {
    for (_, key) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        let options = GetOptions::key(dataset.key(key));
        let options = if stale { options.stale() } else { options };
        meter.ended(begun, client.kv().get_with(options).await.map(drop));
    }
}

/// Reads keys in a loop, with occasional writes.
pub async fn mixed(client: Client, dataset: Dataset, meter: Meter, number: usize) {
    for (writes, key) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        let done = if writes {
            client.kv().put(dataset.key(key), &dataset.value).await.map(drop)
        } else {
            client.kv().get(dataset.key(key)).await.map(drop)
        };
        meter.ended(begun, done);
    }
}
